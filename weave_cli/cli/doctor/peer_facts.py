"""What other routers report about themselves. Invalid values are ignored."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.settings import Settings
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.sync import RouterClient

_DEVICE: Final = re.compile(r"[\w.@:-]{1,15}", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class PeerFacts:
    """What another host reports about itself.

    `skew_s` is its clock minus ours, or None if it does not report its clock.
    """

    name: str
    nickname: str
    skew_s: float | None
    overlaps: tuple[tuple[Cidr, str], ...] = ()
    """The host's routes that overlap with the allocation range, with their devices."""
    addresses: tuple[str, ...] = ()
    """The addresses of the host itself, as it reports them. Empty before 0.6.0."""
    responds: bool = False
    """Whether the host responds to inquiries."""


def read_peers(settings: Settings) -> Iterator[PeerFacts]:
    """Query all peers. This takes a few seconds if there are Go routers, which never respond."""
    try:
        responses = RouterClient(settings.http_address).inquire("facts")
    except RouterError:
        return
    for response in responses:
        content: dict[str, Any] = response["content"] or {}
        yield PeerFacts(
            name=response["name"],
            nickname=escape_line(response["nickname"] or response["name"]),
            skew_s=_find_skew(content),
            overlaps=tuple(_parse_overlaps(content.get("overlappingRoutes"))),
            addresses=_parse_addresses(content.get("addresses")),
            responds=response["content"] is not None,
        )


def _find_skew(content: dict[str, Any]) -> float | None:
    skew_s = content.get("skewS")
    return float(skew_s) if isinstance(skew_s, int | float) and math.isfinite(skew_s) else None


def _parse_addresses(addresses: Any) -> tuple[str, ...]:
    return tuple(map(str, addresses)) if isinstance(addresses, list) else ()


def _parse_overlaps(routes: Any) -> Iterator[tuple[Cidr, str]]:
    for entry in routes if isinstance(routes, list) else ():
        match entry:
            case {"route": str(route), "device": str(device)} if _DEVICE.fullmatch(device):
                with suppress(UsageError):
                    yield parse_cidr(route), device
