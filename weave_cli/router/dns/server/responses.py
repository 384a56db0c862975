"""Builds the response to a DNS query (docs/protocol/names.md). No I/O.

dnspython would dominate the response time and add 90 ms to startup, so the few response forms of weaveDNS are
encoded here. The tests check them against dnspython.
"""

from __future__ import annotations

import random
import struct
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from ipaddress import ip_address
from itertools import repeat
from typing import Final, Protocol

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import is_address6, parse_address
from weave_cli.router.dns.registry.resolution import Client, Question, Resolution, ReverseName
from weave_cli.router.dns.server.queries import (
    AA,
    CD,
    CLASS_IN,
    DOMAIN_TYPES,
    HEADER_LENGTH,
    OPCODE,
    QR,
    RA,
    RD,
    TC,
    TYPE_A,
    TYPE_AAAA,
    TYPE_DS,
    TYPE_PTR,
    TYPE_SOA,
    ZONE_TYPES,
    Edns,
    MalformedQueryError,
    Query,
    append_opt,
    encode_name,
    encode_opt,
    encode_pointer,
    encode_soa,
    has_opt,
    parse_query,
    remove_cookie,
)

_NOERROR: Final = 0
_FORMERR: Final = 1
_SERVFAIL: Final = 2
_NXDOMAIN: Final = 3
_NOTIMP: Final = 4
_REFUSED: Final = 5
_BADVERS: Final = 16

#: The record types for addresses, and whether they are IPv6.
_IS_IPV6: Final = {TYPE_A: False, TYPE_AAAA: True}

_REVERSE: Final = (b"in-addr", b"arpa")
_REVERSE6: Final = (b"ip6", b"arpa")

_FLAGS: Final = struct.Struct("!H")
_COUNTS: Final = struct.Struct("!4H")
_ID_LENGTH: Final = 2
_RCODE: Final = 0x000F
_RECORD_HEAD: Final = struct.Struct("!HHIH")
_QUESTION_NAME: Final = encode_pointer()

#: A missing name is often a container that is about to start, so a long --dns-ttl does not apply to it.
_MAX_NEGATIVE_TTL: Final = 1

#: The maximum that TCP's two-byte length prefix can express.
_MAX_MESSAGE: Final = 65535
#: Caps the client's EDNS size, to limit amplification with a forged source. Larger responses need TCP.
_MAX_DATAGRAM: Final = 4096

#: For a name with several addresses, this many random orders are prepared, and each is used _ROUNDS times
#: before new ones are drawn. That spreads load and costs little more than one fixed response.
_ORDERS: Final = 16
_ROUNDS: Final = 8


class NameSource(Protocol):
    """The names to answer from, such as a NameResolver."""

    def resolve(self, question: Question, find_client: Callable[[], Client]) -> Resolution:
        """The addresses of a name, ignoring case. Calls `find_client` only if they depend on the client."""

    def reverse(self, address: int, find_client: Callable[[], Client]) -> ReverseName:
        """The name of an address. Calls `find_client` only if it depends on the client."""


class Unanswered(Enum):
    """What to do with a query that cannot be answered from our names."""

    ASK_UPSTREAM = "ask upstream"
    WAIT = "wait"
    """Not all names are known yet; try again."""
    IGNORE = "ignore"


@dataclass(frozen=True, slots=True, kw_only=True)
class PreparedResponses:
    """An endless sequence of responses to one query, each without the two leading ID bytes."""

    bodies: Iterator[bytes]
    size: int
    """Upper bound of the memory used, in bytes."""
    client: Client | None = None
    """The client for which the responses are valid; None for all clients."""


