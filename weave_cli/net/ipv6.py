"""IPv6 subnets of networks, and addresses in them. Pure.

Neither needs an allocator. A subnet follows from the network's IPv4 subnet. An address contains the IPv4
address, or is random if Docker does not say which IPv4 address goes with it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, Cidr6, is_ipv6, parse_any_cidr

#: RFC 8200, section 5. The kernel turns IPv6 off on an interface with a lower MTU.
MIN_IPV6_MTU: Final = 1280
#: That leaves 48 bits: of ten thousand random addresses, two are the same once in five million times.
_LONGEST_PREFIX: Final = 80
#: The 16 bits before the IPv4 address, which tell a derived address from all others.
_DERIVED: Final = 0xEA7E


def parse_subnet6(text: str) -> Cidr6:
    """Raises UsageError for anything but a unicast subnet with room for random addresses."""
    cidr = parse_any_cidr(text) if is_ipv6(text) else None
    hint = "Give a subnet such as fd12:3456:789a::/64."
    if not isinstance(cidr, Cidr6) or not cidr.is_network:
        raise UsageError(f"invalid IPv6 subnet: {text}", hint=hint, code=Code.BAD_ADDRESS)
    if not 0x2000 <= cidr.address >> 112 < 0xFE00 or cidr.prefix_len < 8:
        problem = f"{cidr} has neither global nor unique local addresses"
        raise UsageError(problem, hint=hint, code=Code.BAD_ADDRESS)
    if cidr.prefix_len > _LONGEST_PREFIX:
        problem = f"the IPv6 subnet {cidr} is too small: its prefix may have {_LONGEST_PREFIX} bits at most"
        raise UsageError(problem, hint=hint, code=Code.BAD_ADDRESS)
    return cidr


def check_ipv6_mtu(mtu: int, subject: str, hint: str) -> None:
    """Raise UsageError if the MTU is too low for IPv6. subject: what has this MTU, for the message."""
    if mtu < MIN_IPV6_MTU:
        message = f"IPv6 needs an MTU of at least {MIN_IPV6_MTU}, but {subject} is {mtu}"
        raise UsageError(message, hint=hint, code=Code.BAD_SETTING)


def derive_subnet6(cidr: Cidr) -> Cidr6:
    """The unique local subnet (RFC 4193) that goes with the IPv4 subnet of this CIDR, on all hosts."""
    import hashlib

    digest = hashlib.sha256(f"weave ipv6 {cidr.subnet}".encode()).digest()
    return Cidr6(int.from_bytes(b"\xfd" + digest[:7], "big") << 64, 64)


def derive_address6(subnet: Cidr, ipv4: int) -> Cidr6:
    """The IPv6 address that goes with this IPv4 address."""
    return Cidr6(subnet.address | _DERIVED << 32 | ipv4, subnet.prefix_len)


def find_ipv4(address: int) -> int | None:
    """The IPv4 address that an IPv6 address was derived from; None for all others."""
    return address & 0xFFFFFFFF if address >> 32 & 0xFFFF == _DERIVED else None


def list_derived(cidrs6: Iterable[Cidr], cidrs: Iterable[Cidr]) -> list[Cidr]:
    """Those of the first that were derived from one of the second."""
    addresses = {cidr.address for cidr in cidrs}
    return [one for one in cidrs6 if find_ipv4(one.address) in addresses]


def choose_address6(part: Cidr, random_bits: Callable[[int], int]) -> int:
    """A random one that nobody derives."""
    while True:
        address = part.address | random_bits(part.BITS - part.prefix_len)
        if address != part.address and find_ipv4(address) is None:
            return address


@dataclass(frozen=True, slots=True, kw_only=True)
class Ipv6Subnets:
    """What `weave launch --ipv6` means. default: the default IPv4 subnet; chosen: by `--ipv6-subnet`."""

    is_on: bool = False
    default: Cidr | None = None
    chosen: Cidr6 | None = None

    def find(self, cidr: Cidr | None = None) -> Cidr6 | None:
        """The IPv6 subnet beside that of this CIDR, or beside the default one; None without IPv6."""
        cidr = cidr or self.default
        if not self.is_on or cidr is None:
            return None
        is_default = self.default is not None and cidr.network == self.default.network
        return self.chosen if is_default and self.chosen else derive_subnet6(cidr)
