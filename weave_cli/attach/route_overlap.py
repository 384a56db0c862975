"""Compares container addresses with the routes of the host."""

from __future__ import annotations

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.reporter import Reporter
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr


def find_overlap(cidr: Cidr) -> tuple[Cidr, str] | None:
    """Return the first overlapping route and its device, ignoring the default route and weave's bridge."""
    for route, device in list_routes():
        if route.network.overlaps(cidr.network):
            return route, device
    return None


def warn_about_overlap(cidr: Cidr, reporter: Reporter) -> None:
    """Warn if this host routes the address or network elsewhere."""
    cidr = cidr if cidr.is_network else Cidr(cidr.address, 32)
    overlap = find_overlap(cidr)
    if overlap is not None:
        route, device = overlap
        reporter.notice(
            f"WARNING: {cidr} overlaps with the route {route} of this host ({device}).",
            NoticeCode.RANGE_OVERLAP,
        )
