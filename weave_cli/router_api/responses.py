"""How the answers of the router's HTTP API are read. No I/O.

All readers raise RouterError: with the router's own text when it refused the call, or saying what is wrong
with its answer.
"""

from __future__ import annotations

import json
import re
from typing import Any, Final, NamedTuple

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.names import IPV6_OPTION, PeerName, parse_peer_name
from weave_cli.net.addresses import Cidr, parse_any_address, parse_any_cidr

#: Body of a 200 answer when the router gave an operation up: the container died, or the router stops.
_CANCELLED: Final = "cancelled"

_IPAM_STATUS = re.compile(r"Service: ipam\s+Status: ([^\n]+)")


class NoAllocator(RouterError):
    """The router was launched without addresses to give out."""

    code = Code.ALLOCATION_OFF

    def __init__(self) -> None:
        super().__init__(
            "IP address allocation is disabled", hint="The router was launched with --ipalloc-range=."
        )


class NoDns(RouterError):
    """The router was launched without weaveDNS."""

    code = Code.DNS_OFF

    def __init__(self) -> None:
        super().__init__("weaveDNS is disabled", hint="The router was launched with --no-dns.")


class Answer(NamedTuple):
    """instance: which process of the router answered; empty if it does not say."""

    status: int
    text: str
    instance: str = ""

    @property
    def is_success(self) -> bool:
        return 200 <= self.status < 300


class Contact(NamedTuple):
    """A router that answers: another `instance` means that it was restarted and has forgotten our names."""

    instance: str
    domain: str | None
    """weaveDNS's domain with final dot; None when weaveDNS is switched off."""


class NameRecord(NamedTuple):
    """A living name: `origin` is the peer that registered it."""

    container: str
    origin: int
    address: int
    fqdn: str
    local_subnet: str = ""
    """Of the address, if its network exists on this host only: no other host knows the name then."""


class MeshWideNetwork(NamedTuple):
    """A network of all hosts; `hosts`: where containers are on it, by nickname."""

    name: str
    subnet: str
    options: tuple[tuple[str, str], ...]
    is_internal: bool
    hosts: tuple[str, ...]

    @property
    def subnet6(self) -> str:
        """Empty without IPv6."""
        return dict(self.options).get(IPV6_OPTION, "")

    def as_data(self) -> dict[str, object]:
        """As programs read it."""
        return {
            "name": self.name,
            "subnet": self.subnet,
            "options": dict(self.options),
            "internal": self.is_internal,
            "hosts": list(self.hosts),
        }


def check(answer: Answer, *, refused: Code | None = None) -> None:
    """refused: the code of the error when the router refused the call."""
    if not answer.is_success:
        reason = answer.text.strip() or f"the router refused with status {answer.status}"
        raise RouterError(reason, code=refused)


def read_text(answer: Answer) -> str:
    check(answer)
    return answer.text


def read_json(answer: Answer) -> Any:
    text = read_text(answer)
    try:
        return json.loads(text)
    except ValueError as error:
        raise RouterError(f"the router answered with no JSON but {text[:40]!r}") from error


def read_takeover(answer: Answer) -> str:
    check(answer, refused=Code.TAKEOVER_REFUSED)
    return answer.text.strip()


def check_allocator(answer: Answer) -> None:
    """For calls that the allocator answers, perhaps late; raises NoAllocator if there is none."""
    if answer.status == 404:
        raise NoAllocator
    check(answer)
    if answer.text == _CANCELLED:
        raise RouterError(
            "the router gave up before there was an address: it may be stopping",
            hint="Try again.",
            code=Code.ALLOCATION_ENDED,
        )


def read_cidr(answer: Answer) -> Cidr:
    """Raises NoAllocator if there is none."""
    check_allocator(answer)
    return _parse_cidr(answer.text.strip())


def find_cidr(answer: Answer) -> Cidr | None:
    return None if answer.status == 404 else _parse_cidr(read_text(answer).strip())


def read_cidrs(answer: Answer) -> tuple[Cidr, ...]:
    """None without an allocator."""
    return () if answer.status == 404 else tuple(map(_parse_cidr, read_text(answer).split()))


def read_owned(answer: Answer) -> dict[str, tuple[Cidr, ...]]:
    """Addresses by owner; none without an allocator."""
    if answer.status == 404:
        return {}
    rows = read_json(answer)["owned"] or ()
    return {row["containerid"]: tuple(map(_parse_cidr, row["addrs"])) for row in rows}


def read_released(answer: Answer) -> bool:
    """Did the owner have addresses?"""
    if answer.status in (400, 404):
        return False
    check(answer)
    return True


def check_present(answer: Answer) -> None:
    """404 is no error: there was nothing to do."""
    if answer.status != 404:
        check(answer)


def read_contact(answer: Answer) -> Contact:
    domain = None if answer.status == 404 else read_text(answer).strip()
    return Contact(instance=answer.instance, domain=domain)


def read_names(answer: Answer) -> list[NameRecord]:
    return [
        NameRecord(
            container=row["ContainerID"],
            origin=row["Origin"],
            address=parse_any_address(row["Addr"]),
            fqdn=row["Hostname"],
            local_subnet=row.get("LocalSubnet", ""),
        )
        for row in read_json(answer) or ()
        if not row["Tombstone"]
    ]


def read_networks(answer: Answer) -> list[MeshWideNetwork]:
    return [
        MeshWideNetwork(
            name=row["name"],
            subnet=row["subnet"],
            options=tuple(row["options"].items()),
            is_internal=row["internal"],
            hosts=tuple(row["hosts"]),
        )
        for row in read_json(answer)
        if not row["removed"]
    ]


def read_inquiry(answer: Answer) -> list[dict[str, Any]]:
    """A router that does not know the call answers nothing: an empty list."""
    rows: list[dict[str, Any]] = [] if answer.status == 404 else read_json(answer)
    return rows


def read_peer_name(answer: Answer) -> PeerName:
    text = read_text(answer)
    try:
        return parse_peer_name(text.strip())
    except UsageError as error:
        raise RouterError(f"the router gave no peer name but {text!r}") from error


def read_allocator_status(answer: Answer) -> str | None:
    """As in `awaiting consensus (...)`; None without an allocator."""
    found = _IPAM_STATUS.search(answer.text)
    return found[1] if found else None


def _parse_cidr(text: str) -> Cidr:
    try:
        return parse_any_cidr(text)
    except UsageError as error:
        raise RouterError(f"the router answered with no address but {text!r}") from error
