"""The text for a router that waits for the address of `--host`."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.router_api.report.reports import Router


def describe_missing_address(router: Router) -> Iterator[str]:
    """Yield the problem, if there is one."""
    if address := router.get("MissingAddress"):
        yield f"the router is waiting for {address}, the address of --host, which this host does not have"
