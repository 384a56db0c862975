"""Whose packets in clear are taken if there is a password. Anybody can send them with a peer's name."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from weave_cli.host.system.own_addresses import is_own_address
from weave_cli.net.addresses import Cidr, is_in_subnets

#: How long a decision counts: the host's own addresses may change.
_MEMORY_S: Final = 10.0
_MAX_REMEMBERED: Final = 1024


class ClearPackets:
    """Accepts those from trusted subnets, but none from this host: every user of it can send them."""

    def __init__(
        self, trusted_subnets: tuple[Cidr, ...], is_own: Callable[[str], bool] = is_own_address
    ) -> None:
        self._trusted_subnets = trusted_subnets
        self._is_own = is_own
        self._accepted: dict[str, bool] = {}
        self._expires_at = 0.0

    def accepts(self, ip: str, now: float) -> bool:
        if now >= self._expires_at or len(self._accepted) >= _MAX_REMEMBERED:
            self._accepted.clear()
            self._expires_at = now + _MEMORY_S
        accepted = self._accepted.get(ip)
        if accepted is None:
            accepted = is_in_subnets(ip, self._trusted_subnets) and not self._is_own(ip)
            self._accepted[ip] = accepted
        return accepted
