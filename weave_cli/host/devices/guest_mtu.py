"""Finds and lowers MTUs of containers that are larger than that of their bridge.

Between ports of a bridge the kernel drops what is too large, and tells nobody. Containers that run since
before the MTU went down have such interfaces, and those that others plug into our bridges.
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
_GETNSID, _NETNSA_NSID, _NETNSA_PID = 90, 1, 2


class LargerMtu(NamedTuple):
    """An interface of a container, and its port of the bridge; process: any in the container's namespace."""

    process: int
    interface: str
    port: str
    mtu: int
    bridge_mtu: int

    def is_of(self, pid: int) -> bool:
        """Whether the process with this id is in the same namespace."""
        try:
            return os.path.samestat(os.stat(f"/proc/{self.process}/ns/net"), os.stat(f"/proc/{pid}/ns/net"))
        except FileNotFoundError:
            return False


def find_larger_mtus() -> list[LargerMtu]:
    """Those of all containers, not only of our own. Raises HostError without root, and OSError."""
    larger = list_larger_guests()
    processes = _map_namespaces() if larger else {}
    found = []
    for port, bridge in larger:
        process = None if port.namespace is None else processes.get(port.namespace)
        if process is not None:
            with suppress(OSError):  # the container has ended
                name = call_in_namespace(process, partial(socket.if_indextoname, port.peer))
                found.append(LargerMtu(process, name, port.name, port.mtu, bridge.mtu))
    return found


def lower_mtu(found: LargerMtu) -> None:
    """Set that of both ends to the bridge's. Raises the same, and ProcessLookupError."""
    call_in_namespace(found.process, lambda: set_mtu(found.interface, found.bridge_mtu))
    set_mtu(found.port, found.bridge_mtu)


def _map_namespaces() -> dict[int, int]:
    """A process in each namespace, by the number that `ip netns list-id` shows."""
    found: dict[int, int] = {}
    seen: set[int] = set()
    for pid in map(int, filter(str.isdecimal, os.listdir("/proc"))):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has ended, or is hidden
            inode = os.stat(f"/proc/{pid}/ns/net").st_ino
            if inode not in seen:
                # Attributes follow a struct rtgenmsg of 4 bytes.
                answer = request(_GETNSID, bytes(4) + encode_attributes({_NETNSA_PID: pid}))
                found[read_number(read_attributes(answer[4:])[_NETNSA_NSID])] = pid
                seen.add(inode)
    found.pop(-1, None)  # has no number
    return found
