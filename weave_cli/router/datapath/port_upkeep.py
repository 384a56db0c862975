"""Guards the bridge ports that weave did not create, or that a release before 0.3.0 created.

Docker adds a port to its bridge well before the container runs, so following the kernel's events is enough.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import BRIDGE_VETH_PEER_PREFIX, DOCKER_GATEWAY_BRIDGE
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events
from weave_cli.host.devices.port_guard import (
    DOCKER_BRIDGES,
    HAIRPIN,
    ISOLATED,
    guard_foreign_port,
    guard_port,
    has_flag,
    set_flag,
)
from weave_cli.host.netlink.links import Link, find_link, list_links, parse_link
from weave_cli.host.netlink.netlink_socket import split_messages
from weave_cli.net.networks import find_network

log = logging.getLogger(__name__)

_RETRY_S: Final = 5.0


async def keep_ports_guarded() -> None:
    """Guard all ports, then each one that is added or changed. Runs forever."""
    ports = _Ports()
    with open_device_events() as events:
        datagrams = [b""]
        while True:
            try:
                if all(datagrams):
                    await asyncio.to_thread(ports.update, datagrams)
                else:  # at startup, or after lost events
                    await asyncio.to_thread(ports.reload)
            except HostError as error:
                log.error("%s", error)
                await asyncio.sleep(_RETRY_S)
                datagrams = [b"", *receive_pending(events)]
            else:
                datagrams = [await receive_event(events), *receive_pending(events)]


class _Ports:
    """The host's interfaces by index. Listing them all for each event would slow down `docker run`."""

    def __init__(self) -> None:
        self._links: dict[int, Link] = {}

    def reload(self) -> None:
        self._links = {link.index: link for link in list_links()}
        self._guard(self._links.values())

    def update(self, datagrams: list[bytes]) -> None:
        events = (parse_link(body) for datagram in datagrams for _, _, body in split_messages(datagram))
        changed = []
        # Events may be stale, and those from the bridge lack the port's options.
        for index, name in {event.index: event.name for event in events}.items():
            self._links.pop(index, None)
            if link := find_link(name):
                self._links[link.index] = link
                changed.append(link)
        self._guard(changed)

    def _guard(self, changed: Collection[Link]) -> None:
        for port in changed:
            bridge = self._find_bridge(port)
            if network := find_network(bridge):
                guard_port(port)
                if port.name in network.uplinks and has_flag(port, HAIRPIN):
                    # Scripts look for the first part, which is Weave Net's message.
                    log.error('Hairpin mode enabled on "%s": turning it off', port.name)
                    set_flag(port, HAIRPIN, False)
            elif port.kind == "veth" and (
                bridge in DOCKER_BRIDGES or port.name.startswith(BRIDGE_VETH_PEER_PREFIX)
            ):
                guard_foreign_port(port)
        self._isolate({port.namespace for port in changed if port.namespace is not None})

    def _isolate(self, namespaces: Collection[int]) -> None:
        """Isolate the docker_gwbridge ports of the namespaces that are attached to our networks.

        Other ports stay as they are: containers reach a swarm's published ports through one of them.
        """
        ports = [link for link in self._links.values() if link.namespace in namespaces]
        ours = {port.namespace for port in ports if find_network(self._find_bridge(port))}
        for port in ports:
            is_gateway = port.namespace in ours and self._find_bridge(port) == DOCKER_GATEWAY_BRIDGE
            if is_gateway and not has_flag(port, ISOLATED):
                set_flag(port, ISOLATED, True)
                log.info("isolated port %s of %s", port.name, DOCKER_GATEWAY_BRIDGE)

    def _find_bridge(self, port: Link) -> str:
        bridge = self._links.get(port.master or 0)
        return "" if bridge is None else bridge.name
