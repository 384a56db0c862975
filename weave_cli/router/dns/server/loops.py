"""Keeps queries from circling between weaveDNS and a name server that it has replaced in Docker. No I/O.

Such a server may forward to weaveDNS, if only because it is a container with Docker's default name servers.
Its queries need not come from the address at which it is asked, as with a published port. So it is sent a
probe, and the sender from which the probe returns is that server.
"""

from __future__ import annotations

import logging
import math
import random
import threading
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

log = logging.getLogger(__name__)

#: Minimum time between two rounds of probes for one sender.
RECHECK_S: Final = 5.0
#: A sender counts as a server for this long after a probe, because its address may pass to another container.
VALID_S: Final = 20.0
_MAX_SENDERS: Final = 4096

_HEADER: Final = bytes.fromhex("0000 0100 0001 0000 0000 0000")
#: Not a reserved domain such as `invalid`, which resolvers answer without forwarding.
_DOMAIN: Final = b"\x10weave-loop-check\0"
_TYPE_AND_CLASS: Final = bytes.fromhex("0001 0001")


class _Check(NamedTuple):
    at: float = -math.inf
    is_conclusive: bool = False


class LoopGuard:
    """Chooses the upstream servers for each sender. Thread-safe; times are monotonic seconds."""

    def __init__(
        self,
        list_replaced: Callable[[], Sequence[str]],
        list_host_servers: Callable[[], Sequence[str]],
        rng: random.Random,
    ) -> None:
        self._list_replaced = list_replaced
        self._list_host_servers = list_host_servers
        self._rng = rng
        self._lock = threading.Lock()
        self._checks: dict[str, _Check] = {}
        #: The servers for which `_checks` are valid.
        self._checked: Sequence[str] = ()
        #: The text that marks the probes for each server.
        self._tokens: dict[str, bytes] = {}
        #: The sender from which each server's probe last returned, and when.
        self._returns: dict[str, tuple[str, float]] = {}

    def choose_servers(self, sender: str, now: float) -> Sequence[str]:
        """The replaced servers. Only such a server itself gets the host's, which may not filter."""
        replaced = self._list_replaced()
        if not replaced:
            return self._list_host_servers()
        with self._lock:
            looping = {server: source for server, (source, at) in self._returns.items() if now < at + VALID_S}
        if sender not in (*replaced, *looping.values()):
            return replaced
        excluded = {sender, *looping}
        others = [server for server in replaced if server not in excluded]
        return others or [server for server in self._list_host_servers() if server not in excluded]

    def take_probes(self, sender: str, now: float) -> dict[str, bytes]:
        """The queries, by server, to send before one of this sender is forwarded. Usually there are none."""
        replaced = self._list_replaced()
        with self._lock:
            if replaced != self._checked:
                self._checked = replaced
                self._checks.clear()
            check = self._checks.get(sender, _Check())
            if not replaced or check.is_conclusive or now < check.at + RECHECK_S:
                return {}
            if len(self._checks) >= _MAX_SENDERS:
                self._checks.clear()
            self._checks[sender] = _Check(now, is_conclusive=True)
            return {server: self._make_probe(server) for server in replaced}

    def recognize_probe(self, query: bytes, sender: str, now: float) -> bool:
        """Return whether the query is one of our probes, and record its sender if so."""
        folded = query.lower()
        with self._lock:
            server = next((server for server, token in self._tokens.items() if token in folded), None)
            if server is None:
                return False
            if server not in self._returns:
                log.info("name server %s forwards to weaveDNS: its queries go to other servers", server)
            self._returns[server] = (sender, now)
            self._checks[sender] = _Check(now)
        return True

    def suspect(self, sender: str) -> None:
        """Record a slow or failed query: its sender may be a server that has begun to forward to us."""
        with self._lock:
            if check := self._checks.get(sender):
                self._checks[sender] = _Check(check.at)

    def _make_probe(self, server: str) -> bytes:
        # The second half differs each time, so that no cache has the answer.
        label = self._tokens.setdefault(server, self._make_token()) + self._make_token()
        return _HEADER + bytes([len(label)]) + label + _DOMAIN + _TYPE_AND_CLASS

    def _make_token(self) -> bytes:
        return self._rng.randbytes(8).hex().encode()
