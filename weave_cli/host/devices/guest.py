"""The container side of `weave attach`: the interface `ethwe` in a process's network namespace.

Names and settings match Weave Net. Uses neither Docker nor the router.
"""

from __future__ import annotations

import errno
import hashlib
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.constants import (
    GUEST_LINK,
    GUEST_LINK_PREFIX,
    HOST_LINK_PREFIX,
    READY_SYSCTL,
    make_local_mac,
)
from weave_cli.base.errors import HostError
from weave_cli.host.devices.arp import announce
from weave_cli.host.devices.bindings import (
    list_bindings,
    list_bound_addresses,
    parse_alias,
    record_bindings,
    select_bound,
)
from weave_cli.host.devices.container_links import read_peer_addresses
from weave_cli.host.devices.named_addresses import mark_named
from weave_cli.host.devices.port_guard import HAIRPIN
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.netlink.endpoint_requests import PortOption, ensure_device_route, move_link, set_port
from weave_cli.host.netlink.links import (
    Link,
    add_address,
    change_link,
    dump_links,
    find_link,
    find_link_by_index,
    find_peer_link,
    get_link,
    kernel_errors,
    list_addresses,
    remove_address,
    remove_link,
    set_link,
)
from weave_cli.host.netlink.netns import call_in_namespace, read_interfaces
from weave_cli.host.system.sysctls import ensure_interface_sysctls, read_sysctl, set_sysctls
from weave_cli.net.addresses import Cidr, Cidr6, list_unused
from weave_cli.net.ipv6 import list_derived_addresses

_CARRIER_LIMIT_S: Final = 1.0
_CARRIER_POLL_S: Final = 0.001
_FORWARDING: Final = 3  # from linux/if_bridge.h

_MULTICAST: Final = Cidr(0xE0000000, 4)  # 224.0.0.0/4


def read_guest(pid: int, *, with_ipv6: bool = False) -> tuple[Cidr, ...] | None:
    """Return the addresses of `ethwe`; None if the interface does not exist."""
    for interface in read_interfaces(pid):
        if interface.name == GUEST_LINK:
            return (
                *interface.addresses,
                *list_derived_addresses(interface.addresses6 if with_ipv6 else (), interface.addresses),
            )
    return None


def read_docker_guest_addresses(pid: int) -> tuple[Cidr, ...]:
    """Return the container's addresses on Docker networks of weave, whatever their interfaces are called."""
    return tuple(
        cidr
        for interface in read_interfaces(pid)
        if interface.is_guest and interface.name != GUEST_LINK
        for cidr in interface.addresses
    )


def derive_mac(container_id: str, address: int) -> str:
    """A locally administered MAC address that is stable across restarts, so neighbor caches stay valid.

    After a reboot, the container's announcement is sent before other hosts are connected. The IP address
    alone would not be unique: it can move to another container while the interface stays. Nor would the ID,
    which a copy of this host has as well.
    """
    digest = hashlib.sha256(f"weave attach {container_id} {address}".encode()).digest()
    return make_local_mac(digest).hex(":")


def find_guest_ports(container_id: str, owned: Collection[Cidr]) -> dict[str, str]:
    """Find `ethwe` of a container whose PID is unknown, and return its MAC address by the name of its port.

    owned: the addresses that the router has recorded for it. The derived MAC address needs no router.
    """
    addresses = {cidr.address for cidr in owned}
    with kernel_errors("list network devices"):
        bindings = list_bindings()
    return {
        binding.device: binding.mac
        for binding in bindings
        if binding.device.startswith(HOST_LINK_PREFIX)
        if binding.address in addresses or binding.mac == derive_mac(container_id, binding.address)
    }


