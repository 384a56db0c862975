"""Socket helpers for both IPv4 and IPv6. Addresses are strings; link-local ones are like `fe80::1%eth0`."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.net.addresses import is_ipv6

#: Missing if the kernel was built without IPv6, or started with `ipv6.disable=1`.
IPV6_ADDRESSES: Final = Path("/proc/thread-self/net/if_inet6")
#: How an IPv6 socket reports an IPv4 peer (RFC 4291, 2.5.5.2).
MAPPED_PREFIX: Final = "::ffff:"

#: How long to wait for the AAAA response (RFC 8305, 3). Unreachable names are resolved again later.
_RESOLUTION_DELAY_S: Final = 0.5

# From linux/in.h and in6.h; the socket module does not have them. The values are the same in both families.
PMTUDISC_DONT = 0
PMTUDISC_DO = 2
PMTUDISC_PROBE = 3
IP_FREEBIND: Final = 15
_MTU_DISCOVER: Final = {False: (socket.IPPROTO_IP, 10), True: (socket.IPPROTO_IPV6, 23)}
_MTU: Final = {False: (socket.IPPROTO_IP, 14), True: (socket.IPPROTO_IPV6, 24)}


def has_ipv6() -> bool:
    """Whether the kernel has IPv6, with or without addresses."""
    return IPV6_ADDRESSES.exists()


def family_of(ip: str) -> socket.AddressFamily:
    return socket.AF_INET6 if is_ipv6(ip) else socket.AF_INET


def pack_ip(ip: str) -> bytes:
    """Return the address as 4 or 16 bytes."""
    return socket.inet_pton(family_of(ip), ip.partition("%")[0])


def unpack_ip(data: bytes, device: int = 0) -> str:
    """Decode an address. `device` is the interface index of a link-local one."""
    return read_ip(
        (socket.inet_ntop(socket.AF_INET if len(data) == 4 else socket.AF_INET6, data), 0, 0, device)
    )


def read_ip(socket_address: tuple[Any, ...]) -> str:
    """Return the IP address in a result of `getpeername`, `recvfrom` or `getaddrinfo`."""
    ip = str(socket_address[0])
    if ip.startswith(MAPPED_PREFIX) and "." in ip:
        return ip.removeprefix(MAPPED_PREFIX)
    if any(socket_address[3:]):
        with suppress(OSError):  # the device is gone
            return f"{ip.partition('%')[0]}%{socket.if_indextoname(socket_address[3])}"
    return ip


def make_socket_address(ip: str, port: int) -> tuple[Any, ...]:
    """Build an address for `bind`, `connect` or `sendto`. Raises OSError if its `%device` does not exist."""
    plain, _, device = ip.partition("%")
    return (plain, port, 0, socket.if_nametoindex(device)) if device else (plain, port)


def allow_missing_address(sock: socket.socket) -> None:
    """Let a socket of either family bind an address that this host does not have yet."""
    sock.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)


def bind_missing_address(ip: str, port: int) -> socket.socket:
    """Return a TCP socket for a server on an address that this host does not have yet. Raises OSError."""
    sock = socket.socket(family_of(ip), socket.SOCK_STREAM)
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        allow_missing_address(sock)
        sock.bind(make_socket_address(ip, port))
    except OSError:
        sock.close()
        raise
    return sock


def resolve_host(host: str) -> list[str]:
    """Return a host's addresses, IPv4 first. May block for long. Raises OSError or UnicodeError.

    Each family is queried separately. In a combined query, the C library may stop at the first match in
    /etc/hosts, and waits for name servers that ignore AAAA.
    """

    def lookup(family: int) -> list[str]:
        results = socket.getaddrinfo(host, None, family=family, type=socket.SOCK_STREAM)
        return list(dict.fromkeys(read_ip(result[4]) for result in results))

    def lookup_ipv6() -> None:
        with suppress(OSError, UnicodeError):
            ipv6.extend(filter(is_ipv6, lookup(socket.AF_INET6)))

    if is_ipv6(host):
        return lookup(socket.AF_INET6)
    ipv6: list[str] = []
    ipv6_thread = threading.Thread(target=lookup_ipv6, name="resolver", daemon=True)
    ipv6_thread.start()
    try:
        ipv4 = lookup(socket.AF_INET)
    except OSError:
        ipv6_thread.join()
        if ipv6:
            return ipv6
        raise
    ipv6_thread.join(_RESOLUTION_DELAY_S)
    return [*ipv4, *ipv6]


def set_fragmentation(sock: socket.socket, ip: str, mode: int) -> None:
    """Set the PMTUDISC mode for the address family of `ip`."""
    sock.setsockopt(*_MTU_DISCOVER[is_ipv6(ip)], mode)


def read_path_mtu(connected: socket.socket) -> int:
    """Return the kernel's path MTU for a connected socket. Raises OSError."""
    return connected.getsockopt(*_MTU[connected.family == socket.AF_INET6])
