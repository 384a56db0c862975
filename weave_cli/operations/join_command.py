"""The command with which other hosts join this one."""

from __future__ import annotations

from typing import Final

from weave_cli.contracts.reports import Report
from weave_cli.host.own_addresses import find_source, list_outer_addresses
from weave_cli.names import DEFAULT_RANGE, MESH_PORT

#: Reserved for documentation (RFC 5737), so only the default route leads there. Nothing is sent.
_ELSEWHERE: Final = "203.0.113.1"


def make_join_command(report: Report, host: str | None) -> str | None:
    """With port, range and password, which hosts share; None without an address. host: that of --host."""
    address = host if host and host != "0.0.0.0" else _choose_address()
    if address is None:
        return None
    router, options = report["Router"], []
    if router["Port"] != MESH_PORT:
        options.append(f"--port={router['Port']}")
    allocated = report["IPAM"]["Range"] if "IPAM" in report else ""
    if allocated != DEFAULT_RANGE:
        options.append(f"--ipalloc-range={allocated}")
    if router["Encryption"]:
        options.append("--password-file=FILE")
    return " ".join(["weave launch", *options, address])


def _choose_address() -> str | None:
    addresses, preferred = list_outer_addresses(), find_source(_ELSEWHERE)
    return preferred if preferred in addresses else next(iter(addresses), None)
