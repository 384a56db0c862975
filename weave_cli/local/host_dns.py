"""Registers weaveDNS with the host's systemd-resolved, for the networks on which the host is exposed.

The router has no access to D-Bus. `weave expose` registers at once, and plugin and proxy after a reboot. Both
daemons do it, because either may be absent.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Iterable, Set
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.errors import HostError, RouterError
from weave_cli.daemon.tasks import time_to_tick
from weave_cli.host.system.resolved import LinkDns, has_run, open_resolved
from weave_cli.router_api.exposures import list_exposures
from weave_cli.router_api.report.exposures import ExposureStatus

log = logging.getLogger(__name__)

_RETRY_S: Final = 2.0
_POLL_INTERVAL_S: Final = 20.0


def list_link_dns(exposures: Iterable[ExposureStatus]) -> set[LinkDns]:
    """Return the settings that resolved should have."""
    links = set()
    for exposure in exposures:
        if exposure["DNSServer"]:
            with suppress(OSError):  # the router has yet to repair the device
                index = socket.if_nametoindex(exposure["Device"])
                links.add(LinkDns(index, exposure["DNSServer"], exposure["Domain"]))
    return links


def update_resolved(root: Path, before: Set[LinkDns], wanted: Set[LinkDns]) -> bool:
    """Replace earlier settings with the wanted ones; False if resolved is not running. Raises HostError."""
    with open_resolved(root) as resolved:
        if resolved is None:
            return False
        present = dict(socket.if_nameindex())
        for link in before - wanted:
            if link.link_index in present and resolved.is_registered(link):
                resolved.revert(link.link_index)
                log.info("removed the name server for %s from systemd-resolved", link.domain)
        for link in wanted:
            if not resolved.is_registered(link):
                resolved.register(link)
                log.info("registered %s with systemd-resolved for %s", link.server, link.domain)
        return True


async def keep_resolved_current(http_address: str, root: Path) -> None:
    """Follow the router's exposures forever. The host's files are below `root`."""
    from weave_cli.router_api.aio import AsyncRouterClient  # commands use this module without h11

    registered: Set[LinkDns] = set()
    last_error = ""
    async with AsyncRouterClient(http_address) as router:
        while True:
            interval_s = _POLL_INTERVAL_S
            try:
                wanted = list_link_dns(await router.send(list_exposures())) if has_run(root) else set()
                if wanted or registered:
                    await asyncio.to_thread(update_resolved, root, registered, wanted)
                registered = wanted
                last_error = ""
            except RouterError:
                interval_s = _RETRY_S
            except HostError as error:
                if error.message != last_error:
                    log.warning("%s", error.message)
                last_error = error.message
            await asyncio.sleep(time_to_tick(interval_s))
