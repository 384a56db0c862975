"""Find and lower container MTUs that exceed the MTU of their bridge.

The kernel silently drops oversized packets between bridge ports. This affects containers started before the
MTU was lowered, and those that other software attaches to our bridges.
"""

from __future__ import annotations

import os
import socket
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from weave_cli.host.devices.bridge_ports import list_larger_guests
from weave_cli.host.netlink.interfaces import set_mtu
from weave_cli.host.netlink.netlink_socket import encode_attributes, read_attributes, read_number, request
from weave_cli.host.netlink.netns import call_in_namespace

# From linux/rtnetlink.h and net_namespace.h.
_GETNSID = 90
_NETNSA_NSID = 1
_NETNSA_PID = 2


class LargerMtu(NamedTuple):
    """A container interface and its bridge port. `process` is any PID in the container's namespace."""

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


def find_larger_mtus() -> list[LargerMtu]:
    """Check all containers, including those not managed by weave.

    Raises OSError, or HostError if not root.
    """
    larger = list_larger_guests()
    processes = _map_namespaces() if larger else {}
    results = []
    for port, bridge in larger:
        process = None if port.namespace is None else processes.get(port.namespace)
        if process is not None:
            with suppress(OSError):  # the container has exited
                name = call_in_namespace(process, partial(socket.if_indextoname, port.peer))
                results.append(LargerMtu(process, name, port.name, port.mtu, bridge.mtu))
    return results


def lower_mtu(larger: LargerMtu) -> None:
    """Set both ends to the bridge's MTU. Raises HostError, OSError or ProcessLookupError."""
    call_in_namespace(larger.process, lambda: set_mtu(larger.interface, larger.bridge_mtu))
    set_mtu(larger.port, larger.bridge_mtu)


def _map_namespaces() -> dict[int, int]:
    """Map each namespace ID, as shown by `ip netns list-id`, to a PID in that namespace."""
    pids: dict[int, int] = {}
    seen: set[int] = set()
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # exited or hidden
            inode = os.stat(f"/proc/{pid}/ns/net").st_ino
            if inode not in seen:
                # Attributes follow a struct rtgenmsg of 4 bytes.
                response = request(_GETNSID, bytes(4) + encode_attributes({_NETNSA_PID: pid}))
                pids[read_number(read_attributes(response[4:])[_NETNSA_NSID])] = pid
                seen.add(inode)
    pids.pop(-1, None)  # namespaces without an ID
    return pids
