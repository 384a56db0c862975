"""IP addresses, CIDRs and half-open ranges as plain values. Knows no network, no ring, no command.

An IPv4 address is an unsigned 32-bit integer: the ring of the allocator is arithmetic on such integers
(docs/protocol/addresses.md). Text appears only at the edges.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import ClassVar, Final, NewType

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import join_host_port as join_host_port
from weave_cli.base.host_port import split_host_port as split_host_port

Address = NewType("Address", int)

# No leading zeros: some programs read 010 as eight, so nobody knows what is meant.
_BYTE = r"(0|[1-9]\d{0,2})"
_DOTTED_QUAD = re.compile(rf"{_BYTE}\.{_BYTE}\.{_BYTE}\.{_BYTE}", re.ASCII)

# Whether a word of a command line is meant as an address; whether it is one shows later.
_LIKE_AN_ADDRESS = re.compile(r"\d{1,3}(\.\d{1,3}){3}", re.ASCII)
_LIKE_ANY_ADDRESS = re.compile(rf"{_LIKE_AN_ADDRESS.pattern}|[0-9A-Fa-f]*:[0-9A-Fa-f:.]*", re.ASCII)
_ADDRESS_SPEC = re.compile(r"(ip:|net:)?\d{1,3}(\.\d{1,3}){3}/\d{1,2}|net:default", re.ASCII)

# What Docker takes for a container's name or id; other words can only be meant as addresses.
_CONTAINER = re.compile(r"/?[a-zA-Z0-9][a-zA-Z0-9_.-]*", re.ASCII)


def parse_address(text: str) -> Address:
    """A dotted quad as an integer; raises UsageError naming the text otherwise."""
    match = _DOTTED_QUAD.fullmatch(text)
    data = [int(group) for group in match.groups()] if match else []
    if not data or max(data) > 255:
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS)
    return Address(int.from_bytes(bytes(data), "big"))


def format_address(address: int) -> str:
    """The text of an address of either family."""
    if is_address6(address):
        return format_address6(address)
    return f"{address >> 24 & 255}.{address >> 16 & 255}.{address >> 8 & 255}.{address & 255}"


@dataclass(frozen=True, slots=True, order=True)
class Range:
    """Addresses from start up to, not including, end (end may be 2**32)."""

    start: int
    end: int

    @property
    def size(self) -> int:
        return self.end - self.start

    def __contains__(self, address: int) -> bool:
        return self.start <= address < self.end

    def overlaps(self, other: Range) -> bool:
        return self.start < other.end and other.start < self.end

    def __str__(self) -> str:
        return f"{format_address(self.start)}-{format_address(self.end - 1)}"


@dataclass(frozen=True, slots=True, order=True)
class Cidr:
    """An address with a prefix length: a network when its host bits are zero, else an address in one."""

    BITS: ClassVar[int] = 32

    address: int
    prefix_len: int

    @property
    def network(self) -> Range:
        """All addresses of the network this CIDR lies in."""
        size = 1 << (self.BITS - self.prefix_len)
        start = self.address & ~(size - 1)
        return Range(start, start + size)

    @property
    def usable(self) -> Range:
        """The network's addresses without its first and last one (docs/protocol/addresses.md)."""
        whole = self.network
        return Range(whole.start + 1, whole.end - 1)

    @property
    def subnet(self) -> Cidr:
        """The same without host bits."""
        return type(self)(self.network.start, self.prefix_len)

    @property
    def is_network(self) -> bool:
        return self.address == self.network.start

    def __str__(self) -> str:
        return f"{format_address(self.address)}/{self.prefix_len}"


class Cidr6(Cidr):
    """The same in IPv6."""

    __slots__ = ()
    BITS: ClassVar[int] = 128

    def __str__(self) -> str:
        return f"{format_address6(self.address)}/{self.prefix_len}"


def is_ipv6(ip: str) -> bool:
    """Of an IP address or a CIDR, without a port."""
    return ":" in ip


