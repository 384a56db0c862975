"""The words that name a peer to connect to. Pure.

The command line checks them before a launch starts anything; the router looks them up.
"""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import normalize_ip

_TARGET: Final = re.compile(r"(?P<host>[A-Za-z0-9_][A-Za-z0-9_.-]*)(?::(?P<port>[A-Za-z0-9-]+))?", re.ASCII)
_IPV6_TARGET: Final = re.compile(
    r"(?P<bracket>\[)?(?P<host>[0-9A-Fa-f.]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*(?:%[\w.-]{1,15})?)"
    r"(?(bracket)\](?::(?P<port>[A-Za-z0-9-]+))?)",
    re.ASCII,
)


def split_target(text: str) -> tuple[str, str | None]:
    """Host and port of `host[:port]`; the port may be a service's name. Raises UsageError."""
    if match := _IPV6_TARGET.fullmatch(text):
        return normalize_ip(match["host"]), match["port"]
    match = _TARGET.fullmatch(text)
    if not match:
        raise UsageError(
            f'invalid peer name "{text}", should be host[:port]',
            hint="Give an address or a name, such as 192.168.1.2, host2:7000 or [2001:db8::2]:7000.",
        )
    return match["host"], match["port"]
