"""The listening sockets of weaveDNS.

On a restart they are opened before the rest of the router is imported, which takes seconds on a busy host.
Queries then wait in the socket instead of being refused, which many resolvers would not retry.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Protocol

from weave_cli.base.constants import DOCKER_BRIDGE, SPARE_DNS_PORT
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.host_port import join_host_port, parse_listener
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.netlink.ip_sockets import IP_FREEBIND, family_of, has_ipv6, make_socket_address
from weave_cli.host.netlink.links import dump_interfaces
from weave_cli.host.system.listeners import find_listener
from weave_cli.host.system.socket_handover import collect_socket, is_handover_served, leave_socket
from weave_cli.net.addresses import format_address

#: Large enough that a burst of queries is not lost while another thread runs.
_RECEIVE_BUFFER: Final = 1 << 20
_BACKLOG: Final = 128
_FREE_PORT_RETRIES: Final = 10

# linux/in.h; Python has no names for them
_IP_PKTINFO: Final = 8
_PKTINFO: Final = struct.Struct("=I4s4s")  # interface, our address, address in the header
_PKTINFO6: Final = struct.Struct("=16sI")  # our address, interface

#: Exists in the working directory once the router has started successfully there.
RESTART_MARKER: Final = Path("restart.sentinel")
#: Exists there while a container publishes port 53. At a boot, that container may start after the router.
PUBLISHED_MARKER: Final = Path("dns-port-published.sentinel")

Sockets = tuple[socket.socket, socket.socket]

_held: dict[tuple[str, int], Sockets] = {}


class DatagramSocket(Protocol):
    """Receives queries and sends responses. The client value from `recvfrom` is passed to `sendto`."""

    def recvfrom(self, size: int, /) -> tuple[bytes, Any]: ...
    def sendto(self, data: bytes, client: Any, /) -> int: ...


class AnyAddressSocket:
    """A wildcard socket that responds from the address to which the query was sent.

    Clients drop responses from another address, and the kernel would choose the source by route.
    """

    def __init__(self, udp: socket.socket) -> None:
        if udp.family == socket.AF_INET6:  # this also covers IPv4 clients, with mapped addresses
            udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
        else:
            udp.setsockopt(socket.IPPROTO_IP, _IP_PKTINFO, 1)
        self._udp = udp

    def recvfrom(self, size: int, /) -> tuple[bytes, Any]:
        data, messages, _, client = self._udp.recvmsg(size, socket.CMSG_SPACE(_PKTINFO6.size))
        for level, kind, content in messages:
            if level == socket.IPPROTO_IP and kind == _IP_PKTINFO:
                _, ours, _ = _PKTINFO.unpack(content)
                return data, (client, [(level, kind, _PKTINFO.pack(0, ours, bytes(4)))])
            if level == socket.IPPROTO_IPV6 and kind == socket.IPV6_PKTINFO:
                ours, _ = _PKTINFO6.unpack(content)
                return data, (client, [(level, kind, _PKTINFO6.pack(ours, 0))])
        return data, (client, [])

    def sendto(self, data: bytes, client: Any, /) -> int:
        address, messages = client
        return self._udp.sendmsg([data], messages, 0, address)


def open_sockets(address: str, port: int, *, freebind: bool = False) -> Sockets:
    """Open a UDP and a TCP socket on the same port; any free one for port 0.

    With `freebind` the host need not have the address yet. Raises HostError, which names the address and any
    process that is using it.
    """
    for _ in range(_FREE_PORT_RETRIES if port == 0 else 0):
        with suppress(HostError):  # the port that the kernel chose for TCP may be in use for UDP
            return _bind_sockets(address, port, freebind=freebind)
    return _bind_sockets(address, port, freebind=freebind)


def _bind_sockets(address: str, port: int, *, freebind: bool) -> Sockets:
    family = family_of(address)
    if family == socket.AF_INET6 and not has_ipv6():
        raise HostError(
            f"cannot serve weaveDNS on {join_host_port(address, port)}: IPv6 is disabled in the kernel",
            hint="Pass an IPv4 address to --dns-listen-address.",
        )
    udp = socket.socket(family, socket.SOCK_DGRAM)
    tcp = socket.socket(family, socket.SOCK_STREAM)
    protocol = "tcp"
    try:
        # Lingering connections of a previous run must not block the bind. TCP goes first, because a free TCP
        # port that the kernel chooses is more likely to be free for UDP too.
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        for opened in (tcp, udp):
            opened.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, int(freebind))
            if family == socket.AF_INET6:  # [::] must also serve containers that have only IPv4
                opened.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        tcp.bind(make_socket_address(address, port))
        tcp.listen(_BACKLOG)
        protocol = "udp"
        port = tcp.getsockname()[1]
        if inherited := collect_socket():
            if inherited.getsockname() == tcp.getsockname():
                udp.close()
                return inherited, tcp
            inherited.close()
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER)
        udp.bind(make_socket_address(address, port))
    except OSError as error:
        udp.close()
        tcp.close()
        raise _explain(error, protocol, address, port) from error
    return udp, tcp


def wake_reader(udp: socket.socket) -> None:
    """Make current and future blocking receives return an empty packet."""
    with suppress(OSError):  # the kernel returns ENOTCONN, but still wakes the reader
        udp.shutdown(socket.SHUT_RDWR)


def _explain(error: OSError, protocol: str, address: str, port: int) -> HostError:
    prefix = f"cannot serve weaveDNS on {join_host_port(address, str(port))}/{protocol}"
    match error.errno:
        case errno.EADDRINUSE:
            owner = find_listener("udp" if protocol == "udp" else "tcp", port, address) or "another program"
            return HostError(
                f"{prefix}: the port is in use by {owner}",
                hint="Stop that program or bind it to other addresses (for a container: -p ADDRESS:53:53; "
                "for dnsmasq: bind-interfaces and listen-address=127.0.0.1), "
                "choose another address with --dns-listen-address, or launch with --no-dns.",
                code=Code.PORT_IN_USE,
            )
        case errno.EADDRNOTAVAIL:
            return HostError(
                f"{prefix}: this host has no such address",
                hint="Docker's bridge gets its address when Docker starts. "
                "To use another address, pass --dns-listen-address.",
            )
        case errno.EACCES | errno.EPERM:
            return HostError(
                f"{prefix}: not permitted",
                hint="Ports below 1024 need root or the capability NET_BIND_SERVICE.",
            )
    return HostError(f"{prefix}: {error.strerror or error}")


def hold_sockets(arguments: Sequence[str]) -> None:
    """On a restart, open the sockets that these arguments ask for. Errors are left to the real start."""
    if "--no-dns" in arguments or not RESTART_MARKER.exists():
        return
    with suppress(HostError, OSError, UsageError):
        address, port = parse_listener(_find_option(arguments, "--dns-listen-address"))
        if "--dns-follows-bridge" in arguments:
            address = find_dns_address(_find_option(arguments, "--docker-bridge") or DOCKER_BRIDGE) or address
            port = SPARE_DNS_PORT if PUBLISHED_MARKER.exists() else port
        _held[address, port] = open_sockets(address, port)


def take_sockets(address: str, port: int, *, freebind: bool) -> Sockets:
    """Return the listening sockets: those from `hold_sockets` if they match, otherwise new ones."""
    held = _held.pop((address, port), None)
    while _held:
        for opened in _held.popitem()[1]:
            opened.close()
    try:
        return held or open_sockets(address, port, freebind=freebind)
    except HostError:
        if not is_handover_served():
            raise
    # A new --dns-listen-address may cover exposed addresses, whose sockets the command still holds.
    for interface in dump_interfaces():
        for cidr in interface.addresses:
            for sock in _collect_exposed_sockets(format_address(cidr.address)):
                sock.close()
    return open_sockets(address, port, freebind=freebind)


def leave_exposed_sockets(sockets: Sockets) -> None:
    """Keep the sockets at an exposed address open for the next router, if this one is being replaced."""
    address = sockets[0].getsockname()[0]
    for sock, key in zip(sockets, _list_handover_keys(address), strict=True):
        leave_socket(sock, key)


def take_exposed_sockets(address: str, port: int) -> Sockets:
    """Return the sockets that the previous router left at this address, or new ones. Raises HostError."""
    match _collect_exposed_sockets(address):
        case [udp, tcp] if udp.getsockname()[1] == port:
            return udp, tcp
        case others:
            for sock in others:
                sock.close()
    return open_sockets(address, port, freebind=True)


def _collect_exposed_sockets(address: str) -> list[socket.socket]:
    return [sock for key in _list_handover_keys(address) if (sock := collect_socket(key))]


def _list_handover_keys(address: str) -> tuple[str, str]:
    return f"dns/{address}/udp", f"dns/{address}/tcp"


def _find_option(arguments: Sequence[str], option: str) -> str:
    prefix = f"{option}="
    return next((argument.removeprefix(prefix) for argument in arguments if argument.startswith(prefix)), "")
