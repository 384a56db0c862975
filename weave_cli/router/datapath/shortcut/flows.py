"""The flows that bypass a bridge. A flow is the frames from one MAC address to another.

A flow gets a filter only while the bridge has both addresses, one on a VXLAN device and the other on a
container's port, and loses it when either address, either port or the bridge changes.

With a filter for each address instead, all ports would share one filter block, to which `tc` cannot add a
filter for a single port.
"""

from __future__ import annotations

import errno
import socket
from collections import defaultdict
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.host.devices.fdb import NDA_LLADDR, NDA_MASTER, NUD_REACHABLE
from weave_cli.host.devices.port_guard import ISOLATED, has_flag, is_guarded
from weave_cli.host.devices.port_mtus import is_container_port, read_network_mtu
from weave_cli.host.devices.shortcut import add_flow, choose_handle, clear_port, prepare_port, remove_flow
from weave_cli.host.netlink.links import parse_link
from weave_cli.host.netlink.netlink_socket import (
    DELLINK,
    GETLINK,
    GETNEIGH,
    LINK,
    NEIGHBOUR,
    NEWLINK,
    encode_attributes,
    read_attributes,
    request,
    split_messages,
)

#: After this, a flow passes the bridge again, which would otherwise forget its source after 300 s.
LIFETIME_S: Final = 100.0

# From linux/if_link.h and if_bridge.h.
_PORT_STATE = 1
_FORWARDING = b"\3"


class _Device(NamedTuple):
    """The properties of a bridge or port that a shortcut depends on."""

    name: str
    master: int
    mtu: int
    forwards: bool
    is_isolated: bool
    is_promiscuous: bool


class _Flow(NamedTuple):
    macs: bytes
    """Destination and source address."""
    port: int
    target: int
    handle: int
    added_at: float
    devices: dict[int, _Device]
    """Both ports and the bridge by index, as they were when the flow was added."""


class FlowCache:
    """Tracks the flows that bypass the bridge, and their filters.

    Not thread-safe, except for `len`. Methods raise OSError.
    """

    def __init__(self) -> None:
        #: By the index of the VXLAN device, and MAC addresses.
        self._flows: dict[tuple[int, bytes], _Flow] = {}
        #: The handles in use on each port. A port without flows has no filters, and so no cost.
        self._handles: defaultdict[int, set[int]] = defaultdict(set)

    def __len__(self) -> int:
        return len(self._flows)

    def add(self, vxlan: int, sampled: Iterable[bytes]) -> int:
        """Add the flows that qualify among those seen on a VXLAN device. Returns their number."""
        count = len(self._flows)
        for macs in sampled:
            if (vxlan, macs) not in self._flows:
                try:
                    self._add(vxlan, macs)
                except OSError as error:
                    # While other flows work, the cause is this port, and not the kernel.
                    if error.errno != errno.ENODEV and not self._flows:
                        raise
        return max(len(self._flows) - count, 0)

    def expire(self, vxlan: int) -> list[bytes]:
        """Remove the old flows of a VXLAN device, and return its other flows, oldest first."""
        oldest = read_steady() - LIFETIME_S
        self._remove(lambda flow: vxlan in (flow.port, flow.target) and flow.added_at <= oldest)
        return [macs for device, macs in self._flows if device == vxlan]

    def remove_port(self, port: int) -> None:
        self._remove(lambda flow: port in (flow.port, flow.target))

    def clear(self) -> None:
        self._remove(lambda _: True)

    def invalidate(self, datagrams: Iterable[bytes]) -> None:
        """Remove the flows that these link and neighbour events have outdated."""
        links = set()
        macs = set()
        for kind, _, body in (message for datagram in datagrams for message in split_messages(datagram)):
            if kind in (NEWLINK, DELLINK):
                links.add(LINK.unpack_from(body)[2])
            elif NDA_MASTER in (attributes := read_attributes(body[NEIGHBOUR.size :])):
                macs.add(attributes.get(NDA_LLADDR))
        # Many link events change nothing. A bridge sends one for each port 15 s after it has come up.
        links &= {index for flow in self._flows.values() for index in flow.devices}
        current: dict[int, _Device | None] = dict.fromkeys(links)
        for index in links:
            with suppress(OSError):  # the device is gone
                current[index] = _read_device(index)
        self._remove(
            lambda flow: (
                flow.macs[:6] in macs
                or flow.macs[6:] in macs
                or any(flow.devices[index] != current[index] for index in links.intersection(flow.devices))
            )
        )

    def _add(self, vxlan: int, macs: bytes) -> None:
        uplink = _read_device(vxlan)
        port = _find_port(uplink.master, macs[6:])
        target = _find_port(uplink.master, macs[:6])
        if not port or not target or port == target or vxlan not in (port, target):
            return
        local = target if port == vxlan else port
        container = _read_device(local)
        bridge = _read_device(uplink.master)
        # Ports other than those of containers may lead to switches or have their own filters.
        if not is_container_port(container.name) or container.is_isolated or bridge.is_promiscuous:
            return
        mtu = read_network_mtu(bridge.mtu)
        if not all(device.forwards and device.mtu >= mtu for device in (container, uplink)):
            return
        if (handle := choose_handle(macs, self._handles[port])) is None:
            return
        try:
            if not self._handles[port]:
                prepare_port(port, mtu)
            add_flow(port, handle, macs, target)
        except OSError:
            # Another program may have removed our filters. Start again with the next sample.
            self._remove(lambda flow: flow.port == port)
            self._clear(port)
            raise
        self._handles[port].add(handle)
        devices = {vxlan: uplink, local: container, uplink.master: bridge}
        self._flows[vxlan, macs] = _Flow(macs, port, target, handle, read_steady(), devices)

    def _remove(self, is_stale: Callable[[_Flow], bool]) -> None:
        for key, flow in [item for item in self._flows.items() if is_stale(item[1])]:
            if self._handles[flow.port] == {flow.handle}:
                self._clear(flow.port)
            else:
                remove_flow(flow.port, flow.handle)
                self._handles[flow.port].remove(flow.handle)
            del self._flows[key]

    def _clear(self, port: int) -> None:
        clear_port(port)
        self._handles.pop(port, None)


def _read_device(index: int) -> _Device:
    link = parse_link(request(GETLINK, LINK.pack(0, 0, index, 0, 0)))
    return _Device(
        name=link.name,
        master=link.master or 0,
        mtu=link.mtu,
        forwards=is_guarded(link) and read_attributes(link.port_options).get(_PORT_STATE) == _FORWARDING,
        is_isolated=has_flag(link, ISOLATED),
        is_promiscuous=link.is_promiscuous,
    )


def _find_port(bridge: int, mac: bytes) -> int | None:
    """Return the port on which the bridge has learned the address, like `bridge fdb get` (Linux 5.0)."""
    attributes = encode_attributes({NDA_LLADDR: mac, NDA_MASTER: bridge})
    try:
        entry = request(GETNEIGH, NEIGHBOUR.pack(socket.AF_BRIDGE, 0, 0, 0, 0) + attributes)
    except FileNotFoundError:
        return None
    _, port, state, _, _ = NEIGHBOUR.unpack_from(entry)
    return port if state == NUD_REACHABLE else None