def remove_former_guests(container_id: str, cidrs: Sequence[Cidr]) -> None:
    """Delete the interfaces of a container's earlier runs, before it gets a new one with these addresses.

    A `--net=container:` sidecar keeps them alive. Their derived MAC address proves whose they are. Raises
    HostError.
    """
    with kernel_errors("list network devices"):
        ports = [link for link in dump_links() if link.name.startswith(HOST_LINK_PREFIX)]
    for port in ports:
        mac, addresses = parse_alias(port.alias)
        if not mac and (guest := find_peer_link(port)):  # releases before 0.9.0 set no alias
            mac = guest.mac
        addresses += (cidr.address for cidr in cidrs)
        if any(mac == derive_mac(container_id, address) for address in addresses):
            remove_link(port.name)


def attach_guest(
    pid: int, cidrs: Sequence[Cidr], *, wants_multicast_route: bool, wants_dns: bool, mac: str | None = None
) -> None:
    """Add IPv4 and IPv6 addresses to the container, creating its interface if necessary.

    `mac` is for a new interface; None chooses a random one. Raises HostError, or ProcessLookupError if the
    container has died; call `restore_guest` to roll back.
    """
    if read_guest(pid) is None:
        _connect(pid, mac)
    else:
        _rename_port(pid)
    added = call_in_namespace(pid, lambda: _set_up(cidrs, wants_dns=wants_dns))
    _wait_for_carrier(f"{HOST_LINK_PREFIX}{pid}")

    def finish() -> None:
        _announce(added)
        # Add this last: programs that wait for the network look for this route.
        if wants_multicast_route:
            _ensure_multicast_route()

    call_in_namespace(pid, finish)
    _record_bindings(pid, cidrs)


def release_entrypoint(pid: int) -> bool:
    """Release the entrypoint that is waiting for the network. Returns False if that fails.

    Raises ProcessLookupError if the container has died.
    """
    return not call_in_namespace(pid, lambda: set_sysctls({READY_SYSCTL: "1"}))


def is_entrypoint_released(pid: int) -> bool:
    """Whether the entrypoint was released since the container started. Raises ProcessLookupError."""
    return call_in_namespace(pid, lambda: read_sysctl(READY_SYSCTL)) not in (None, "0")


def detach_guest(pid: int, cidrs: Collection[Cidr]) -> None:
    """Remove IPv4 addresses and their derived IPv6 addresses. The interface is removed with the last one."""
    call_in_namespace(pid, lambda: _remove(cidrs))
    _record_bindings(pid)


def restore_guest(pid: int, before: tuple[Cidr, ...] | None) -> None:
    """Restore the state that `read_guest` returned, after an attach failed. Ignores dead containers."""
    with suppress(ProcessLookupError):
        if before is None:
            call_in_namespace(pid, lambda: remove_link(GUEST_LINK))
        else:
            call_in_namespace(pid, lambda: _remove_all_but(before))
            _record_bindings(pid)
    if before is None:
        # Remove a pair that never reached the container's namespace.
        remove_link(f"{HOST_LINK_PREFIX}{pid}")


def adopt_port(pid: int) -> None:
    """Take over a port that an attach of a sidecar has created. Ignores failures."""
    with suppress(ProcessLookupError, HostError):
        _rename_port(pid)


def ensure_readable_addresses(pid: int) -> None:
    """Record the bindings of an interface from before 0.9.0, if the kernel cannot list its addresses."""
    port = f"{HOST_LINK_PREFIX}{pid}"
    if not list_bound_addresses(port) and not read_peer_addresses(port):
        with suppress(ProcessLookupError, HostError):
            _record_bindings(pid)


def _connect(pid: int, mac: str | None) -> None:
    host_end = f"{HOST_LINK_PREFIX}{pid}"
    guest_end = f"{GUEST_LINK_PREFIX}{pid}"
    create_endpoint_veth(host_end, guest_end, mac=mac)
    guest = get_link(guest_end)
    with kernel_errors(f"move {guest_end} into the network namespace of process {pid}"):
        move_link(guest.index, pid, GUEST_LINK)
    with kernel_errors(f"set up {host_end}"):
        # Hairpin mode: lets a container reach itself through an address that the host translates.
        set_port(get_link(host_end).index, {HAIRPIN: 1})


