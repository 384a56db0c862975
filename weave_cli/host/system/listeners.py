"""Read the sockets in /proc: which process listens on a port, and whom a namespace has talked to.

In a container with its own process IDs, sockets are visible but their processes are not.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from pathlib import Path
from typing import Final, Literal

from weave_cli.base.host_text import read_rows
from weave_cli.base.processes import PROC, list_open_files, list_processes, read_name
from weave_cli.host.netlink.ip_sockets import pack_ip
from weave_cli.host.netlink.socket_diag import list_tcp_peers
from weave_cli.net.addresses import is_ipv6

ListFiles = Callable[[Path], set[str]]

#: Returned for a socket without a visible process.
INVISIBLE_OWNER: Final = "a process that is not visible from here"

# Columns of /proc/net/{tcp,udp}[6], and the states of listening sockets.
_LOCAL = 1
_REMOTE = 2
_STATE = 3
_INODE = 9
_LISTEN_STATES: Final = {"tcp": "0A", "udp": "07"}

_ANY_V6: Final = "0" * 32
V4_MAPPED: Final = "0000000000000000FFFF0000"


def find_listener(
    protocol: Literal["tcp", "udp"], port: int, address: str | None = None, *, proc: Path = PROC
) -> str | None:
    """Describe the listening process, like `dnsmasq (pid 812)`; None if the port is free.

    With `address`, consider only listeners that conflict with it.
    """
    inodes = set(_listening_inodes(protocol, port, address, proc))
    if not inodes:
        return None
    owner = find_socket_owner(inodes, proc)
    return INVISIBLE_OWNER if owner is None else str(owner)


def describe_bind_error(protocol: Literal["tcp", "udp"], port: int, error: OSError) -> str:
    """Name the process that has the port, if there is one; otherwise give the kernel's reason."""
    owner = find_listener(protocol, port)
    if owner:
        return f"in use by {owner}"
    # asyncio's message repeats the address. Resolver errors have negative numbers.
    return os.strerror(error.errno) if error.errno and error.errno > 0 else str(error.strerror or error)


@dataclass(frozen=True, slots=True)
class Owner:
    """A process that has a socket open."""

    name: str
    pid: int

    def __str__(self) -> str:
        return f"{self.name} (pid {self.pid})"


def find_owner(
    protocol: Literal["tcp", "udp"], port: int, address: str | None, list_files: ListFiles
) -> Owner | None:
    """Return the listening process; None if there is none or it is not visible.

    list_files: `list_open_files`, which a caller with several ports can cache.
    """
    return find_socket_owner(set(_listening_inodes(protocol, port, address, PROC)), PROC, list_files)


def read_sockets(protocol: str, proc: Path = PROC) -> Iterator[list[str]]:
    """Yield the columns of each IPv4 and IPv6 socket."""
    for table in (protocol, f"{protocol}6"):
        with suppress(OSError):  # IPv6 is off
            yield from map(str.split, (proc / "thread-self" / "net" / table).read_text().splitlines()[1:])


def list_listeners(protocol: str) -> Iterator[tuple[IPv4Address | IPv6Address, int]]:
    """Yield the address and port of each listening socket in the calling thread's namespace."""
    for columns in read_sockets(protocol):
        if columns[_STATE] == _LISTEN_STATES[protocol]:
            local, _, port = columns[_LOCAL].partition(":")
            digits = local.removeprefix(V4_MAPPED)
            words = [int(digits[start : start + 8], 16) for start in range(0, len(digits), 8)]
            yield ip_address(struct.pack(f"={len(words)}I", *words)), int(port, 16)


def _listening_inodes(protocol: str, port: int, address: str | None, proc: Path) -> Iterator[str]:
    for columns in read_sockets(protocol, proc):
        local, _, local_port = columns[_LOCAL].partition(":")
        is_listening = columns[_STATE] == _LISTEN_STATES[protocol] and int(local_port, 16) == port
        if is_listening and (address is None or _conflicts(local, address)):
            yield columns[_INODE]


def _conflicts(local: str, address: str) -> bool:
    """Whether a listener on the hex address `local` conflicts with the IP address `address`."""
    if is_ipv6(address):
        return address == "::" or local in (_ANY_V6, format_as_in_proc(address))
    if address == "0.0.0.0" or local == _ANY_V6:
        return True
    if len(local) == 32:
        if not local.startswith(V4_MAPPED):
            return False
        local = local[len(V4_MAPPED) :]
    return local in ("0" * 8, format_as_in_proc(address))


def format_as_in_proc(ip: str) -> str:
    """Format an address as /proc/net does: each four bytes as a number in native byte order."""
    return "".join(f"{word:08X}" for word in memoryview(pack_ip(ip)).cast("I"))


def find_socket_owner(
    inodes: set[str], proc: Path = PROC, list_files: ListFiles = list_open_files
) -> Owner | None:
    """Return the first process that has one of the sockets open; None if no such process is visible."""
    if not inodes:
        return None
    wanted = {f"socket:[{inode}]" for inode in inodes}
    for process in list_processes(proc):
        with suppress(OSError):  # it has exited
            if wanted & list_files(process):
                return Owner(read_name(process), int(process.name))
    return None


def read_remote_addresses() -> set[IPv4Address]:
    """Return the neighbours and TCP peers of the calling thread's namespace.

    Neighbours include those that never responded. Closed connections stay listed for a minute (TIME_WAIT).
    """
    neighbours = read_rows("/proc/thread-self/net/arp")[1:]
    return {*(IPv4Address(row[0]) for row in neighbours), *_read_tcp_peers()}


def _read_tcp_peers() -> set[IPv4Address]:
    with suppress(OSError):
        return list_tcp_peers()
    # This is much slower: the time grows with the machine's memory, even in a namespace without sockets.
    peers = (columns[_REMOTE].partition(":")[0].removeprefix(V4_MAPPED) for columns in read_sockets("tcp"))
    return {IPv4Address(socket.ntohl(int(peer, 16))) for peer in peers if len(peer) == 8}
