"""Parses the router's command line. daemon/router_options.py declares the options."""

from __future__ import annotations

import argparse
import socket
from collections.abc import Sequence
from dataclasses import replace
from typing import Any, NoReturn

from weave_cli.base.constants import DEFAULT_RANGE
from weave_cli.base.errors import UsageError
from weave_cli.daemon.options import parse_arguments
from weave_cli.daemon.router_options import RouterOptions, parse_endpoint
from weave_cli.net.addresses import parse_subnet
from weave_cli.net.ipam_init import choose_ipam_init
from weave_cli.router.wire.intro import MAX_PROTOCOL_VERSION, MIN_PROTOCOL_VERSION


class _Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(message, hint="See `weave help launch` for the options.")


def parse_options(arguments: Sequence[str]) -> RouterOptions:
    """Return the options. Raises UsageError for invalid arguments."""
    parser = _Parser(prog="weaver", allow_abbrev=False, description="The Weave router.")
    parser.add_argument("peers", nargs="*", metavar="PEER", help="host[:port] of peers to connect to")
    values = parse_arguments(parser, "router", RouterOptions, arguments)
    values.setdefault("nickname", socket.gethostname())
    # Version 1 sends its handshake unencrypted to any client.
    lowest = MAX_PROTOCOL_VERSION if values.get("password_file") else MIN_PROTOCOL_VERSION
    values.setdefault("lowest_protocol_version", lowest)
    _resolve_allocation(values)
    dns_address = values.pop("dns_listen", "0.0.0.0:53")
    options = RouterOptions(**values)
    if not 0 < options.port < 65535:
        raise UsageError(f"invalid port: {options.port}", hint="Use a port from 1 to 65534.")
    if not MIN_PROTOCOL_VERSION <= options.lowest_protocol_version <= MAX_PROTOCOL_VERSION:
        raise UsageError(
            f"invalid --min-protocol-version: {options.lowest_protocol_version}",
            hint=f"Use a number from {MIN_PROTOCOL_VERSION} to {MAX_PROTOCOL_VERSION}.",
        )
    return replace(options, dns_listen=parse_endpoint(dns_address)) if options.wants_dns else options


def _resolve_allocation(values: dict[str, Any]) -> None:
    """Validate the --ipalloc options, and fill in their defaults."""
    subnet = values.get("default_subnet")
    init = values.get("first_ring")
    count = values.get("init_peer_count")
    values["is_range_given"] = "address_range" in values or subnet is not None
    address_range = values.setdefault("address_range", parse_subnet(DEFAULT_RANGE))
    if count is not None and count < 0:
        raise UsageError(f"invalid --init-peer-count: {count}")
    if address_range is None:
        if subnet is not None:
            raise UsageError("--ipalloc-default-subnet needs an --ipalloc-range")
        if values.get("lease_s"):
            raise UsageError("--ephemeral needs an --ipalloc-range")
        if init or count:
            raise UsageError("--ipalloc-init needs an --ipalloc-range")
    elif subnet is None:
        values["default_subnet"] = address_range
    elif not subnet.network.overlaps(address_range.network):
        raise UsageError(
            f"IP address allocation default subnet {subnet} does not overlap --ipalloc-range {address_range}"
        )
    values["first_ring"] = choose_ipam_init(init or None, count)
