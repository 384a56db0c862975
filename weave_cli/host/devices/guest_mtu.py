"""Find and change container MTUs that differ from the MTU of their bridge.

The kernel silently drops oversized packets between bridge ports. This affects containers started before the
MTU was lowered, and those that other software attaches to our bridges.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from weave_cli.base.errors import HostError
from weave_cli.base.host_text import read_rows
from weave_cli.base.processes import find_host_proc, list_processes
from weave_cli.host.devices.port_mtus import list_guests
from weave_cli.host.netlink.interfaces import read_mtu, set_mtu
from weave_cli.host.netlink.links import Link
from weave_cli.host.netlink.netlink_socket import encode_attributes, read_attributes, read_number, request
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.net.ipv6 import MIN_IPV6_MTU

# From linux/rtnetlink.h and net_namespace.h.
_GETNSID = 90
_NETNSA_NSID = 1
_NETNSA_FD = 3
#: The scope of an address in /proc/net/if_inet6.
_GLOBAL_SCOPE = "00"


class LargerMtu(NamedTuple):
    """A container interface and its bridge port. `process` is the host's PID of any of its processes."""

    process: int
    interface: str
    port: str
    mtu: int
    bridge_mtu: int

    def is_of(self, pid: int) -> bool:
        """Whether the process is in this interface's namespace."""
        try:
            return os.path.samestat(os.stat(f"/proc/{self.process}/ns/net"), os.stat(f"/proc/{pid}/ns/net"))
        except FileNotFoundError:
            return False


def can_change_mtus() -> bool:
    """Whether this process may enter the network namespaces of others."""
    try:
        call_in_namespace(1, lambda: None, find_host_proc())
    except (HostError, OSError):
        return False
    return True


def find_larger_mtus() -> list[LargerMtu]:
    """Check all containers, including those not managed by weave.

    Raises OSError, or HostError if not root.
    """
    larger = [(port, mtu) for port, mtu in list_guests() if port.mtu > mtu]
    processes = _map_namespaces() if larger else {}
    results = []
    for port, mtu in larger:
        process = None if port.namespace is None else processes.get(port.namespace)
        if process is not None:
            with suppress(OSError):  # the container has exited
                name = call_in_namespace(process, partial(socket.if_indextoname, port.peer), find_host_proc())
                results.append(LargerMtu(process, name, port.name, port.mtu, mtu))
    return results


def lower_mtu(larger: LargerMtu) -> int:
    """Set both ends to the bridge's MTU, and return it. Raises HostError, OSError or ProcessLookupError.

    An interface with an IPv6 address keeps IPv6's minimum, or the kernel would remove the address.
    """
    mtu = larger.bridge_mtu
    if mtu < MIN_IPV6_MTU and has_ipv6_address(larger):
        mtu = MIN_IPV6_MTU
    call_in_namespace(larger.process, lambda: set_mtu(larger.interface, mtu), find_host_proc())
    set_mtu(larger.port, mtu)
    return mtu


def raise_mtu(port: Link, mtu: int) -> None:
    """Raise both ends, but not an interface that was given an MTU of its own. Raises like `lower_mtu`."""

    def raise_interface() -> None:
        interface = socket.if_indextoname(port.peer)
        if read_mtu(interface) == port.mtu:
            set_mtu(interface, mtu)

    process = None if port.namespace is None else _map_namespaces().get(port.namespace)
    if process is None:
        raise ProcessLookupError
    call_in_namespace(process, raise_interface, find_host_proc())
    set_mtu(port.name, mtu)


def has_ipv6_address(larger: LargerMtu) -> bool:
    with suppress(FileNotFoundError):  # a kernel without IPv6
        rows = read_rows(f"{find_host_proc()}/{larger.process}/net/if_inet6")
        return any((scope, name) == (_GLOBAL_SCOPE, larger.interface) for *_, scope, _, name in rows)
    return False


def _map_namespaces() -> dict[int, int]:
    """Map each namespace ID, as shown by `ip netns list-id`, to a PID in that namespace."""
    pids: dict[int, int] = {}
    seen: set[int] = set()
    for process in list_processes(find_host_proc()):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # exited or hidden
            inode = (process / "ns/net").stat().st_ino
            if inode not in seen:
                pids[_read_namespace_id(process / "ns/net")] = int(process.name)
                seen.add(inode)
    pids.pop(-1, None)  # namespaces without an ID
    return pids


def _read_namespace_id(path: Path) -> int:
    """Asks by descriptor, because the kernel would look a PID up in our own PID namespace."""
    with path.open("rb", buffering=0) as namespace:
        # Attributes follow a struct rtgenmsg of 4 bytes.
        response = request(_GETNSID, bytes(4) + encode_attributes({_NETNSA_FD: namespace.fileno()}))
    return read_number(read_attributes(response[4:])[_NETNSA_NSID])
