"""IP addresses, CIDRs, half-open ranges and peer addresses: parsing and formatting. No I/O.

Addresses are unsigned integers, because the allocator's ring does arithmetic on them
(docs/protocol/addresses.md). Text is used only for input and output.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import ClassVar, Final, NewType

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError

Address = NewType("Address", int)

# Leading zeros are ambiguous: some programs read 010 as octal.
_BYTE = r"(0|[1-9]\d{0,2})"
_DOTTED_QUAD = re.compile(rf"{_BYTE}\.{_BYTE}\.{_BYTE}\.{_BYTE}", re.ASCII)

# The other patterns are compiled on first use, because every command imports this module.
# These match arguments that look like addresses. Validation comes later.
_IPV4_SHAPE = r"[0-9]{1,3}(\.[0-9]{1,3}){3}"
_IP_SHAPE = rf"{_IPV4_SHAPE}|[0-9A-Fa-f]*:[0-9A-Fa-f:.]*"
_ADDRESS_SPEC = rf"(ip:|net:)?{_IPV4_SHAPE}/[0-9]{{1,2}}|net:default"

# A valid container name or ID. Any other argument must be meant as an address.
_CONTAINER = r"/?[a-zA-Z0-9][a-zA-Z0-9_.-]*"

_TARGET: Final = r"(?P<host>[A-Za-z0-9_][A-Za-z0-9_.-]*)(?::(?P<port>[A-Za-z0-9-]+))?"
_IPV6_TARGET: Final = (
    r"(?P<bracket>\[)?(?P<host>[0-9A-Fa-f.]*:[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*(?:%[\w.-]{1,15})?)"
    r"(?(bracket)\](?::(?P<port>[A-Za-z0-9-]+))?)"
)


def parse_address(text: str) -> Address:
    """Parse an IPv4 address in dotted-quad form. Raises UsageError."""
    match = _DOTTED_QUAD.fullmatch(text)
    data = [int(group) for group in match.groups()] if match else []
    if not data or max(data) > 255:
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS)
    return Address(int.from_bytes(bytes(data), "big"))


def format_address(address: int) -> str:
    """Format an IPv4 or IPv6 address."""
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
    """An address with a prefix length. It denotes a network if its host bits are zero."""

    BITS: ClassVar[int] = 32

    address: int
    prefix_len: int

    @property
    def network(self) -> Range:
        size = 1 << (self.BITS - self.prefix_len)
        start = self.address & ~(size - 1)
        return Range(start, start + size)

    @property
    def usable(self) -> Range:
        """The network's addresses except the first and last (docs/protocol/addresses.md)."""
        network = self.network
        return Range(network.start + 1, network.end - 1)

    @property
    def subnet(self) -> Cidr:
        """This CIDR with its host bits cleared."""
        return type(self)(self.network.start, self.prefix_len)

    @property
    def is_network(self) -> bool:
        return self.address == self.network.start

    def covers(self, other: Cidr) -> bool:
        """Whether the other's whole subnet is in this one."""
        return (
            self.BITS == other.BITS and self.prefix_len <= other.prefix_len and other.address in self.network
        )

    def __str__(self) -> str:
        return f"{format_address(self.address)}/{self.prefix_len}"


class Cidr6(Cidr):
    """An IPv6 address with a prefix length."""

    __slots__ = ()
    BITS: ClassVar[int] = 128

    def __str__(self) -> str:
        return f"{format_address6(self.address)}/{self.prefix_len}"


def is_ipv6(ip: str) -> bool:
    """Whether an IP address or CIDR is IPv6. It must not have a port."""
    return ":" in ip


def is_address6(address: int) -> bool:
    """Whether an integer address is IPv6. No IPv6 host has one of the lowest 2**32 addresses."""
    return address > 1 << 32


def parse_any_address(text: str) -> Address:
    """Parse an IPv4 or IPv6 address; `is_address6` tells them apart. Raises UsageError."""
    if not is_ipv6(text):
        return parse_address(text)
    if "%" in text or not is_address6(address := parse_address6(text)):
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS)
    return Address(address)


def parse_address6(text: str) -> int:
    """Parse an IPv6 address, ignoring any `%device`. Raises UsageError."""
    from ipaddress import IPv6Address  # imported late because most commands do not need it

    try:
        return int(IPv6Address(text))
    except ValueError:
        raise UsageError(f"invalid IP Address: {text}", code=Code.BAD_ADDRESS) from None


