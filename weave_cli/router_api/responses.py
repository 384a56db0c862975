"""Parses the responses of the router's HTTP API. No I/O.

All parsers raise RequestRefusedError for an error response, and RouterError for a malformed one.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.net.addresses import Cidr, parse_any_address, parse_any_cidr
from weave_cli.router_api.error_reasons import RequestRefusedError, parse_error_header

#: Body of a 200 response if the router cancelled the operation: the container died, or the router stops.
CANCELLED: Final = "cancelled"
_NO_ROUTE: Final = "404 page not found"
_UPDATE_HINT: Final = "The running router lacks this feature. After an upgrade, run: weave relaunch"


class NoAllocatorError(RouterError):
    """The router was launched without an address range."""

    code = Code.ALLOCATION_OFF

    def __init__(self) -> None:
        super().__init__(
            "IP address allocation is disabled", hint="The router was launched with --ipalloc-range=."
        )


class NoDnsError(RouterError):
    """The router was launched without weaveDNS."""

    code = Code.DNS_OFF

    def __init__(self) -> None:
        super().__init__("weaveDNS is disabled", hint="The router was launched with --no-dns.")


class Response(NamedTuple):
    status: int
    text: str
    instance: str = ""
    """Identifies the router process; empty if the header is missing."""
    error_header: str | None = None

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


class RouterInstance(NamedTuple):
    """A running router. A new `instance` means that it was restarted and has lost our DNS names."""

    instance: str
    domain: str | None
    """weaveDNS's domain with trailing dot; None if weaveDNS is disabled."""


class AllocatorState(StrEnum):
    """Whether the router can allocate addresses. The values are part of the API."""

    READY = "ready"
    EXHAUSTED = "exhausted"
    """Requests are waiting because no address is free."""
    UNAVAILABLE = "unavailable"
    """The router cannot allocate for a reason other than exhaustion, such as missing consensus."""
    DISABLED = "disabled"


class AllocatorStatus(NamedTuple):
    state: AllocatorState
    description: str
    """The state in words, for error messages, such as `awaiting consensus (quorum: 2, known: 1)`."""
    withheld: Mapping[str, str] = {}
    """Why a waiting request may not have any of the free addresses, by its subnet."""
    is_paused: bool = False
    """It is unavailable, and no request for an address can change that."""


class RejoinResult(StrEnum):
    """The result of `weave rejoin`."""

    NOTHING = "nothing"
    """Nothing keeps this host out of the mesh."""
    ACCEPTED = "accepted"
    """Other peers keep the addresses that they took over."""
    RENAMED = "renamed"
    """The router gets a new peer name at its next start."""


class NameRecord(NamedTuple):
    """An active DNS name; `origin` is the peer that registered it."""

    container: str
    origin: int
    address: int
    fqdn: str


def check(response: Response, *, refused: Code | None = None) -> None:
    """Raise RequestRefusedError for an error response. refused: the code of that exception."""
    if response.is_success:
        return
    fields = parse_error_header(response.error_header or "")
    message = response.text.strip() or f"the router responded with status {response.status}"
    hint = _UPDATE_HINT if message == _NO_ROUTE else fields.hint
    raise RequestRefusedError(message, fields.reason, owner=fields.owner, hint=hint, code=refused)


def read_is_reset(response: Response) -> bool:
    check(response)
    return response.status == 205  # Reset Content


def read_text(response: Response) -> str:
    check(response)
    return response.text


def read_json(response: Response) -> Any:
    text = read_text(response)
    try:
        return json.loads(text)
    except (ValueError, RecursionError) as error:
        raise RouterError(f"the router's response is not valid JSON: {text[:40]!r}") from error


def find_json(response: Response) -> Any:
    """Read JSON; None if the router runs without the component that has this route."""
    return None if response.status == 404 else read_json(response)


def read_takeover(response: Response) -> tuple[str, int | None]:
    """Return the body, and the number of addresses with which it starts; None without an allocator."""
    check(response, refused=Code.TAKEOVER_REFUSED)
    count = response.text.partition(" ")[0]
    return response.text.strip(), int(count) if count.isdecimal() else None


def read_rejoin_result(response: Response) -> RejoinResult:
    text = read_text(response).strip()
    try:
        return RejoinResult(text)
    except ValueError:
        raise RouterError(f"unexpected response from the router: {text[:40]!r}") from None


def check_allocator(response: Response) -> None:
    """Check the response to an allocator call. Raises NoAllocatorError if allocation is disabled."""
    if response.status == 404:
        raise NoAllocatorError
    check(response)
    if response.text == CANCELLED:
        raise RouterError(
            "the router cancelled the address request: it may be stopping",
            hint="Try again.",
            code=Code.ALLOCATION_ENDED,
        )


def read_cidr(response: Response) -> Cidr:
    check_allocator(response)
    return _parse_cidr(response.text.strip())


def find_cidr(response: Response) -> Cidr | None:
    return None if response.status == 404 else _parse_cidr(read_text(response).strip())


def read_cidrs(response: Response) -> tuple[Cidr, ...]:
    """Read the addresses in a response; empty if the router has no allocator."""
    return () if response.status == 404 else tuple(map(_parse_cidr, read_text(response).split()))


def read_owned(response: Response) -> dict[str, tuple[Cidr, ...]]:
    """Addresses by owner; empty without an allocator."""
    if response.status == 404:
        return {}
    rows = read_json(response)["owned"] or ()
    return {row["containerid"]: tuple(map(_parse_cidr, row["addrs"])) for row in rows}


def read_released(response: Response) -> bool:
    """Whether the owner had addresses."""
    if response.status in (400, 404):
        return False
    check(response)
    return True


def check_present(response: Response) -> None:
    """Raise an error for a failed response, except for 404, which means that there was nothing to do."""
    if response.status != 404:
        check(response)


def read_contact(response: Response) -> RouterInstance:
    domain = None if response.status == 404 else read_text(response).strip()
    return RouterInstance(instance=response.instance, domain=domain)


def read_names(response: Response) -> list[NameRecord]:
    return [
        NameRecord(
            container=row["ContainerID"],
            origin=row["Origin"],
            address=parse_any_address(row["Addr"]),
            fqdn=row["Hostname"],
        )
        for row in read_json(response) or ()
        if not row["Tombstone"]
    ]


def read_peer_name(response: Response) -> PeerName:
    text = read_text(response)
    try:
        return parse_peer_name(text.strip())
    except UsageError as error:
        raise RouterError(f"the router returned an invalid peer name: {text!r}") from error


def read_allocator_status(response: Response) -> AllocatorStatus:
    fields = read_json(response)
    try:
        state = AllocatorState(fields["state"])
        withheld = dict(fields.get("withheld", ()))
        return AllocatorStatus(state, fields["description"], withheld, is_paused=fields.get("paused") is True)
    except (KeyError, TypeError, ValueError) as error:
        raise RouterError(f"the router returned an invalid allocator status: {fields!r:.80}") from error


def _parse_cidr(text: str) -> Cidr:
    try:
        return parse_any_cidr(text)
    except UsageError as error:
        raise RouterError(f"the router returned an invalid address: {text!r}") from error
