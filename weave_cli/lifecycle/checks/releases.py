"""Refuses changes that do not work with the release of the running router, or with those of other hosts."""

from __future__ import annotations

from typing import Final

from weave_cli import __version__
from weave_cli.base.connection_failures import INTERMEDIATE_RELEASE, MIN_RELEASE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.escaping import escape_line
from weave_cli.base.settings import Settings, is_older
from weave_cli.deploy.config.values import expand_values
from weave_cli.deploy.host_state import HostState
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient

#: Some earlier routers have the names from `weave dns-add` only in memory.
_FIRST_TO_STORE_NAMES: Final = "0.3.0"


def check_router_release(http_address: str) -> None:
    """Raise HostError if the router that a new plugin or proxy would use is of an earlier release."""
    try:
        version = RouterClient(http_address, timeout_s=CHANGE_TIMEOUT_S).read_report()["Version"]
    except RouterError:
        return  # the daemons may be launched in any order
    if is_older(version, __version__):
        raise HostError(
            f"the running router ({escape_line(version)}) is too old for a plugin or proxy of {__version__}",
            hint="Nothing was changed. Run 'weave relaunch', and then repeat this command.",
        )


def check_upgrade(state: HostState, settings: Settings) -> None:
    """Raise HostError if the running router is another build, and must not be replaced yet."""
    router = state.find_running("router")
    if router is None or not router.is_outdated:
        return
    api = RouterClient(expand_values(router.values, settings)[1].http_address, timeout_s=CHANGE_TIMEOUT_S)
    try:
        version = api.read_report()["Version"]
        peers = api.inquire("facts")
    except RouterError:
        return  # a router that does not work must remain replaceable
    if hosts := sorted(
        escape_line(peer["nickname"] or peer["name"])
        for peer in peers
        if is_older(str((peer["content"] or {}).get("version", MIN_RELEASE)), MIN_RELEASE)
    ):
        raise HostError(
            f"this would cut off {', '.join(hosts)}: this version refuses releases before {MIN_RELEASE}",
            hint=f"Nothing was changed. First upgrade weave there to {INTERMEDIATE_RELEASE}."
            " To lose the connection until those hosts are upgraded, run 'weave relaunch --force'.",
            code=Code.HOSTS_CUT_OFF,
        )
    if is_older(version, _FIRST_TO_STORE_NAMES):
        raise HostError(
            f"the running router ({version}) may not have stored the names that were added to weaveDNS",
            hint=f"Nothing was changed. First upgrade this host to {INTERMEDIATE_RELEASE}, which keeps them."
            " Or run 'weave relaunch --force', and repeat your 'weave dns-add' and 'weave expose -h'.",
        )
