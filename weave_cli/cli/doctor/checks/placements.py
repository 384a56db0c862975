"""Checks the Compose projects that are placed on this host, or that declare their hosts."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.escaping import escape_line, quote_argument
from weave_cli.base.fixes import decide
from weave_cli.base.host_files import on_host, read_small_file, real_host_path
from weave_cli.base.settings import host_root
from weave_cli.cli.doctor.checks.second_copies import list_compose_files
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.place import former_format, sections
from weave_cli.cli.place.compose import HOSTS_KEY, Compose, ProjectError
from weave_cli.cli.place.project import take_outline
from weave_cli.diagnosis.findings import Finding, note, warning
from weave_cli.engine.container_values import read_labels
from weave_cli.engine.lookup import list_container_rows
from weave_cli.router_api.placements import Placement, read_local
from weave_cli.router_api.sync import RouterClient

_COST: Final = "Compose recreates the containers whose settings change, and removes those of other hosts"


def check_placements(context: CheckContext) -> Iterator[Finding]:
    if context.report is None:
        return
    placements: tuple[Placement, ...] = ()
    if "Placements" in context.report:
        with suppress(RouterError):  # the router's own check reports that
            placements = RouterClient(context.settings.http_address).send(read_local()).own.placements
    for placement in placements:
        yield from _check_placed(placement, context.report["Router"]["Name"])
    rows = list_container_rows(context.docker, all=True, filters={"label": PROJECT_LABEL})
    files = {read_labels(row)[PROJECT_LABEL]: list_compose_files(row) for row in rows}
    for project in sorted(files.keys() - {placement.project for placement in placements}):
        if any(map(_declares_hosts, files[project])):
            yield _explain(
                project, os.path.dirname(files[project][0]), "declares its hosts, but is not placed here"
            )


def _check_placed(placement: Placement, peer: str) -> Iterator[Finding]:
    project, source = placement.project, placement.source
    if not on_host(source.directory).exists():
        yield note(
            "containers.placement-left",
            f"project {project} is placed here, but its directory {escape_line(source.directory)} is gone",
            why="the other hosts still count on its services, and no other project can have its name",
            fix=decide(
                "The mesh forgets its services",
                f"cd / && weave place --undo -p {project}",
                when="If it was deleted",
            ),
        )
        return
    # In a container, there is no Compose. It also fails without variables that only the user's shell has.
    with suppress(ProjectError, HostError):
        override = source.files[-1]
        own, *written_for = sections.split(override, _read_text(override))
        if written_for != [project, peer]:
            yield _explain(project, source.directory, "has lost the override with this host's placement")
        elif host_root() is None:
            files = source.files if sections.has_content(own) else source.files[:-1]
            compose = Compose(project, source.env_files, source.directory)
            texts = {override: own, **_hide_guard(source.files[0])}
            if take_outline(compose.read_declared(files, texts)) != source.outline:
                yield _explain(project, source.directory, "has changed since it was placed here")


def _hide_guard(path: str) -> dict[str, str]:
    """Read the project's file as `weave place` does, which leaves a committed guard in it."""
    text = _read_text(path)
    unguarded = former_format.remove_guard(path, text)
    return {} if unguarded == text else {path: unguarded}


def _declares_hosts(path: str) -> bool:
    return any(f"{HOSTS_KEY}:" in line.partition("#")[0] for line in _read_text(path).splitlines())


def _read_text(path: str) -> str:
    try:
        return read_small_file(on_host(real_host_path(path))).decode("utf-8-sig", errors="replace")
    except OSError:
        return ""


def _explain(project: str, directory: str, state: str) -> Finding:
    return warning(
        "containers.placement-not-applied",
        f"project {escape_line(project)} {state}",
        why="its services may run on the wrong hosts, or fail to start",
        fix=decide(_COST, f"cd {quote_argument(directory)} && weave place --apply && docker compose up -d"),
    )
