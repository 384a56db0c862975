"""Describes ephemeral hosts for status and doctor."""

from __future__ import annotations

from weave_cli.base.durations import describe_duration
from weave_cli.router_api.report.reports import Ipam, Lease


def find_lease(ipam: Ipam | None, name: str) -> Lease | None:
    """The lease of the peer with this name; None unless it is ephemeral."""
    return next((lease for lease in (ipam.get("Leases", ()) if ipam else ()) if lease["Name"] == name), None)


def describe_removal(lease: Lease) -> str:
    """When an unreachable ephemeral host is removed."""
    if not lease["HasMajority"]:
        return "it is ephemeral, but is not removed until a majority of hosts is reachable"
    return f"it is ephemeral, and is removed in {describe_duration(max(1, lease['RemainingSeconds']))}"
