"""Resolve multicast DNS names, such as `pi1.local`, from our containers.

On the host, the C library asks Avahi through libnss-mdns. The image has no such module, so this sends the
same request to the host's Avahi.

    RESOLVE-HOSTNAME-IPV4 pi1.local
    + 2 0 pi1.local 192.168.1.7         interface, protocol, name, address; an error starts with "-"
"""

from __future__ import annotations

import re
import socket
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import Final

from weave_cli.base.host_files import HOST_FILES, on_host
from weave_cli.base.settings import host_root

_DIRECTORY: Final = "/run/avahi-daemon"
#: Like libnss-mdns, this leaves out longer names, such as those in weave.local.
_NAME: Final = re.compile(r"[\w-]{1,63}\.local\.?", re.IGNORECASE)
#: Avahi gives up after 5 s.
_TIMEOUT_S: Final = 6.0
_MAX_LINE: Final = 1024


def list_avahi_mounts() -> list[str]:
    """Return what the router's container needs below HOST_FILES. Any user may connect to Avahi's socket."""
    return [_DIRECTORY] if on_host(_DIRECTORY).is_dir() else []


def is_mdns_name(name: str) -> bool:
    return _NAME.fullmatch(name) is not None


def resolve_with_avahi(name: str) -> str | None:
    """Return the name's IPv4 address, or else its IPv6 address. Always None outside containers."""
    if not is_mdns_name(name):
        return None
    with suppress(OSError, ValueError), ExitStack() as stack:
        responses = []
        for version in (4, 6):
            sock = stack.enter_context(socket.socket(socket.AF_UNIX))
            sock.settimeout(_TIMEOUT_S)
            sock.connect(f"{host_root() or HOST_FILES}{_DIRECTORY}/socket")
            sock.sendall(f"RESOLVE-HOSTNAME-IPV{version} {name}\n".encode())
            responses.append(stack.enter_context(sock.makefile(encoding="utf-8")))
        for response in responses:
            match response.readline(_MAX_LINE).split():
                case ["+", interface, _, _, text]:
                    address = ip_address(text)
                    if address.version == 6 and address.is_link_local:
                        return f"{address}%{socket.if_indextoname(int(interface))}"
                    return str(address)
    return None