def _rename_port(pid: int) -> None:
    """Name the port after this process, if it has the name of another one that has used the namespace."""
    name = f"{HOST_LINK_PREFIX}{pid}"
    if (port := _find_port(pid)) and port.name != name:
        with kernel_errors(f"rename {port.name}"):
            change_link(port.index, state="down")  # Linux before 6.2 renames no device that is up
            try:
                change_link(port.index, ifname=name)
            finally:
                change_link(port.index, state="up")


def _set_up(cidrs: Sequence[Cidr], *, wants_dns: bool) -> list[Cidr]:
    """Add addresses, bring the interface up, and return the addresses that were new."""
    ensure_interface_sysctls(GUEST_LINK, ipv6=any(isinstance(cidr, Cidr6) for cidr in cidrs))
    link = get_link(GUEST_LINK)
    mark_named(link, [cidr.address for cidr in cidrs], wants_dns=wants_dns)
    added = [cidr for cidr in cidrs if add_address(link, cidr)]
    set_link(link, f"bring up {GUEST_LINK}", up=True)
    return added


def _announce(cidrs: Sequence[Cidr]) -> None:
    if cidrs:
        _wait_for_carrier(GUEST_LINK)
        announce(GUEST_LINK, get_link(GUEST_LINK).mac, (cidr.address for cidr in cidrs))


def _record_bindings(pid: int, attached: Sequence[Cidr] = ()) -> None:
    """Record the addresses from this attach and from earlier ones, which the router announces and names."""
    for interface in read_interfaces(pid):
        if interface.name == GUEST_LINK and (port := _find_port(pid)):
            present = [cidr.address for cidr in (*interface.addresses, *interface.addresses6)]
            ours = {*select_bound(port.alias, present), *(cidr.address for cidr in attached)}
            record_bindings(port.name, interface.mac, (address for address in present if address in ours))


def _find_port(pid: int) -> Link | None:
    """Return the host end of `ethwe`. In a shared namespace, it may be named after another process."""
    if port := find_link(f"{HOST_LINK_PREFIX}{pid}"):
        return port
    guest = call_in_namespace(pid, lambda: find_link(GUEST_LINK))
    port = find_link_by_index(guest.peer) if guest and guest.peer else None
    return port if port and port.name.startswith(HOST_LINK_PREFIX) else None


def _wait_for_carrier(name: str) -> None:
    """Wait until the kernel has noticed that both ends are up. It drops frames until then."""
    for _ in poll(_CARRIER_LIMIT_S, _CARRIER_POLL_S):
        if (link := find_link(name)) is None:
            return
        port_state = link.get_port_option(PortOption.STATE)
        if link.has_carrier and port_state in (None, _FORWARDING):
            return


def _ensure_multicast_route() -> None:
    """Add the route unless another device has one."""
    with kernel_errors(f"add the multicast route through {GUEST_LINK}", {errno.EEXIST: None}):
        ensure_device_route(_MULTICAST, get_link(GUEST_LINK).index)


def _remove(cidrs: Collection[Cidr]) -> None:
    if link := find_link(GUEST_LINK):
        _remove_with_derived(link, cidrs)
        if not list_addresses(link):
            remove_link(link.name)


def _remove_all_but(kept: tuple[Cidr, ...]) -> None:
    if link := find_link(GUEST_LINK):
        _remove_with_derived(link, [cidr for cidr in list_addresses(link) if cidr not in kept])


def _remove_with_derived(link: Link, cidrs: Collection[Cidr]) -> None:
    unused = list_unused(cidrs, set(list_addresses(link)).difference(cidrs))
    for cidr in (*list_derived_addresses(list_addresses(link, with_ipv6=True), unused), *cidrs):
        remove_address(link, cidr)
