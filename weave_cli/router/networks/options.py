"""Validates the driver options of a new network before its definition spreads to all hosts. No I/O."""

from __future__ import annotations

from collections.abc import Mapping

from weave_cli.base.constants import GLOBAL_DRIVER, IP_RANGE_OPTION, IPV6_OPTION, SHARED_KEY_OPTION
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.ip_ranges import format_ip_ranges, parse_ip_ranges
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.net.network_config import parse_config
from weave_cli.net.network_definition import MAX_OPTION_LENGTH, MAX_OPTIONS


def prepare_options(given: Mapping[str, str], subnet: Cidr | None) -> dict[str, str]:
    """Return the options in the form in which they are stored. Raises UsageError.

    subnet: the IPv4 subnet that the user chose.
    """
    options = dict(given)
    if IP_RANGE_OPTION in options:
        subnet6 = parse_subnet6(options[IPV6_OPTION]) if options.get(IPV6_OPTION) else None
        subnets = [cidr for cidr in (subnet, subnet6) if cidr]
        options[IP_RANGE_OPTION] = format_ip_ranges(parse_ip_ranges(options[IP_RANGE_OPTION], subnets))
    _check_limits(options)
    # Each plugin adds the network's key, and then parses the options like this.
    parse_config(GLOBAL_DRIVER, network_id="new", options={**options, SHARED_KEY_OPTION: KEY_PREFIX})
    return options


def _check_limits(options: Mapping[str, str]) -> None:
    if len(options) > MAX_OPTIONS:
        raise UsageError(
            f"too many options: {len(options)}, but a network can have at most {MAX_OPTIONS};"
            " IPv6, --ip-range and --isolate-containers each count as one"
        )
    for key, value in options.items():
        for subject, text in (("name", key), ("value", value)):
            described = f"the {subject} of option {key[:MAX_OPTION_LENGTH]!r}"
            if len(text) > MAX_OPTION_LENGTH:
                raise UsageError(
                    f"{described} has {len(text)} characters, but the limit is {MAX_OPTION_LENGTH}"
                )
            if not text.isprintable():
                raise UsageError(f"{described} has a character that is not printable")
