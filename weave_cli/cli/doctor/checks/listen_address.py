"""Checks that this host has the address of `--host`."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.cli.doctor.findings import Finding, failure
from weave_cli.router_api.report.mesh import describe_missing_address
from weave_cli.router_api.report.reports import Report


def check_listen_address(report: Report) -> Iterator[Finding]:
    for message in describe_missing_address(report["Router"]):
        yield failure(
            "daemons.host-address",
            message,
            why="it connects to other hosts as soon as the address appears, and not before",
            fix="# start the VPN or interface that has it. If the address has changed:"
            " weave relaunch --host ADDRESS",
        )
