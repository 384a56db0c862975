"""The container's side of `weave attach`: interface `ethwe` in the namespace of a process.

Names and settings are those of Weave Net. Does not use Docker or the router.
"""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.names import GO_SYSCTL, GUEST_LINK, HOST_LINK_PREFIX, MOVING_LINK_PREFIX
from weave_cli.host.devices.arp import announce
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.netlink.messages import (
    add_address,
    changing,
    dump,
    explained,
    find_link,
    get_link,
    list_addresses,
    list_addresses6,
    open_netlink,
    remove_address,
    remove_link,
    set_link,
)
from weave_cli.host.netlink.netlink_socket import read_attributes
from weave_cli.host.netlink.netns import call_in_namespace, read_interfaces
from weave_cli.host.system.sysctls import ensure_interface_sysctls, read_sysctl, set_sysctls
from weave_cli.net.addresses import Cidr, Cidr6
from weave_cli.net.ipv6 import list_derived

_CARRIER_LIMIT_S: Final = 1.0
_CARRIER_POLL_S: Final = 0.001
_IFLA_BRPORT_STATE, _FORWARDING = 1, b"\3"  # from linux/if_link.h and if_bridge.h

_MULTICAST: Final = "224.0.0.0/4"


def read_guest(pid: int, *, with_ipv6: bool = False) -> tuple[Cidr, ...] | None:
    """Addresses of `ethwe`; None without that interface."""
    for one in read_interfaces(pid):
        if one.name == GUEST_LINK:
            return (*one.addresses, *list_derived(one.addresses6 if with_ipv6 else (), one.addresses))
    return None


def read_guest_of_docker(pid: int) -> tuple[Cidr, ...]:
    """Addresses that the container has from Docker networks of weave, on `ethwe0` or other names."""
    return tuple(
        cidr
        for one in read_interfaces(pid)
        if one.is_guest and one.name != GUEST_LINK
        for cidr in one.addresses
    )


def attach_guest(
    pid: int, cidrs: Sequence[Cidr], *, wants_multicast_route: bool, mac: str | None = None
) -> None:
    """Add addresses of both families to the container, and create its interface if necessary.

    mac: of a new interface; None for a random one. Raises HostError, or ProcessLookupError if the container
    has died; `restore_guest` then undoes the rest.
    """
    if read_guest(pid) is None:
        _connect(pid, mac)
    added = call_in_namespace(pid, lambda: _set_up(cidrs))
    _wait_for_carrier(f"{HOST_LINK_PREFIX}{pid}")

    def finish() -> None:
        _announce(added)
        # Add this last: programs that wait for the network look for this route.
        if wants_multicast_route:
            _ensure_multicast_route()

    call_in_namespace(pid, finish)


def release_entrypoint(pid: int) -> bool:
    """Let the entrypoint that waits for the network go on; returns False if none waits.

    Raises ProcessLookupError if the container has died.
    """
    return not call_in_namespace(pid, lambda: set_sysctls({GO_SYSCTL: "1"}))


def is_entrypoint_released(pid: int) -> bool:
    """Since the container started; raises ProcessLookupError if it has died."""
    return call_in_namespace(pid, lambda: read_sysctl(GO_SYSCTL)) not in (None, "0")


def detach_guest(pid: int, cidrs: Collection[Cidr]) -> None:
    """Remove IPv4 addresses with their IPv6 addresses, and the interface with the last one."""
    call_in_namespace(pid, lambda: _remove(cidrs))


def restore_guest(pid: int, before: tuple[Cidr, ...] | None) -> None:
    """Restore the state that `read_guest` returned, after an attach failed. Ignores dead containers."""
    with suppress(ProcessLookupError):
        if before is None:
            call_in_namespace(pid, lambda: remove_link(GUEST_LINK))
        else:
            call_in_namespace(pid, lambda: _remove_all_but(before))
    if before is None:
        # Remove a pair that never reached the container's namespace.
        remove_link(f"{HOST_LINK_PREFIX}{pid}")


def _connect(pid: int, mac: str | None) -> None:
    host_end, guest_end = f"{HOST_LINK_PREFIX}{pid}", f"{MOVING_LINK_PREFIX}{pid}"
    create_endpoint_veth(host_end, guest_end, mac=mac)
    with open_netlink() as netlink:
        guest = get_link(guest_end)
        with explained(f"move {guest_end} into the network namespace of process {pid}"):
            netlink.link("set", index=guest.index, net_ns_pid=pid, ifname=GUEST_LINK)
        with explained(f"set up {host_end}"):
            # Hairpin mode: lets a container reach itself through an address that the host translates.
            netlink.brport("set", index=get_link(host_end).index, mode=1)


def _set_up(cidrs: Sequence[Cidr]) -> list[Cidr]:
    """Add addresses and bring the interface up; returns the new addresses."""
    ensure_interface_sysctls(GUEST_LINK, ipv6=any(isinstance(cidr, Cidr6) for cidr in cidrs))
    link = get_link(GUEST_LINK)
    added = [cidr for cidr in cidrs if add_address(link, cidr)]
    set_link(link, f"bring up {GUEST_LINK}", state="up")
    return added


def _announce(cidrs: Sequence[Cidr]) -> None:
    if cidrs:
        _wait_for_carrier(GUEST_LINK)
        announce(GUEST_LINK, get_link(GUEST_LINK).mac, (cidr.address for cidr in cidrs))


def _wait_for_carrier(name: str) -> None:
    """The kernel drops frames until it has noticed that both ends are up."""
    deadline = time.monotonic() + _CARRIER_LIMIT_S
    while (link := find_link(name)) is not None and time.monotonic() < deadline:
        port_state = read_attributes(link.port_options).get(_IFLA_BRPORT_STATE)
        if link.has_carrier and port_state in (None, _FORWARDING):
            return
        time.sleep(_CARRIER_POLL_S)


def _ensure_multicast_route() -> None:
    """Add the route unless another device has one."""
    with changing(f"add the multicast route through {GUEST_LINK}", {errno.EEXIST: None}) as netlink:
        routes = dump(lambda: netlink.route("dump", family=socket.AF_INET))
        if all(f"{route.get_attr('RTA_DST')}/{route['dst_len']}" != _MULTICAST for route in routes):
            # `ip route` hides the protocol `boot`: scripts expect the line that Weave Net's route has.
            netlink.route("add", dst=_MULTICAST, oif=get_link(GUEST_LINK).index, scope="link", proto="boot")


def _remove(cidrs: Collection[Cidr]) -> None:
    link = find_link(GUEST_LINK)
    if link is None:
        return
    for cidr in (*list_derived(list_addresses6(link), cidrs), *cidrs):
        remove_address(link, cidr)
    if not list_addresses(link):
        remove_link(link.name)


def _remove_all_but(kept: tuple[Cidr, ...]) -> None:
    link = find_link(GUEST_LINK)
    if link is not None:
        others = [cidr for cidr in list_addresses(link) if cidr not in kept]
        for cidr in (*list_derived(list_addresses6(link), others), *others):
            remove_address(link, cidr)