def format_address6(address: int) -> str:
    from ipaddress import IPv6Address

    return str(IPv6Address(address))


def normalize_ip(text: str) -> str:
    """Return an IPv4 or IPv6 address in the kernel's canonical form. Raises UsageError."""
    if not is_ipv6(text):
        return format_address(parse_address(text))
    address = parse_address6(text)
    device = text.partition("%")[2]
    if address >> 32 == 0xFFFF:  # RFC 4291, 2.5.5.2
        return format_address(address & 0xFFFFFFFF)
    if address >> 118 != 0xFE80 >> 6:
        return format_address6(address)
    if not device:
        raise UsageError(
            f"{text} is a link-local address and needs an interface name",
            hint=f"Specify it as {text}%eth0; 'ip -6 address' lists the interfaces.",
            code=Code.BAD_ADDRESS,
        )
    return f"{format_address6(address)}%{device}"


def parse_any_cidr(text: str) -> Cidr:
    """Parse an IPv4 or IPv6 CIDR. Raises UsageError."""
    if not is_ipv6(text):
        return parse_cidr(text)
    if (match := re.fullmatch(r"([0-9A-Fa-f:.]+)/([0-9]{1,3})", text)) and int(match[2]) <= Cidr6.BITS:
        with suppress(UsageError):
            return Cidr6(parse_address6(match[1]), int(match[2]))
    raise UsageError(f"invalid CIDR address: {text}", code=Code.BAD_ADDRESS)


def parse_cidr(text: str) -> Cidr:
    """Parse `a.b.c.d/n`. Raises UsageError."""
    address_text, slash, prefix_text = text.partition("/")
    if slash and re.fullmatch(r"\d{1,2}", prefix_text, re.ASCII) and int(prefix_text) <= 32:
        with suppress(UsageError):
            return Cidr(parse_address(address_text), int(prefix_text))
    raise UsageError(f"invalid CIDR address: {text}", code=Code.BAD_ADDRESS)


def parse_subnet(text: str) -> Cidr:
    """Parse a CIDR with zero host bits and at least four addresses (docs/protocol/addresses.md)."""
    cidr = parse_cidr(text)
    if not cidr.is_network:
        raise UsageError(
            f"invalid subnet - bits after network prefix are not all zero: {text}", code=Code.BAD_ADDRESS
        )
    if cidr.prefix_len > 30:
        raise UsageError(f"invalid subnet - smaller than minimum size 4: {text}", code=Code.BAD_ADDRESS)
    return cidr


def parse_trusted_subnets(text: str) -> tuple[Cidr, ...]:
    """Parse comma-separated subnets, if any. Host bits are cleared, as in Weave Net. Raises UsageError."""
    try:
        cidrs = [parse_any_cidr(part.strip()) for part in text.split(",")] if text.strip() else []
    except UsageError as error:
        raise UsageError(
            error.message, hint="Subnets look like 10.0.0.0/8,2001:db8::/48.", code=Code.BAD_ADDRESS
        ) from None
    return tuple(cidr.subnet for cidr in cidrs)


@dataclass(frozen=True, slots=True)
class Fixed:
    """A specific address: `a.b.c.d/n` or `ip:a.b.c.d/n`."""

    cidr: Cidr


@dataclass(frozen=True, slots=True)
class FromSubnet:
    """Any free address of a subnet: `net:a.b.c.d/n`; None is `net:default`."""

    subnet: Cidr | None


AddressSpec = Fixed | FromSubnet

#: Ranges that cannot be assigned to an interface, with descriptions.
_SPECIAL: Final = (
    (Range(0, 1 << 24), "a reserved address"),
    (Range(127 << 24, 128 << 24), "a loopback address"),
    (Range(224 << 24, 240 << 24), "a multicast address"),
)


def list_unused(cidrs: Iterable[Cidr], in_use: Iterable[Cidr]) -> list[Cidr]:
    """Return those of `cidrs` whose address is not in use, with any prefix length.

    The kernel tells 10.2.1.1/16 from 10.2.1.1/24, but allocations and names belong to the address alone.
    """
    addresses = {cidr.address for cidr in in_use}
    return [cidr for cidr in cidrs if cidr.address not in addresses]


