"""Describes this host's own addresses (`weave expose`), and how it can resolve names there. No I/O."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, failure, ok
from weave_cli.net.addresses import Cidr, parse_any_cidr, select_family
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.reports import Report

DNSMASQ_FILE: Final = "/etc/dnsmasq.d/weave.conf"


#: By default, dnsmasq takes port 53 on all addresses, including those of weaveDNS.
DNSMASQ_BINDING: Final = ("bind-interfaces", "listen-address=127.0.0.1")


def name_network(exposure: ExposureStatus) -> str:
    return exposure["Network"] or "weave"


def describe_exposure(exposure: ExposureStatus) -> str:
    """Summarize an exposure in one line."""
    parts = [f"{' '.join(exposure['Addresses']) or 'no address'} on {name_network(exposure)}"]
    if exposure["DNSServer"]:
        parts.append("with DNS")
    if by_address := exposure.get("AllowFromByAddress"):
        parts += (f"{cidr} open to {' '.join(sources)}" for cidr, sources in by_address.items() if sources)
    elif exposure["AllowFrom"]:
        parts.append(f"open to {' '.join(exposure['AllowFrom'])}")
    if exposure["Error"]:
        parts.append(f"failed: {exposure['Error']}")
    return ", ".join(parts)


def check_reported_exposures(report: Report) -> Iterator[Finding]:
    for exposure in report.get("Exposures", ()):
        finding = assess_exposure(exposure)
        yield finding.affecting(report["Router"]["Name"]) if exposure["Error"] else finding


def assess_exposure(exposure: ExposureStatus) -> Finding:
    message = f"this host has {describe_exposure(exposure)}"
    if not exposure["Error"]:
        return ok("expose.address", message)
    return failure(
        "expose.address",
        message,
        why="this host cannot reach the network's containers by name",
        fix=advise("remove the cause; the router retries every 20 s"),
    )


def list_no_longer_admitted(before: ExposureStatus, after: ExposureStatus) -> list[str]:
    """The subnets that one of the addresses has ceased to admit, in whole or in part."""
    lost = (
        str(source)
        for cidr in before["Addresses"] or after["Addresses"]  # it may have been waiting for an address
        for source in _list_admitted(before, cidr)
        if not any(kept.covers(source) for kept in _list_admitted(after, cidr))
    )
    return list(dict.fromkeys(lost))


def _list_admitted(exposure: ExposureStatus, cidr: str) -> list[Cidr]:
    sources = exposure.get("AllowFromByAddress", {}).get(cidr, exposure["AllowFrom"])
    return select_family(map(parse_any_cidr, sources), like=parse_any_cidr(cidr))


def zone_of(exposure: ExposureStatus) -> str:
    return ".".join(filter(None, (exposure["Network"], exposure["Domain"])))


def list_dnsmasq_lines(exposure: ExposureStatus) -> list[str]:
    """Return the settings that make dnsmasq ask weaveDNS for this network, and accept private addresses."""
    zone = zone_of(exposure)
    return [f"server=/{zone}/{exposure['DNSServer']}", f"rebind-domain-ok=/{zone}/"]
