"""Router log checks: a connection may close only because of a cut link or a stopped peer."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from tests.interop.peers import Peer

_SHUTDOWN: Final = re.compile(r"connection shutting down(?: due to error)?: (?P<reason>.*)$", re.MULTILINE)
#: Expected reasons: both sides dialled, the link was cut, or the peer stopped.
_EXPECTED_REASONS: Final = re.compile(
    r"Multiple connections to|EOF|reset by peer|broken pipe|i/o timeout|no route to host|timed out"
    r"|closed by peer|[Cc]onnection lost|timeout: nothing received|no working forwarders to|no heartbeats"
    r"|use of closed network connection|router is stopping|a new connection replaces it"
)
_ERRORS: Final = re.compile(
    r"panic|[Aa]ssertion|^FATA|^ERRO|Traceback|Bad message|Invalid message", re.MULTILINE
)


def find_errors(peers: Iterable[Peer]) -> list[str]:
    """Return the log lines that report a protocol error or a crash."""
    lines: list[str] = []
    for peer in peers:
        log = peer.log()
        lines += [
            f"{peer.nickname}: {line[0]}"
            for line in _SHUTDOWN.finditer(log)
            if not _EXPECTED_REASONS.search(line["reason"])
        ]
        lines += [f"{peer.nickname}: {line}" for line in log.splitlines() if _ERRORS.search(line)]
    return lines
