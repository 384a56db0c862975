"""Finds a Traefik whose settings use a label that discovery withholds. Status and doctor both report it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence, Set

from weave_cli.base.escaping import escape_line, join_words
from weave_cli.base.fixes import advise, decide
from weave_cli.diagnosis.findings import Finding, warning
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import mounts_from
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.registrar.traefik_settings import list_used_labels
from weave_cli.router_api.discovery import (
    COMPOSE_LABELS,
    HOST_LABEL,
    DiscoveryStatus,
    RefusedPrefixes,
    has_prefix,
)


def check_withheld_labels(client: Docker, networks: Sequence[DiscoveryStatus]) -> Iterator[Finding]:
    rows = list_container_rows(client) if networks else []
    for status in networks:
        readers = [row for row in rows if mounts_from(row, status["directory"])]
        # The router knows the readers only while the plugin or the proxy runs.
        others = map(list_used_labels, inspect_rows(client, readers).details)
        yield from find_withheld_labels(set(status["usedLabels"]).union(*others), status)


def describe_refusal(refusal: RefusedPrefixes) -> Finding:
    host = refusal["host"]
    labels = " ".join(f"{prefix}*" for prefix in refusal["prefixes"])
    return warning(
        "discovery.refused",
        f"{host} does not share the labels {labels}",
        why="a host with --only-networks decides that itself, so its containers are listed without them",
        fix=decide(
            "Every host of the mesh can then read these labels, which may hold secrets",
            join_words(["weave", "discovery", "share", "--", *refusal["prefixes"]]),
            when=f"On {host}, if this host needs them",
        ),
    )


def find_withheld_labels(used: Set[str], status: DiscoveryStatus) -> Iterator[Finding]:
    prefixes = status["labelPrefixes"]
    refused = {name for name in used & set(status["withheldLabels"]) if has_prefix(name, prefixes)}
    if refused:
        yield warning(
            "discovery.withheld",
            f"Traefik uses labels that their hosts do not share: {escape_line(', '.join(sorted(refused)))}",
            why="the containers that have such a label get no routes",
            fix=advise("run 'weave discovery share' with these names on the hosts that have --only-networks"),
        )
    names = sorted(
        name
        for name in used - {*COMPOSE_LABELS, HOST_LABEL}
        if not has_prefix(name, prefixes) and (status["olderHosts"] or name in status["withheldLabels"])
    )
    if names:
        options = [f"--label-prefix={prefix}" for prefix in (*prefixes, *names)]
        older = ", ".join(status["olderHosts"])
        yield warning(
            "discovery.withheld",
            f"Traefik uses labels that discovery withholds: {escape_line(', '.join(names))}"
            + (f" (weave on {older} shares only chosen labels)" if older else ""),
            why="a rule that excludes containers by such a label lets them through"
            if older or not set(names) <= set(status["usedLabels"])
            else "the containers that have such a label get no routes",
            fix=decide(
                "Every container that mounts the socket can then read the labels that start with these names",
                join_words(["weave", "discovery", "enable", *options, status["network"]]),
            ),
        )