def check_assignable(specs: Iterable[AddressSpec]) -> None:
    """Raise UsageError for a fixed address that cannot be assigned to a container or host.

    Commands that remove addresses skip this check: a container or the host may still have one.
    """
    for spec in specs:
        if isinstance(spec, Fixed) and (kind := _find_special(spec.cidr)) is not None:
            raise UsageError(
                f"{spec.cidr} is {kind}, which no container or host can have",
                hint="Choose another address.",
                code=Code.BAD_ADDRESS,
            )


def _find_special(cidr: Cidr) -> str | None:
    """Describe the address if it cannot be assigned."""
    for special, kind in _SPECIAL:
        if cidr.address in special:
            return kind
    # Linux allows the network address. /31 and /32 subnets have no broadcast address (RFC 3021).
    if cidr.prefix_len <= 30 and cidr.address == cidr.network.end - 1:
        return f"the broadcast address of {cidr.subnet}"
    return None


def split_address_specs(arguments: Sequence[str]) -> tuple[tuple[AddressSpec, ...], tuple[str, ...]]:
    """Split arguments into the leading address specs, by default `net:default`, and the rest.

    Whitespace around a spec is ignored. Raises UsageError for an invalid address.
    """
    trimmed = [argument.strip() for argument in arguments]
    count = _count_leading(_ADDRESS_SPEC, trimmed)
    specs = tuple(map(_parse_address_spec, trimmed[:count]))
    return specs or (FromSubnet(None),), tuple(arguments[count:])


def is_address_spec(argument: str) -> bool:
    """Whether the argument has the form of an address spec. Its numbers may be out of range."""
    return bool(re.fullmatch(_ADDRESS_SPEC, argument))


def explain_invalid_address(argument: str) -> str | None:
    """Return a hint for an argument that looks like a malformed address spec; None for others."""
    kind, colon, rest = argument.rpartition(":")
    if kind in ("", "ip", "net") and re.fullmatch(_IPV4_SHAPE, rest):
        return f"Add a prefix length, as in {kind}{colon}{rest}/24."
    if not re.fullmatch(_CONTAINER, argument):
        return "Valid forms are 10.2.1.1/24, net:10.2.1.0/24 and net:default."
    return None


def split_addresses(arguments: Sequence[str]) -> tuple[tuple[Address, ...], tuple[str, ...]]:
    """Split arguments into the leading IP addresses and the rest."""
    count = _count_leading(_IP_SHAPE, arguments)
    return tuple(parse_any_address(argument) for argument in arguments[:count]), tuple(arguments[count:])


def _count_leading(pattern: str, arguments: Sequence[str]) -> int:
    others = (index for index, argument in enumerate(arguments) if not re.fullmatch(pattern, argument))
    return next(others, len(arguments))


def _parse_address_spec(argument: str) -> AddressSpec:
    if argument == "net:default":
        return FromSubnet(None)
    if argument.startswith("net:"):
        return FromSubnet(parse_subnet(argument.removeprefix("net:")))
    return Fixed(parse_cidr(argument.removeprefix("ip:")))


def select_family(cidrs: Iterable[Cidr], *, like: Cidr) -> list[Cidr]:
    return [cidr for cidr in cidrs if cidr.BITS == like.BITS]


def is_in_subnets(address: str, subnets: Iterable[Cidr]) -> bool:
    ipv6 = is_ipv6(address)
    number = parse_address6(address) if ipv6 else parse_address(address)
    return any(number in subnet.network for subnet in subnets if isinstance(subnet, Cidr6) == ipv6)


def is_loopback(address: str) -> bool:
    """Whether a listen address is reachable only from this host."""
    return re.fullmatch(r"localhost|127(\.[0-9]+){1,3}|[0:]*:0*1", address) is not None


def split_target(text: str) -> tuple[str, str | None]:
    """Split a peer address, `host[:port]`. The port may be a service name. Raises UsageError."""
    if match := re.fullmatch(_IPV6_TARGET, text, re.ASCII):
        return normalize_ip(match["host"]), match["port"]
    match = re.fullmatch(_TARGET, text, re.ASCII)
    if not match:
        hint = "Specify an address or a hostname, such as 192.168.1.2, host2:7000 or [2001:db8::2]:7000."
        if re.search("[,; ]", text):
            hint = "Give each peer as an argument of its own: separate them with spaces, without quotes."
        raise UsageError(f'invalid peer name "{text}", should be host[:port]', hint=hint)
    return match["host"], match["port"]
