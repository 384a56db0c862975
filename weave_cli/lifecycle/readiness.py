"""Keeps a launch from returning before containers can use the shared networks."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.deploy.config.launch_options import Component
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.lifecycle.session import Session
from weave_cli.router_api.network_calls import list_host_copies
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient

_LIMIT_S: Final = 60.0
_POLL_S: Final = 0.1


def wait_for_networks(session: Session, launched: Collection[Component]) -> None:
    """Wait until the plugin has applied the networks that the router knows, or has found that it cannot."""
    if "plugin" not in launched:
        return
    settings = (read_config() or HostConfig()).router_settings(session.settings)
    api = RouterClient(settings.http_address, timeout_s=CHANGE_TIMEOUT_S)
    with suppress(DockerError, RouterError):  # the launch has succeeded, and a plugin may run alone
        for _ in poll(_LIMIT_S, _POLL_S, sleep=session.host.sleep):
            if not (name := _find_pending(session, api)):
                return
            session.reporter.progress("waiting for the shared networks")
        warning = f"WARNING: network {name} is not ready on this host yet. See 'weave doctor'."
        session.reporter.notice(warning, NoticeCode.NOT_APPLIED)


def _find_pending(session: Session, api: RouterClient) -> str | None:
    """Return a network that the plugin has yet to apply.

    Each query makes the plugin compare all networks, so one of those that Docker has stands for the rest.
    Their existence is not enough, because the plugin reconnects their stopped containers afterwards.
    """
    names = [network.name for network in api.list_networks() if not network.is_excluded]
    present = {network.name for network in list_driver_networks(session.client)} if names else set()
    for name in [name for name in names if name not in present or name == names[-1]]:
        for host in api.send(list_host_copies(name, is_local=True)) or ():
            is_outdated = host["state"] == CopyState.READY and name not in present  # as after a prune
            if is_outdated or host["state"] in (CopyState.PENDING, CopyState.NO_PLUGIN):
                return name
    return None
