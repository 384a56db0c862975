"""Parse and format `host:port`. An IPv6 address is written in brackets: `[2001:db8::1]:6783`. No I/O."""

from __future__ import annotations

import re
from contextlib import suppress
from ipaddress import IPv6Address
from typing import Final

from weave_cli.base.errors import UsageError

#: The listen addresses that stand for all addresses of the host.
WILDCARDS: Final = ("0.0.0.0", "::")

_MAX_PORT: Final = 65535
_LISTENER: Final = re.compile(r"(\[)?(?P<host>[\w.:%-]*)(?(1)\]):0*(?P<port>[0-9]{1,5})")


def join_host_port(host: str, port: int | str | None) -> str:
    """Format `host:port`. An IPv6 address gets brackets, even without a port."""
    return (f"[{host}]" if ":" in host else host) + (f":{port}" if port else "")


def split_host_port(text: str) -> tuple[str, str]:
    """Split `host[:port]` into the host, without brackets, and the port, which is empty if absent.

    Validates nothing. An IPv6 address without brackets has no port.
    """
    if text.startswith("["):
        host, _, rest = text[1:].partition("]")
        return host, rest.removeprefix(":")
    host, _, port = text.partition(":")
    return (text, "") if ":" in port else (host, port)


def host_of(text: str) -> str:
    """Return the host of `host[:port]`, without brackets."""
    return split_host_port(text)[0]


def split_url(url: str) -> tuple[str, str]:
    """Return the host and the port of `scheme://[user@]host[:port][/path]`. Either may be empty."""
    return split_host_port(url.partition("://")[2].rpartition("@")[2].partition("/")[0])


def parse_host_port(text: str, *, default_port: int | None = None) -> tuple[str, int]:
    """Parse `host:port` into the host, without brackets and possibly empty, and a port from 0 to 65535.

    Without `default_port` the port is required, so `::1:53` is unambiguous and accepted.
    Raises UsageError if the port is missing or invalid.
    """
    host, port = split_host_port(text)
    if not port and default_port is not None:
        return host, default_port
    if host == text and ":" in text:
        host, _, port = text.rpartition(":")
    if not (port.isascii() and port.isdigit() and int(port) <= _MAX_PORT):
        raise UsageError(f"invalid address {text!r}: expected HOST:PORT with a port up to {_MAX_PORT}")
    return host, int(port)


def parse_listener(text: str, *, lowest_port: int = 1) -> tuple[str, int]:
    """Parse a listen address, `HOST:PORT`, into the host and the port. Raises UsageError.

    The host is an IP address, a name or empty. The port is required, so the brackets around an IPv6 address
    are optional. With `lowest_port=0`, port 0 is accepted, for which the kernel chooses a free port.
    """
    match = _LISTENER.fullmatch(text)
    if match and lowest_port <= int(match["port"]) <= _MAX_PORT:
        host = match["host"]
        with suppress(ValueError):
            return str(IPv6Address(host)) if ":" in host else host, int(match["port"])
    raise UsageError(f"invalid address: {text!r}", hint="Use IP:PORT, as in 10.0.0.1:53 or [fd00::1]:53.")


def move_port(address: str, old: int, new: int) -> str:
    """Replace the port of `host:old`. Other addresses are returned unchanged."""
    host, port = split_host_port(address)
    return join_host_port(host, new) if port == str(old) else address