def is_address6(address: int) -> bool:
    """Where numbers stand for addresses of both families. No host has one of the lowest 2**32 in IPv6."""
    return address > 1 << 32


def parse_any_address(text: str) -> Address:
    """An address of either family, for `is_address6`; raises UsageError naming the text otherwise."""
    if not is_ipv6(text):
        return parse_address(text)
    if "%" in text or not is_address6(address := parse_address6(text)):
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS)
    return Address(address)


def parse_address6(text: str) -> int:
    """An IPv6 address as an integer, without its `%device`; raises UsageError naming the text otherwise."""
    from ipaddress import IPv6Address  # most commands do without it

    try:
        return int(IPv6Address(text))
    except ValueError:
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS) from None


def format_address6(address: int) -> str:
    from ipaddress import IPv6Address

    return str(IPv6Address(address))


def normalize_ip(text: str) -> str:
    """An address of either family as the kernel writes it. Raises UsageError."""
    if not is_ipv6(text):
        return format_address(parse_address(text))
    address, device = parse_address6(text), text.partition("%")[2]
    if address >> 32 == 0xFFFF:  # RFC 4291, 2.5.5.2
        return format_address(address & 0xFFFFFFFF)
    if address >> 118 != 0xFE80 >> 6:
        return format_address6(address)
    if not device:
        raise UsageError(
            f"{text} is a link-local address, and needs the interface of this host that leads there",
            hint=f"Give it like {text}%eth0; 'ip -6 address' lists the interfaces.",
            code=Code.BAD_ADDRESS,
        )
    return f"{format_address6(address)}%{device}"


def parse_any_cidr(text: str) -> Cidr:
    """A CIDR of either family; raises UsageError naming the text otherwise."""
    if not is_ipv6(text):
        return parse_cidr(text)
    if (found := re.fullmatch(r"([0-9A-Fa-f:.]+)/([0-9]{1,3})", text)) and int(found[2]) <= Cidr6.BITS:
        with suppress(UsageError):
            return Cidr6(parse_address6(found[1]), int(found[2]))
    raise UsageError(f"invalid CIDR address: {text}", code=Code.BAD_ADDRESS)


def parse_cidr(text: str) -> Cidr:
    """`a.b.c.d/n` as a value; raises UsageError naming the text otherwise."""
    address_text, slash, prefix_text = text.partition("/")
    if not slash or not re.fullmatch(r"\d{1,2}", prefix_text, re.ASCII) or int(prefix_text) > 32:
        raise UsageError(f"invalid CIDR address: {text}", code=Code.BAD_ADDRESS)
    try:
        return Cidr(parse_address(address_text), int(prefix_text))
    except UsageError:
        raise UsageError(f"invalid CIDR address: {text}", code=Code.BAD_ADDRESS) from None


def parse_subnet(text: str) -> Cidr:
    """A CIDR with zero host bits and at least four addresses (docs/protocol/addresses.md)."""
    cidr = parse_cidr(text)
    if not cidr.is_network:
        raise UsageError(
            f"invalid subnet - bits after network prefix are not all zero: {text}", code=Code.BAD_ADDRESS
        )
    if cidr.prefix_len > 30:
        raise UsageError(f"invalid subnet - smaller than minimum size 4: {text}", code=Code.BAD_ADDRESS)
    return cidr


def parse_trusted_subnets(text: str) -> tuple[Cidr, ...]:
    """Networks separated by commas, none for an empty text; host bits are cut off, as the Go routers do.

    Raises UsageError naming the part that is no CIDR.
    """
    try:
        found = [parse_any_cidr(part.strip()) for part in text.split(",")] if text.strip() else []
    except UsageError as error:
        raise UsageError(
            error.message, hint="Subnets look like 10.0.0.0/8,2001:db8::/48.", code=Code.BAD_ADDRESS
        ) from None
    return tuple(one.subnet for one in found)


@dataclass(frozen=True, slots=True)
class Fixed:
    """This address: `a.b.c.d/n` or `ip:a.b.c.d/n`."""

    cidr: Cidr


