"""What other routers report about themselves. Invalid values are ignored."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError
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
    """The host's routes that overlap with the address range, with their devices."""
    addresses: tuple[str, ...] = ()
    """The addresses of the host itself, as it reports them."""
    responds: bool = False
    """Whether the host responds to inquiries."""
    is_limited: bool = False
    """Whether the host has `--only-networks`."""


def read_peers(settings: Settings) -> Iterator[PeerFacts]:
    """Query all peers. This takes a few seconds if there are Go routers, which never respond."""
    try:
        responses = RouterClient(settings.http_address).inquire("facts")
    except RouterError:
        return
    for response in responses:
        content = Json(response["content"] or {})
        yield PeerFacts(
            name=response["name"],
            nickname=escape_line(response["nickname"] or response["name"]),
            skew_s=content.get("skewS").read_or(_parse_skew, None),
            overlaps=content.get("overlappingRoutes").read_or(_parse_overlaps, ()),
            addresses=content.get("addresses").read_or(_parse_addresses, ()),
            responds=response["content"] is not None,
            is_limited=content.get("limited").read_or(Json.boolean, False),
        )


def _parse_skew(skew: Json) -> float | None:
    skew_s = float(skew.number())
    return skew_s if math.isfinite(skew_s) else None


def _parse_addresses(addresses: Json) -> tuple[str, ...]:
    return tuple(str(address.raw) for address in addresses.elements())


def _parse_overlaps(routes: Json) -> tuple[tuple[Cidr, str], ...]:
    overlaps = []
    for row in routes.elements():
        with suppress(JsonError, UsageError):
            overlaps.append((parse_cidr(row["route"].text()), row["device"].text(pattern=_DEVICE)))
    return tuple(overlaps)
