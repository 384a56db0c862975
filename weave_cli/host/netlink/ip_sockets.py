"""What differs between sockets of IPv4 and of IPv6. Addresses are text, link-local ones `fe80::1%eth0`."""

from __future__ import annotations

import socket
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from weave_cli.net.addresses import is_ipv6

#: Missing if the kernel was built without IPv6, or started with `ipv6.disable=1`.
IPV6_ADDRESSES: Final = Path("/proc/thread-self/net/if_inet6")
#: How a socket of IPv6 names the other end if that speaks IPv4 (RFC 4291, 2.5.5.2).
MAPPED_PREFIX: Final = "::ffff:"

#: How long to wait for the second answer (RFC 8305, 3). Names are looked up again while they do not work.
_RESOLUTION_DELAY_S: Final = 0.5

# From linux/in.h and in6.h; the socket module does not have them. The values are the same in both families.
PMTUDISC_DONT, PMTUDISC_DO, PMTUDISC_PROBE = 0, 2, 3
_MTU_DISCOVER: Final = {False: (socket.IPPROTO_IP, 10), True: (socket.IPPROTO_IPV6, 23)}
_MTU: Final = {False: (socket.IPPROTO_IP, 14), True: (socket.IPPROTO_IPV6, 24)}


def has_ipv6() -> bool:
    """Whether the kernel has IPv6, with or without addresses."""
    return IPV6_ADDRESSES.exists()


def family_of(ip: str) -> socket.AddressFamily:
    return socket.AF_INET6 if is_ipv6(ip) else socket.AF_INET


def pack_ip(ip: str) -> bytes:
    """4 or 16 bytes."""
    return socket.inet_pton(family_of(ip), ip.partition("%")[0])


def unpack_ip(data: bytes, device: int = 0) -> str:
    """device: the index of that of a link-local address."""
    return read_ip(
        (socket.inet_ntop(socket.AF_INET if len(data) == 4 else socket.AF_INET6, data), 0, 0, device)
    )


def read_ip(socket_address: tuple[Any, ...]) -> str:
    """The IP address in what `getpeername`, `recvfrom` or `getaddrinfo` return."""
    ip = str(socket_address[0])
    if ip.startswith(MAPPED_PREFIX) and "." in ip:
        return ip.removeprefix(MAPPED_PREFIX)
    if any(socket_address[3:]):
        with suppress(OSError):  # the device is gone
            return f"{ip.partition('%')[0]}%{socket.if_indextoname(socket_address[3])}"
    return ip


def make_socket_address(ip: str, port: int) -> tuple[Any, ...]:
    """For `bind`, `connect` and `sendto`. Raises OSError if the device of a link-local address is gone."""
    plain, _, device = ip.partition("%")
    return (plain, port, 0, socket.if_nametoindex(device)) if device else (plain, port)


def resolve_host(host: str) -> list[str]:
    """The addresses of a host, those of IPv4 first; may take long. Raises OSError, UnicodeError.

    Two questions: asked for both, the C library may stop at the first line of /etc/hosts, and waits for name
    servers that ignore AAAA.
    """

    def ask(family: int) -> list[str]:
        found = socket.getaddrinfo(host, None, family=family, type=socket.SOCK_STREAM)
        return list(dict.fromkeys(read_ip(one[4]) for one in found))

    def ask_for_ipv6() -> None:
        with suppress(OSError, UnicodeError):
            ipv6.extend(filter(is_ipv6, ask(socket.AF_INET6)))

    if is_ipv6(host):
        return ask(socket.AF_INET6)
    ipv6: list[str] = []
    asking = threading.Thread(target=ask_for_ipv6, name="resolver", daemon=True)
    asking.start()
    try:
        ipv4 = ask(socket.AF_INET)
    except OSError:
        asking.join()
        if not ipv6:
            raise
        return ipv6
    asking.join(_RESOLUTION_DELAY_S)
    return [*ipv4, *ipv6]


def set_fragmentation(opened: socket.socket, ip: str, mode: int) -> None:
    """Choose a PMTUDISC mode for packets to addresses of the family of this one."""
    opened.setsockopt(*_MTU_DISCOVER[is_ipv6(ip)], mode)


def read_path_mtu(connected: socket.socket) -> int:
    """What the kernel knows of the path. Raises OSError."""
    return connected.getsockopt(*_MTU[connected.family == socket.AF_INET6])
