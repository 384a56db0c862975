"""The command with which other hosts join this one."""

from __future__ import annotations

from weave_cli.base.names import DEFAULT_RANGE, MESH_PORT
from weave_cli.host.system.own_addresses import find_default_source, list_outer_addresses
from weave_cli.router_api.report.reports import Report


def make_join_command(report: Report, host: str | None) -> str | None:
    """With port, range and password, which hosts share; None without an address. host: that of --host."""
    address = host if host and host not in ("0.0.0.0", "::") else _choose_address()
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
    addresses = list_outer_addresses()
    preferred = (find_default_source(ipv6=ipv6) for ipv6 in (False, True))
    return next((one for one in (*preferred, *addresses) if one in addresses), None)