@dataclass(frozen=True, slots=True)
class FromSubnet:
    """Any free address of a subnet: `net:a.b.c.d/n`; None is `net:default`."""

    subnet: Cidr | None


AddressSpec = Fixed | FromSubnet

#: Ranges whose addresses no interface on the network can have, and what they are.
_SPECIAL: Final = (
    (Range(0, 1 << 24), "an address that means no host"),
    (Range(127 << 24, 128 << 24), "a loopback address"),
    (Range(224 << 24, 240 << 24), "a multicast address"),
)


def check_assignable(specs: Iterable[AddressSpec]) -> None:
    """Raise UsageError for a fixed address that neither a container nor a host can have.

    Not for commands that remove addresses: earlier versions accepted these.
    """
    for spec in specs:
        if isinstance(spec, Fixed) and (kind := _find_special(spec.cidr)) is not None:
            raise UsageError(
                f"{spec.cidr} is {kind}, which no container or host can have",
                hint="Choose another address.",
                code=Code.BAD_ADDRESS,
            )


def _find_special(cidr: Cidr) -> str | None:
    """What the address is, if nobody can have it."""
    for part, kind in _SPECIAL:
        if cidr.address in part:
            return kind
    # Subnets with one address or two (RFC 3021) have no such addresses.
    if cidr.prefix_len <= 30 and cidr.address not in cidr.usable:
        return f"the {'network' if cidr.is_network else 'broadcast'} address of {cidr.subnet}"
    return None


def split_address_specs(words: Sequence[str]) -> tuple[tuple[AddressSpec, ...], tuple[str, ...]]:
    """Split a command line into the address specs that it begins with, and the other arguments.

    Without any, the first part is `net:default`. Blanks and line breaks around them do not count. Raises
    UsageError for an invalid address.
    """
    trimmed = [word.strip() for word in words]
    count = _count_leading(_ADDRESS_SPEC, trimmed)
    specs = tuple(map(_parse_address_spec, trimmed[:count]))
    return specs or (FromSubnet(None),), tuple(words[count:])


def is_address_spec(word: str) -> bool:
    """Whether it looks like one; its numbers may be wrong."""
    return bool(_ADDRESS_SPEC.fullmatch(word))


def explain_invalid_address(word: str) -> str | None:
    """What is wrong with an argument that was probably meant as an address spec; None for others."""
    kind, colon, rest = word.rpartition(":")
    if kind in ("", "ip", "net") and _LIKE_AN_ADDRESS.fullmatch(rest):
        return f"It has no prefix length: {kind}{colon}{rest}/24 has one."
    if not _CONTAINER.fullmatch(word):
        return "There are 10.2.1.1/24, net:10.2.1.0/24 and net:default."
    return None


def split_addresses(words: Sequence[str]) -> tuple[tuple[Address, ...], tuple[str, ...]]:
    """The plain addresses that a command line begins with, and the other words."""
    count = _count_leading(_LIKE_ANY_ADDRESS, words)
    return tuple(parse_any_address(word) for word in words[:count]), tuple(words[count:])


def _count_leading(pattern: re.Pattern[str], words: Sequence[str]) -> int:
    return next((index for index, word in enumerate(words) if not pattern.fullmatch(word)), len(words))


def _parse_address_spec(word: str) -> AddressSpec:
    if word == "net:default":
        return FromSubnet(None)
    if word.startswith("net:"):
        return FromSubnet(parse_subnet(word.removeprefix("net:")))
    return Fixed(parse_cidr(word.removeprefix("ip:")))


def is_in_subnets(address: str, subnets: Iterable[Cidr]) -> bool:
    """Whether one of the networks has this IP address."""
    ipv6 = is_ipv6(address)
    number = parse_address6(address) if ipv6 else parse_address(address)
    return any(number in subnet.network for subnet in subnets if isinstance(subnet, Cidr6) == ipv6)


def is_loopback(address: str) -> bool:
    """Whether an address to listen on is reachable from this host only."""
    return re.fullmatch(r"localhost|127(\.[0-9]+){1,3}|[0:]*:0*1", address) is not None
