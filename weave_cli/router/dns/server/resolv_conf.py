"""The upstream servers for names outside the mesh: the host's, and those that Docker had before."""

from __future__ import annotations

import ipaddress
import logging
import socket
import threading
from collections.abc import Callable, Sequence
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.host.system.host_resolver import parse_resolv_conf
from weave_cli.host.system.replaced_servers import REWRITE_S

log = logging.getLogger(__name__)

#: Seconds between two reads of the file. Its mtime is unreliable, because tools move older files into place.
CHECK_INTERVAL_S: Final = 1.0

#: The default if resolv.conf lists no server; see resolv.conf(5).
_LOCAL_SERVER: Final = "127.0.0.1"


class ResolvConf:
    """The addresses in the file's `nameserver` lines, except our own. Thread-safe."""

    def __init__(
        self,
        read: Callable[[], str | None],
        is_ours: Callable[[str], bool],
        clock: Callable[[], float] = read_steady,
        *,
        read_replaced: Callable[[], Sequence[str]] = tuple,
    ) -> None:
        """Prepare to read the file on first use.

        `read` returns the file's text, or None while it does not exist. `read_replaced` returns the
        servers that weaveDNS has replaced as Docker's default.
        """
        self._read = read
        self._read_replaced = read_replaced
        self._replaced: tuple[str, ...] = ()
        self._is_ours = is_ours
        self._clock = clock
        self._lock = threading.Lock()
        self._checked_at: float | None = None
        self._text: str | None = None
        self._blank_since: float | None = None
        self._servers: tuple[str, ...] = ()

    def servers(self) -> tuple[str, ...]:
        """The servers in query order; empty if the file has never existed."""
        self._refresh()
        return self._servers

    def replaced_servers(self) -> tuple[str, ...]:
        self._refresh()
        return self._replaced

    def _refresh(self) -> None:
        now = self._clock()
        with self._lock:
            if self._checked_at is None or now - self._checked_at >= CHECK_INTERVAL_S:
                self._checked_at = now
                self._reload(now)
                self._reload_replaced()

    def _reload_replaced(self) -> None:
        addresses = filter(None, map(_parse_address, self._read_replaced()))
        replaced = tuple(server for server in addresses if not self._is_ours(server))
        if replaced != self._replaced:
            self._replaced = replaced
            log.info(
                "Docker's former name servers, used instead of the host's: %s", ", ".join(replaced) or "none"
            )

    def _reload(self, now: float) -> None:
        text = self._read()
        blank_since = now if self._blank_since is None else self._blank_since
        self._blank_since = None
        if text is None or text == self._text:
            return
        listed = parse_nameservers(text)
        if not listed and self._servers and now - blank_since < REWRITE_S:
            self._blank_since = blank_since
            return  # The file is being rewritten; keep the previous servers for now.
        self._text = text
        self._servers = tuple(server for server in listed or [_LOCAL_SERVER] if not self._is_ours(server))
        log.info("upstream name servers: %s", ", ".join(self._servers) or "none")


def parse_nameservers(text: str) -> list[str]:
    """The unique IPv4 and IPv6 name servers of a resolv.conf; lines without a valid address are skipped."""
    listed = (values[0] for keyword, values in parse_resolv_conf(text) if keyword == "nameserver")
    return list(dict.fromkeys(filter(None, map(_parse_address, listed))))


def _parse_address(text_address: str) -> str | None:
    """Normalize an address. Also accepts what the C library does, such as 127.1."""
    try:
        return str(ipaddress.ip_address(text_address))
    except ValueError:
        pass
    try:
        return socket.inet_ntoa(socket.inet_aton(text_address))
    except (OSError, ValueError):
        return None
