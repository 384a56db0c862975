"""The ranges of `weave network create --ip-range`, from which automatic addresses come. No I/O.

They are stored as a driver option, because earlier releases drop unknown fields of a network's definition,
but keep and relay its options. So all hosts agree on the definition, whichever way it has reached them.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress

from weave_cli.base.constants import IP_RANGE_OPTION
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, is_ipv6, parse_subnet
from weave_cli.net.ipv6 import parse_subnet6


def parse_ip_ranges(text: str, subnets: Sequence[Cidr]) -> list[Cidr]:
    """Parse a comma-separated list with at most one range for each subnet. Raises UsageError."""
    ranges: dict[Cidr, Cidr] = {}
    for item in text.split(","):
        try:
            ip_range = _parse_range(item)
        except UsageError as error:
            raise UsageError(f"invalid IP range: {error.message}", code=error.code) from None
        subnet = _find_subnet(ip_range, subnets)
        if ranges.setdefault(subnet, ip_range) != ip_range:
            raise UsageError(
                f"subnet {subnet} has two IP ranges: {ranges[subnet]} and {ip_range}",
                hint="Specify one --ip-range for each address family.",
                code=Code.BAD_ADDRESS,
            )
    return [ranges[subnet] for subnet in subnets if subnet in ranges]


def format_ip_ranges(ranges: Sequence[Cidr]) -> str:
    return ",".join(map(str, ranges))


def find_ip_range(options: Mapping[str, str], subnet: str) -> Cidr | None:
    """The range in one of a network's subnets; None if it has none.

    An invalid value is ignored, because earlier releases accept any.
    """
    for item in options[IP_RANGE_OPTION].split(",") if IP_RANGE_OPTION in options else ():
        with suppress(UsageError):
            return parse_ip_ranges(item, [_parse_range(subnet)])[0]
    return None


def _parse_range(text: str) -> Cidr:
    return parse_subnet6(text) if is_ipv6(text) else parse_subnet(text)


def _find_subnet(ip_range: Cidr, subnets: Sequence[Cidr]) -> Cidr:
    subnet = next((subnet for subnet in subnets if subnet.BITS == ip_range.BITS), None)
    if subnet is None:
        raise UsageError(
            f"IP range {ip_range} needs a subnet",
            hint="Add a --subnet that contains it.",
            code=Code.BAD_ADDRESS,
        )
    if ip_range.prefix_len < subnet.prefix_len or ip_range.address not in subnet.network:
        raise UsageError(
            f"IP range {ip_range} is not within subnet {subnet}",
            hint="Choose a part of the subnet.",
            code=Code.BAD_ADDRESS,
        )
    return subnet