class DnsResponder:
    """Answers queries from `names` for one domain (absolute, with the trailing dot); `ttl` is in seconds."""

    def __init__(
        self,
        names: NameSource,
        *,
        domain: str,
        ttl: int,
        rng: random.Random,
        is_complete: Callable[[], bool],
    ) -> None:
        """Create a responder for one domain.

        `is_complete` returns whether all names are known, so that unknown ones get NXDOMAIN.
        """
        self.is_complete = is_complete
        self._names = names
        self._domain = tuple(label.encode().lower() for label in domain.split(".") if label)
        self._ttl = ttl
        self._negative_ttl = min(ttl, _MAX_NEGATIVE_TTL)
        self._rng = rng

    def prepare(
        self, packet: bytes, *, over_udp: bool, find_client: Callable[[], Client], is_denied: bool = False
    ) -> PreparedResponses | Unanswered:
        """Prepare responses to a query. They fit any query that differs only in its ID, until a name changes.

        `over_udp` means UDP, where the response is truncated to the client's size limit. `find_client` is
        called only if the response depends on the client. `is_denied` means that an upstream server has
        responded with NXDOMAIN, so an alias hides no public records.
        """
        if len(packet) < HEADER_LENGTH:
            return Unanswered.IGNORE
        flags = _FLAGS.unpack_from(packet, 2)[0]
        if flags & QR:
            return Unanswered.IGNORE
        try:
            query = parse_query(packet)
        except MalformedQueryError:
            return _bare(flags, _NOTIMP if flags & OPCODE else _FORMERR)
        if flags & OPCODE:
            return _bare(flags, _NOTIMP, query.edns)
        if query.has_extra_opt:
            return _bare(flags, _FORMERR, query.edns)
        if query.edns is not None and query.edns.version:
            return _fixed(_body(flags & (RD | CD) | RA, _BADVERS, query))
        if not query.question_count:
            return _bare(flags, _SERVFAIL, query.edns)
        return self._route(flags & (RD | CD), query, over_udp, find_client, is_denied=is_denied)

    def _route(
        self, flags: int, query: Query, over_udp: bool, find_client: Callable[[], Client], *, is_denied: bool
    ) -> PreparedResponses | Unanswered:
        """Choose the handler by name and record type."""
        name = tuple(label.lower() for label in query.labels)
        if query.record_type != TYPE_DS:
            if _is_below(name, self._domain):
                return self._local(flags, query, over_udp, find_client)
            if _is_below(name, _REVERSE):
                return self._reverse(flags, query, _read_reverse(query.labels), find_client)
            address = _read_reverse6(name) if _is_below(name, _REVERSE6) else None
            if address:
                return self._reverse(flags, query, address, find_client)
        if len(name) == 1 and query.question_count == 1:
            if query.record_type not in ZONE_TYPES:
                return self._short(flags, query, over_udp, find_client)
        elif query.question_count != 1:
            return Unanswered.ASK_UPSTREAM
        # An alias may be any name, but it exists only for the clients on its network.
        skips_aliases = len(name) != 1 and query.record_type in DOMAIN_TYPES and not is_denied
        resolution = self._resolve(
            query, find_client, is_in_domain=len(name) == 1, skips_aliases=skips_aliases
        )
        if resolution.addresses is not None:
            return self._answer(flags, query, over_udp, resolution, zone=_QUESTION_NAME)
        if resolution.is_pending or (resolution.is_reserved and not self.is_complete()):
            return Unanswered.WAIT
        if not resolution.is_reserved:
            return Unanswered.ASK_UPSTREAM
        # AA keeps Docker 20.10 from asking the fallback server.
        return _fixed(self._negative(flags | AA, _NXDOMAIN, query, _QUESTION_NAME), resolution.client)

    def _local(
        self, flags: int, query: Query, over_udp: bool, find_client: Callable[[], Client]
    ) -> PreparedResponses | Unanswered:
        """Answer for a name in our domain."""
        if query.question_count != 1:
            return _fixed(_body(flags | RA, _NXDOMAIN, query))
        relative = query.labels[: len(query.labels) - len(self._domain)]
        zone = encode_pointer(relative)
        if not relative and query.record_type == TYPE_SOA:
            return _fixed(_body(flags | AA | RA, _NOERROR, query, [encode_soa(zone, self._negative_ttl)]))
        resolution = self._resolve(query, find_client, is_in_domain=True)
        if resolution.addresses is not None:
            return self._answer(flags, query, over_udp, resolution, zone=zone)
        if resolution.is_pending or not self.is_complete():
            return Unanswered.WAIT
        rcode = _NXDOMAIN if relative and not resolution.has_descendants else _NOERROR
        return _fixed(self._negative(flags | AA, rcode, query, zone), resolution.client)

    def _short(
        self, flags: int, query: Query, over_udp: bool, find_client: Callable[[], Client]
    ) -> PreparedResponses | Unanswered:
        """Answer for a single label. Clients that are on no weave network may mean a machine on the LAN."""
        resolution = self._resolve(query, find_client, is_in_domain=True)
        if resolution.addresses is not None:
            return self._answer(flags, query, over_udp, resolution, zone=_QUESTION_NAME)
        client = resolution.client or find_client()
        if flags & RD and client.is_outside_weave:
            return Unanswered.ASK_UPSTREAM
        if resolution.is_pending or not self.is_complete():
            return Unanswered.WAIT
        # An unidentified client may be on a weave network after all, so no network must have the name.
        if flags & RD and not client.is_container and resolution.client is None:
            return Unanswered.ASK_UPSTREAM
        # Without AA, Docker 20.10 tries the next server.
        return _fixed(self._negative(flags, _NXDOMAIN, query, _QUESTION_NAME), client)

    def _negative(self, flags: int, rcode: int, query: Query, zone: bytes) -> bytes:
        """A response without answers, whose SOA record says how long it may be cached (RFC 2308).

        A name outside the domain stands for its own zone, except in queries that look for zones.
        """
        if zone == _QUESTION_NAME and query.record_type in ZONE_TYPES:
            return _body(flags | RA, rcode, query)
        return _body(flags | RA, rcode, query, soa=encode_soa(zone, self._negative_ttl))

    def _answer(
        self, flags: int, query: Query, over_udp: bool, resolution: Resolution, *, zone: bytes
    ) -> PreparedResponses:
        """Answer for a name that exists."""
        if not resolution.addresses:
            return _fixed(self._negative(flags | AA, _NOERROR, query, zone), resolution.client)
        size = 4 if query.record_type == TYPE_A else 16
        head = _QUESTION_NAME + _RECORD_HEAD.pack(query.record_type, CLASS_IN, self._ttl, size)
        records = [head + address.to_bytes(size, "big") for address in resolution.addresses]
        if len(records) == 1:
            return _fixed(_body(flags | AA | RA, _NOERROR, query, records), resolution.client)
        limit = min(query.udp_limit, _MAX_DATAGRAM) if over_udp else _MAX_MESSAGE
        space = limit - len(_body(0, _NOERROR, query)) - _ID_LENGTH
        fitting = min(len(records), space // len(records[0]))
        truncated = TC if fitting < len(records) else 0

        def make_body(chosen: Sequence[bytes]) -> bytes:
            return _body(flags | AA | RA | truncated, _NOERROR, query, chosen)

        return PreparedResponses(
            bodies=_shuffled(make_body, records, fitting, self._rng),
            size=len(records[0]) * len(records) + _ORDERS * len(make_body(records[:fitting])),
            client=resolution.client,
        )

    def _resolve(
        self,
        query: Query,
        find_client: Callable[[], Client],
        *,
        is_in_domain: bool,
        skips_aliases: bool = False,
    ) -> Resolution:
        """Look up the name in a query.

        A single label is taken to be in our domain, but matches no wildcard.
        """
        is_short = len(query.labels) <= 1
        labels = (*query.labels, *self._domain) if is_short else query.labels
        name = "".join(f"{_label_text(label)}." for label in labels)
        question = Question(name, _IS_IPV6.get(query.record_type), is_in_domain, is_short, skips_aliases)
        return self._names.resolve(question, find_client)

    def _reverse(
        self, flags: int, query: Query, address: int | None, find_client: Callable[[], Client]
    ) -> PreparedResponses | Unanswered:
        """Answer a reverse lookup. `address` is None if the name does not encode a valid one."""
        if query.question_count != 1:
            return _fixed(_body(flags | RA, _NXDOMAIN, query))
        if address is None:
            # A prefix such as 32.10.in-addr.arpa has names below it.
            octets = query.labels[: -len(_REVERSE)]
            is_prefix = len(octets) < 4 and all(map(bytes.isdigit, octets))
            if is_prefix and query.record_type not in ZONE_TYPES:
                return _fixed(self._negative(flags, _NOERROR, query, _QUESTION_NAME))
            return Unanswered.ASK_UPSTREAM  # a delegation may use any labels (RFC 2317)
        hostname, client, is_pending = self._names.reverse(address, find_client)
        if is_pending:
            return Unanswered.WAIT
        data = encode_name(hostname) if hostname is not None else None
        if data is None:
            is_private = not ip_address(address).is_global
            return Unanswered.WAIT if is_private and not self.is_complete() else Unanswered.ASK_UPSTREAM
        if query.record_type != TYPE_PTR:
            # NXDOMAIN would be cached for the container's PTR record too.
            return _fixed(self._negative(flags | AA, _NOERROR, query, _QUESTION_NAME), client)
        record = _QUESTION_NAME + _RECORD_HEAD.pack(TYPE_PTR, CLASS_IN, self._ttl, len(data)) + data
        return _fixed(_body(flags | AA | RA, _NOERROR, query, [record]), client)


def _read_reverse(labels: Sequence[bytes]) -> int | None:
    try:
        return parse_address(".".join(map(_label_text, reversed(labels[: -len(_REVERSE)]))))
    except UsageError:
        return None


def _read_reverse6(labels: Sequence[bytes]) -> int | None:
    """Return the IPv6 address in the name of a reverse query; None if the name is invalid.

    `labels` are in lower case, with one hexadecimal digit each (RFC 3596, section 2.5).
    """
    digits = labels[: -len(_REVERSE6)][::-1]
    if len(digits) != 32 or not all(len(digit) == 1 and digit in b"0123456789abcdef" for digit in digits):
        return None
    return address if is_address6(address := int(b"".join(digits), 16)) else None


def server_failure(packet: bytes) -> bytes:
    """The SERVFAIL response to a query that no upstream server answered."""
    flags = _FLAGS.unpack_from(packet, 2)[0] & (RD | CD)
    return packet[:2] + _body(flags | RA, _SERVFAIL, parse_query(packet))


def deny_name(packet: bytes) -> bytes:
    """The NXDOMAIN response to a query."""
    flags = _FLAGS.unpack_from(packet, 2)[0] & (RD | CD)
    return packet[:2] + _body(flags | AA | RA, _NXDOMAIN, parse_query(packet))


def is_server_failure(response: bytes) -> bool:
    return bool(_FLAGS.unpack_from(response, 2)[0] & _RCODE == _SERVFAIL)


def may_deny_alias(response: bytes, packet: bytes) -> bool:
    """Whether this is NXDOMAIN for a type of query that is forwarded even if the name is an alias."""
    is_denial = _FLAGS.unpack_from(response, 2)[0] & _RCODE == _NXDOMAIN
    return is_denial and parse_query(packet).record_type in DOMAIN_TYPES


def refuse_recursion(packet: bytes, reason: Unanswered) -> bytes:
    """The response to a client that may neither use upstream servers nor occupy a slot by waiting."""
    flags = _FLAGS.unpack_from(packet, 2)[0] & (RD | CD)
    rcode = _SERVFAIL if reason is Unanswered.WAIT else _REFUSED
    return packet[:2] + _body(flags, rcode, parse_query(packet))


def adapt_response(response: bytes, packet: bytes, *, over_udp: bool) -> bytes:
    """Give an upstream response the form of our own, because the client takes both to be from one server.

    It gets the query's ID, its exact question, an OPT record if the query has one, and no cookie.
    """
    query = parse_query(packet)
    flags = _FLAGS.unpack_from(response, 2)[0]
    if not _COUNTS.unpack_from(response, 4)[0]:  # clients ignore an error without the question, and time out
        return packet[:2] + _body(flags & ~_RCODE, flags & _RCODE, query)
    # Clients that randomize the letter case of a name expect to get it back.
    rest = response[HEADER_LENGTH + len(query.question) :]
    response = packet[:2] + response[2:HEADER_LENGTH] + query.question + rest
    if query.edns is None or has_opt(response):
        return remove_cookie(response)
    extended = append_opt(response, query.edns)
    if not over_udp or len(extended) <= query.udp_limit:
        return extended
    return response[:2] + _body(flags & ~QR & ~_RCODE | TC, flags & _RCODE, query)


def _body(flags: int, rcode: int, query: Query, records: Sequence[bytes] = (), soa: bytes = b"") -> bytes:
    """A response without its ID, with an OPT record if the query has one."""
    opt = b"" if query.edns is None else encode_opt(query.edns, rcode)
    counts = _COUNTS.pack(1 if query.question else 0, len(records), 1 if soa else 0, 1 if opt else 0)
    return b"".join((_FLAGS.pack(QR | flags | rcode & _RCODE), counts, query.question, *records, soa, opt))


def _bare(flags: int, rcode: int, edns: Edns | None = None) -> PreparedResponses:
    """A response without a question section, for a query that has no usable one."""
    opt = b"" if edns is None else encode_opt(edns, rcode)
    counts = _COUNTS.pack(0, 0, 0, 1 if opt else 0)
    return _fixed(_FLAGS.pack(QR | flags & (OPCODE | RD) | rcode) + counts + opt)


def _fixed(body: bytes, client: Client | None = None) -> PreparedResponses:
    return PreparedResponses(bodies=repeat(body), size=len(body), client=client)


def _shuffled(
    make_body: Callable[[Sequence[bytes]], bytes], records: list[bytes], fitting: int, rng: random.Random
) -> Iterator[bytes]:
    """Yield responses that each have a random sample of `fitting` records."""
    while True:
        bodies = []
        for _ in range(_ORDERS):
            bodies.append(make_body(rng.sample(records, fitting)))
            yield bodies[-1]
        for _ in range(_ROUNDS - 1):
            yield from bodies


def _is_below(name: tuple[bytes, ...], parent: tuple[bytes, ...]) -> bool:
    """Whether a lower-case name is the parent or below it."""
    return name[max(len(name) - len(parent), 0) :] == parent


def _label_text(label: bytes) -> str:
    """A label in presentation format, with dots escaped so that they do not end the label."""
    text = label.decode("utf-8", "surrogateescape")
    return text.replace("\\", "\\\\").replace(".", "\\.")
