"""Sets and restores the flags of bridge ports, and notices ports that leave their bridge.

This also guards the ports that weave did not create.
Docker adds a port to its bridge well before the container runs, so following the kernel's events is enough.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.errors import HostError
from weave_cli.host.devices.port_guard import (
    HAIRPIN,
    ISOLATED,
    guard_gateway_port,
    guard_port,
    is_guarded,
    set_flags,
)
from weave_cli.host.devices.wanted_ports import FLAG_NAMES, WantedPorts
from weave_cli.host.netlink.endpoint_requests import PortOption
from weave_cli.host.netlink.links import Link, find_link_by_index, list_links
from weave_cli.router.datapath.device_events import DeviceChanges

log = logging.getLogger(__name__)

_RETRY_S: Final = 5.0


class PortUpkeep:
    """Follows the host's devices. Kernel calls run in threads."""

    def __init__(self, check_filters: Callable[[int], None]) -> None:
        """`check_filters` gets the index of a port that may lack filters although none was removed."""
        self._check_filters = check_filters
        #: The gateway ports that `_update` has bound in an existing qdisc.
        self._unchecked: set[int] = set()
        #: By index. Listing all devices for each event would slow down `docker run`.
        self._links: dict[int, Link] = {}
        #: The names of the ports that have left their bridge, by index.
        self.detached: Mapping[int, str] = {}
        #: The indices of the devices to check; None for all.
        self._due: set[int] | None = None
        self._wake = asyncio.Event()

    def on_device_changes(self, changes: DeviceChanges) -> None:
        self._due = self._due | changes.indices if self._due is not None and changes.is_complete else None
        self._wake.set()

    async def run(self) -> None:
        """Check all ports, then each one that is added or changed. Runs forever."""
        self._due = None
        while True:
            self._wake.clear()
            due: set[int] | None = self._due
            self._due = set()
            try:
                self._set_detached(await asyncio.to_thread(self._update, due))
                while self._unchecked:
                    self._check_filters(self._unchecked.pop())
            except HostError as error:
                log.error("%s", error)
                await asyncio.sleep(_RETRY_S)
                self._due = None
            else:
                await self._wake.wait()

    def _set_detached(self, ports: Collection[Link]) -> None:
        """They are only reported: the router cannot tell which bridge a port had, or why it has left."""
        before = self.detached
        self.detached = {port.index: port.name for port in ports}
        for index in self.detached.keys() - before.keys():
            log.warning("port %s has left its bridge; see 'weave doctor'", self.detached[index])
        for index in before.keys() - self.detached.keys():
            self._check_filters(index)

    def _update(self, due: set[int] | None) -> list[Link]:
        """Correct the flags of the ports that these devices concern. Returns all detached ports."""
        before = dict(self._links)
        if due is not None:
            changed = self._read_changed(due)
        else:  # at startup, or after lost events
            self._links = {link.index: link for link in list_links()}
            changed = set(self._links)
        # A container's port on docker_gwbridge depends on its other ports, but on no other container's.
        namespaces = {self._links[index].namespace for index in changed} - {None}
        links = [
            link for link in self._links.values() if link.namespace is None or link.namespace in namespaces
        ]
        wanted = WantedPorts(links)
        for port in links:
            is_affected = port.index in changed or port.namespace in namespaces
            if is_affected and (flags := wanted.find_wrong_flags(port)):
                is_ours = wanted.is_in_our_bridge(port)
                if is_ours:
                    guard_port(port)
                set_flags(port, flags)
                _log_flags(port, before.get(port.index), flags, is_ours=is_ours)
            if is_affected and wanted.is_gateway_port(port) and guard_gateway_port(port):
                self._unchecked.add(port.index)
        return WantedPorts(self._links.values()).list_detached()

    def _read_changed(self, changed: set[int]) -> set[int]:
        # Events may be stale, and those from the bridge lack the port's options.
        for index in changed:
            self._links.pop(index, None)
            if link := find_link_by_index(index):
                self._links[index] = link
        return changed & self._links.keys()


def _log_flags(port: Link, former: Link | None, flags: Collection[PortOption], *, is_ours: bool) -> None:
    """Guarding a new port is routine, and is not logged."""
    was_guarded = former is not None and former.master == port.master and is_guarded(former)
    for flag in flags:
        if flag is HAIRPIN:
            # Scripts look for the first part, which is Weave Net's message.
            log.error('Hairpin mode enabled on "%s": turning it off', port.name)
        elif flag is ISOLATED and not is_ours:
            log.info("isolated port %s of %s", port.name, DOCKER_GATEWAY_BRIDGE)
        elif flag is ISOLATED or was_guarded:
            log.warning("restored the flag %s of bridge port %s", FLAG_NAMES[flag], port.name)
