"""Records the routers that were refused for their address, which may be hosts that have moved. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from weave_cli.router_api.report.mesh import UnknownRouter

#: Refused routers retry at least every 90 s, but Go routers wait up to nine minutes.
_LIFETIME_S: Final = 600.0
#: Limited because any client can connect.
_MAX_ROUTERS: Final = 50


class _Attempts(NamedTuple):
    first_at: float
    last_at: float


class UnknownRouters:
    """The addresses that were refused most recently."""

    def __init__(self, admits: Callable[[str], bool]) -> None:
        self._admits = admits
        self._attempts: dict[str, _Attempts] = {}

    def add(self, ip: str, now: float) -> None:
        earlier = self._attempts.pop(ip, None)
        first_at = earlier.first_at if earlier and now - earlier.last_at < _LIFETIME_S else now
        self._attempts[ip] = _Attempts(first_at, now)
        if len(self._attempts) > _MAX_ROUTERS:
            del self._attempts[next(iter(self._attempts))]

    def report(self, now: float) -> list[UnknownRouter]:
        """List the addresses that are still refused, the one with the latest attempt first."""
        return [
            {"Address": ip, "Seconds": int(now - attempts.first_at)}
            for ip, attempts in reversed(self._attempts.items())
            if now - attempts.last_at < _LIFETIME_S and not self._admits(ip)
        ]
