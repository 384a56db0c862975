"""Veth pairs between a weave bridge and a container. The caller moves the guest end into the container."""

from __future__ import annotations

import os
import socket
from functools import partial
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE, GUEST_LINK, TAP_DEVICE, make_local_mac
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.bridge import bridge_not_found
from weave_cli.host.devices.port_guard import guard_foreign_port, guard_port
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.devices.shortcut import clear_all_ports
from weave_cli.host.netlink import links
from weave_cli.host.netlink.endpoint_requests import create_pair
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import find_link, get_link, kernel_errors, pack_mac, remove_link, set_link

#: The router may recreate the bridge or change its MTU while a pair is being created.
_MAX_ATTEMPTS: Final = 5


class VethInfo(NamedTuple):
    """The MAC address and MTU of a new pair's guest end."""

    mac: str
    mtu: int


def create_endpoint_veth(
    host_name: str,
    guest_name: str,
    *,
    bridge: str = BRIDGE,
    mac: str | None = None,
    max_mtu: int | None = None,
) -> VethInfo:
    """Create a pair whose host end is a guarded bridge port. The guest end stays down in this namespace.

    Replaces existing pairs with these names. `mac` is for the guest end; None chooses a random one. `max_mtu`
    caps the MTU. Raises HostError, and then leaves nothing behind.
    """
    mac = (make_local_mac(os.urandom(6)) if mac is None else pack_mac(mac)).hex(":")
    if not is_link_present(TAP_DEVICE):
        # The router is not running. If it was killed, its shortcuts may lead to this address's previous port.
        clear_all_ports()
    for _ in range(_MAX_ATTEMPTS):
        bridge_state = master, bridge_mtu = _read_bridge(bridge)
        mtu = min(bridge_mtu, max_mtu or bridge_mtu)
        create = partial(create_pair, host_name, guest_name, master=master, mtu=mtu, mac=pack_mac(mac))
        with kernel_errors(f"create the veth pair {host_name} and {guest_name}"):
            try:
                create()
            except FileExistsError:
                remove_link(host_name)
                remove_link(guest_name)
                create()
        try:
            guard_port(get_link(host_name))
            if _read_bridge(bridge) == bridge_state:
                break
        except HostError:
            remove_link(host_name)
            raise
    return VethInfo(mac=mac, mtu=mtu)


def join_bridges(host_name: str, guest_name: str, other: str) -> bool:
    """Connect another bridge to ours. Returns False if they are already connected. Raises HostError.

    The pair gets the larger of the two MTUs; see bridge_ports.py.
    """
    other_bridge = find_link(other)
    if other_bridge is None or other_bridge.kind != "bridge":
        raise HostError(
            f"bridge {other} not found",
            hint="'ip link show type bridge' lists them.",
            code=Code.BRIDGE_MISSING,
        )
    masters = [link and link.master for link in map(find_link, (host_name, guest_name))]
    if masters == [_read_bridge(BRIDGE)[0], other_bridge.index]:
        return False
    try:
        create_endpoint_veth(host_name, guest_name)  # replaces a pair that has outlived one of its bridges
        host = get_link(host_name)
        guest = get_link(guest_name)
        mtu = max(guest.mtu, other_bridge.mtu)
        set_link(host, f"set up {host_name}", mtu=mtu)
        set_link(guest, f"add {guest_name} to {other}", mtu=mtu, master=other_bridge.index)
        guard_foreign_port(guest)
        set_link(guest, f"bring up {guest_name}", up=True)
    except BaseException:
        remove_link(host_name)
        raise
    return True


def mark_guest(name: str) -> None:
    """Mark the guest end as ours, so that it is recognized under a user-chosen name."""
    with kernel_errors(f"set the alias of {name}"):
        call_iproute(lambda netlink: netlink.link("set", ifname=name, ifalias=GUEST_LINK))


def list_link_names(prefix: str) -> list[str]:
    """Return the sorted names of the devices that start with `prefix`."""
    return sorted(link.name for link in links.list_links() if link.name.startswith(prefix))


def is_link_present(name: str) -> bool:
    """Whether the device exists; fast enough for an event loop."""
    try:
        socket.if_nametoindex(name)
    except OSError:
        return False
    return True


def _read_bridge(name: str) -> tuple[int, int]:
    """Return the bridge's index and the MTU for its containers. Raises HostError if it does not exist."""
    try:
        return socket.if_nametoindex(name), read_network_mtu(read_mtu(name))
    except OSError as error:
        raise bridge_not_found(name) from error
