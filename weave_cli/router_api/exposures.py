"""The calls and responses of `weave expose --network` and `weave expose --dns`. No I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_any_cidr
from weave_cli.router_api import responses
from weave_cli.router_api.endpoints import Call, make_path

if TYPE_CHECKING:
    from weave_cli.router_api.report.exposures import ExposureStatus

#: The inquiry whose response lists a host's exposed networks under the same key.
EXPOSED: Final = "exposed"


def parse_sources(texts: Iterable[str]) -> tuple[Cidr, ...]:
    """Parse the values of `--allow-from`. Raises UsageError."""
    return tuple(dict.fromkeys(_parse_source(part.strip()) for text in texts for part in text.split(",")))


def _parse_source(text: str) -> Cidr:
    message = f"invalid subnet for --allow-from: {text!r:.80}"
    try:
        cidr = parse_any_cidr(text)
    except UsageError:
        hint = "Use a CIDR such as 192.168.1.0/24, or 192.168.1.7/32 for one machine."
        raise UsageError(message, hint=hint, code=Code.BAD_ADDRESS) from None
    if not cidr.is_network:
        hint = f"Use {cidr.subnet} for the subnet, or {text.partition('/')[0]}/{cidr.BITS} for one machine."
        raise UsageError(message, hint=hint, code=Code.BAD_ADDRESS)
    return cidr


def list_exposures() -> Call[list[ExposureStatus]]:
    """This host's exposures, on all networks."""
    return Call(method="GET", path="/exposure", read=responses.read_json)


def expose_network(
    name: str, *, allow_from: Iterable[Cidr], wants_dns: bool, fqdn: str | None
) -> Call[list[ExposureStatus]]:
    """Give the host an address on a network, or change its settings. Returns all exposures."""
    form = (
        *(("allow-from", str(cidr)) for cidr in allow_from),
        ("dns", str(wants_dns).lower()),
        *([("fqdn", fqdn)] if fqdn else []),
    )
    return Call(method="PUT", path=make_path("exposure", name), form=form, read=responses.read_json)


def hide_network(name: str) -> Call[list[ExposureStatus]]:
    """Remove the host's address on a network, if it has one. Returns all exposures."""
    return Call(method="DELETE", path=make_path("exposure", name), read=responses.read_json)


def set_automatic_dns(*, wants_dns: bool) -> Call[list[ExposureStatus]]:
    """Choose whether the host resolves names on the automatic network. Returns all exposures."""
    return Call(
        method="PUT", path="/exposure", form=(("dns", str(wants_dns).lower()),), read=responses.read_json
    )
