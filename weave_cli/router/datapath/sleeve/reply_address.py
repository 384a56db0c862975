"""Chooses the local address from which the accepting end of a sleeve path sends. No I/O.

A NAT or a stateful firewall passes only replies from the address that the neighbour sends to, but on a host
with several addresses, the kernel would choose by route. On other paths, only the kernel's choice gets
through, and the neighbour follows our heartbeats to it. So both are tried in turn while nothing is answered.
"""

from __future__ import annotations

from typing import Final

#: Unanswered heartbeats or echo requests until the other address is tried. They take 3 s.
_MAX_UNANSWERED: Final = 6


class ReplyAddress:
    """`ip` is the address to send from; empty to let the kernel choose."""

    def __init__(self) -> None:
        self.ip = ""
        #: The address to which the neighbour sends.
        self._addressed = ""
        self._unanswered = 0

    def on_heartbeat(self, local_ip: str) -> None:
        """Follow the neighbour. Its heartbeats to an unchanged address do not interrupt the attempts."""
        if local_ip != self._addressed or not self._unanswered:
            self.ip = self._addressed = local_ip
            self._unanswered = 0

    def on_request(self) -> None:
        """Count a packet that is about to be sent, and that the neighbour should answer."""
        if self._unanswered and self._unanswered % _MAX_UNANSWERED == 0:
            self.ip = "" if self.ip else self._addressed
        self._unanswered += 1

    def on_answer(self) -> None:
        self._unanswered = 0
