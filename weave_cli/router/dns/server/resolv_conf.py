"""The servers that are asked for names outside the mesh, as the host's resolv.conf names them."""

from __future__ import annotations

import ipaddress
import logging
import re
import socket
import threading
import time
from collections.abc import Callable
from typing import Final

log = logging.getLogger(__name__)

#: The file is read again when this many seconds have passed. Its time of change would prove nothing: tools
#: put older files in its place.
CHECK_INTERVAL_S: Final = 1.0

#: Who is asked when a resolv.conf names nobody (its manual page).
_LOCAL_SERVER: Final = "127.0.0.1"

_COMMENT: Final = re.compile(r"[#;].*")


class ResolvConf:
    """Addresses of the file's `nameserver` lines that are not our own; may be asked from any thread."""

    def __init__(
        self,
        read: Callable[[], str | None],
        is_ours: Callable[[str], bool],
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """read: the text of the file, None while there is none."""
        self._read = read
        self._is_ours = is_ours
        self._clock = clock
        self._lock = threading.Lock()
        self._checked_at: float | None = None
        self._text: str | None = None
        self._servers: tuple[str, ...] = ()

    def servers(self) -> tuple[str, ...]:
        """The servers in the order to ask them; empty when there never was a file."""
        now = self._clock()
        with self._lock:
            if self._checked_at is None or now - self._checked_at >= CHECK_INTERVAL_S:
                self._checked_at = now
                self._look()
            return self._servers

    def _look(self) -> None:
        text = self._read()
        if text is None or text == self._text:
            return
        named = parse_nameservers(text)
        if not named and self._servers:
            return  # It is being written: whoever was named last is asked until somebody else is.
        self._text = text
        self._servers = tuple(server for server in named or [_LOCAL_SERVER] if not self._is_ours(server))
        log.info("names outside the mesh are asked from %s", ", ".join(self._servers) or "nobody")


def parse_nameservers(text: str) -> list[str]:
    """The addresses, IPv4 or IPv6, of a resolv.conf, each once; lines that name none are passed over."""
    servers: dict[str, None] = {}
    for line in text.splitlines():
        match _COMMENT.sub("", line).split():
            case ["nameserver", word, *_] if address := _parse_address(word):
                servers[address] = None
    return list(servers)


def _parse_address(word: str) -> str | None:
    """In its usual form; also what the C library takes for one, such as 127.1."""
    try:
        return str(ipaddress.ip_address(word))
    except ValueError:
        pass
    try:
        return socket.inet_ntoa(socket.inet_aton(word))
    except (OSError, UnicodeError):
        return None
