"""In which order the name servers outside the mesh are asked, and which of their answers are final. Pure.

A server that is late is asked last until it answers anything. It is tested at once, since a name whose own
servers are dead makes a healthy one late, and again every few seconds.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

#: Seconds between two tests of a silent server.
TEST_INTERVAL_S: Final = 10.0

_AA_IN_BYTE_2: Final = 0x04
_RA_IN_BYTE_3: Final = 0x80
_ANSWER_COUNT: Final = slice(6, 8)
_NOERROR: Final = 0
_NXDOMAIN: Final = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """Whom to ask for one name: `in_turn` one after the other, then `silent` all at once."""

    in_turn: tuple[str, ...]
    silent: tuple[str, ...]


class UpstreamOrder:
    """Remembers which servers are silent. Times are seconds of any clock that never goes back."""

    def __init__(self) -> None:
        #: The next test of each silent server.
        self._test_at: dict[str, float] = {}

    def plan(self, servers: Sequence[str]) -> Plan:
        """The plan for the next question; `servers` as the host's configuration has them."""
        return Plan(
            in_turn=tuple(server for server in servers if server not in self._test_at),
            silent=tuple(server for server in servers if server in self._test_at),
        )

    def is_silent(self, server: str) -> bool:
        """Did it not answer when last asked?"""
        return server in self._test_at

    def answered(self, server: str) -> None:
        """It has answered something, however late."""
        self._test_at.pop(server, None)

    def was_silent(self, server: str, now: float) -> None:
        """It has not answered in time; `tests_due` names it at once if that is news."""
        self._test_at.setdefault(server, now)

    def tests_due(self, servers: Sequence[str], now: float) -> list[str]:
        """Those of the servers to be tested now; each is named once until its next test."""
        due = [server for server in servers if self._test_at.get(server, now + 1) <= now]
        self._test_at.update(dict.fromkeys(due, now + TEST_INTERVAL_S))
        return due


def is_final(answer: bytes) -> bool:
    """Is it an answer about the name? If not, the server refuses or fails, and another one may know.

    One without record that is neither authoritative nor recursive has only not looked, as glibc has it.
    """
    rcode = answer[3] & 0x0F
    if rcode == _NOERROR:
        return bool(answer[2] & _AA_IN_BYTE_2 or answer[3] & _RA_IN_BYTE_3 or any(answer[_ANSWER_COUNT]))
    return rcode == _NXDOMAIN
