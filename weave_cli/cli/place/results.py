"""Prints a project's placement, and what a command has changed."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Sequence

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.escaping import escape_line
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.console import format_list
from weave_cli.cli.place.compose import Compose
from weave_cli.cli.place.files import Edits, ProjectFile
from weave_cli.cli.place.layout import AFTER, BEFORE
from weave_cli.cli.place.networks import Network
from weave_cli.cli.place.project import take_outline
from weave_cli.cli.place.survey import Survey


def show(compose: Compose) -> None:
    survey = Survey(compose)
    project, last, notice = survey.project, survey.last, get_output().notice
    if last is None and not survey.former:
        notice("'weave place' has not placed this project here. Give --apply, or name this host's services.")
    elif last is None or project.written_for[1:] != (project.name, survey.local.peer):
        notice("WARNING: the override does not have this host's placement. Run 'weave place --apply'.")
    elif last.source.outline != take_outline(project.config) or any(
        project.own_texts[file] != file.raw_text for file in project.layout.unused
    ):
        notice("WARNING: the project has changed since it was placed. Run 'weave place --apply'.")
    for name in project.layout.list_ignored():
        notice(f"WARNING: Compose ignores {name}, because it reads only one override.")
    here = last.here if last else [name for name in project.services if survey.former.get(name, True)]
    emit_result(survey, here, survey.networks, {})


def _report_edits(edits: Edits, *, dry_run: bool) -> None:
    for file, text in edits.items():
        if dry_run:
            get_output().show(_format_diff(file, text))
        elif not file.name.endswith((BEFORE, AFTER, "info/exclude")):
            get_output().show(f"{'Wrote' if text else 'Removed'} {escape_line(file.name)}.")


def emit_result(
    survey: Survey,
    here: Collection[str],
    networks: Sequence[Network],
    edits: Edits,
    *,
    created: Collection[str] = (),
    dry_run: bool = False,
) -> None:
    output, change = get_output(), survey.change
    for name in created:
        output.show(f"{'Would create' if dry_run else 'Created'} network {name}.")
    _report_edits(edits, dry_run=dry_run)
    hosts = {
        name: survey.others.name([holder.peer for holder in change.list_holders(name)])
        for name in sorted(survey.project.services)
    }
    known = {service.name for service in survey.last.services} if survey.last else survey.former
    data = {
        "project": survey.project.name,
        "services": [
            {
                "name": name,
                "here": name in here,
                "otherHosts": others,
                "new": bool(known) and name not in known,
            }
            for name, others in hosts.items()
        ],
        "networks": [network.name for network in networks],
        "changes": [{"file": file.name, "diff": _format_diff(file, text)} for file, text in edits.items()],
    }
    rows = [
        (name, "on" if name in here else "off", ",".join(others) or "-") for name, others in hosts.items()
    ]
    output.emit("Placement", data, text=format_list(("SERVICE", "HERE", "OTHER HOSTS"), rows))
    if dry_run:
        output.notice("Nothing was done: this was a dry run.", NoticeCode.DRY_RUN)


def _format_diff(file: ProjectFile, text: str) -> str:
    """Without context, because the other lines of an env file are secrets."""
    lines = difflib.unified_diff(
        file.raw_text.splitlines(), text.splitlines(), file.name, file.name, n=0, lineterm=""
    )
    return "\n".join(map(escape_line, lines))
