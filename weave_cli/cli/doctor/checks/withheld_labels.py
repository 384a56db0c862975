"""Finds a Traefik whose settings use a label that discovery withholds. Status and doctor both report it."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import decide
from weave_cli.cli.doctor.findings import Finding, warning
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import Facts, mounts_from
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.router_api.discovery import COMPOSE_LABELS, HOST_LABEL, DiscoveryStatus

#: A label's name in a constraint, or in the template of the default rule.
_REFERENCE: Final = re.compile(r'(?:\bLabel(?:Regex)?\(\s*\\?[`"]|\.Labels\s+\\?[`"]|\.Labels\.)([\w./-]+)')


def check_withheld_labels(client: Docker, networks: Sequence[DiscoveryStatus]) -> Iterator[Finding]:
    rows = list_container_rows(client) if networks else []
    for status in networks:
        readers = [row for row in rows if mounts_from(row, status["directory"])]
        for details in inspect_rows(client, readers).details:
            yield from find_withheld_labels(details, status)


def find_withheld_labels(details: Facts, status: DiscoveryStatus) -> Iterator[Finding]:
    """Check a container that mounts the network's socket."""
    settings = " ".join([*(details.get("Args") or ()), *(details["Config"].get("Env") or ())])
    prefixes = status["labelPrefixes"]
    starts = tuple(prefix.lower() for prefix in prefixes)
    names = sorted(
        name
        for name in set(_REFERENCE.findall(settings)) - {*COMPOSE_LABELS, HOST_LABEL}
        if not name.lower().startswith(starts) and (status["olderHosts"] or name in status["withheldLabels"])
    )
    if names:
        options = [f"--label-prefix={prefix}" for prefix in (*prefixes, *names)]
        older = ", ".join(status["olderHosts"])
        yield warning(
            "discovery.withheld",
            f"container {escape_line(details['Name'][1:])} uses labels that discovery withholds:"
            f" {', '.join(names)}" + (f" (weave on {older} shares only chosen labels)" if older else ""),
            why="a rule that excludes containers by such a label lets them through",
            fix=decide(
                "Every container that mounts the socket can then read the labels that start with these names",
                shlex.join(["weave", "discovery", "enable", *options, status["network"]]),
            ),
        )
