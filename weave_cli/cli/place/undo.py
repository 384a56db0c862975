"""Takes a project's placement off this host."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Final

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.escaping import escape_line, quote_argument
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.place.compose import Compose
from weave_cli.cli.place.data_risks import DataRisks
from weave_cli.cli.place.files import writing
from weave_cli.cli.place.identity import is_placed_elsewhere
from weave_cli.cli.place.layout import NoProjectError
from weave_cli.cli.place.networks import Network, remove_shared
from weave_cli.cli.place.results import emit_result
from weave_cli.cli.place.store import store_placement
from weave_cli.cli.place.survey import Survey, read_local_settings, read_own_placements
from weave_cli.diagnosis.placements import read_placements
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.placement_guards import remove_guards

_HINT: Final = (
    "First move all data to the host that keeps the project. On each other host, run 'docker compose down'"
    " and 'weave place --undo'. Undo the placement on the host with the data last."
)


def undo(compose: Compose, *, force: bool, dry_run: bool) -> None:
    try:
        survey = Survey(compose)
    except NoProjectError:
        if compose.project is None:
            raise
        _forget(compose.project, dry_run=dry_run)
        return
    project, output = survey.project, get_output()
    # A copy of the directory only loses its files.
    is_own = not (survey.last and is_placed_elsewhere(project, survey.last))
    is_placed = is_own and bool(survey.last or survey.former)
    checks = DataRisks(survey.change, survey.data, survey.containers)
    risks = list(checks.list_undo_risks(has_containers=bool(survey.containers))) if is_placed else []
    if risks and not force:
        message = "".join(f"\n  {escape_line(risk)}" for risk in risks)
        raise UsageError(
            f"undoing the placement could cost data:{message}", hint=_HINT, code=Code.DATA_AT_RISK
        )
    for risk in risks:
        output.notice(f"WARNING: {escape_line(risk)}.")
    texts = dict(project.own_texts)
    texts |= project.git.exclude((), former=[file.name for file in project.own_texts])
    edits = {file: text for file, text in texts.items() if text != file.raw_text}
    if not dry_run:
        for file in edits:
            file.check_writable()
        with writing(edits, project.main):
            if is_own:
                store_placement(survey.settings, project.name, None)
        if is_own:
            remove_guards(survey.docker, project.name)
    if not (edits or is_placed):
        output.notice("This project is not placed here.", NoticeCode.NOTHING_TO_DO)
    emit_result(survey, project.services, (), edits, dry_run=dry_run)
    if is_placed and not dry_run:
        _release_networks(survey, [each for each in survey.networks if not each.is_selected])


def _release_networks(survey: Survey, networks: Sequence[Network]) -> None:
    """The last host removes the project's networks, or says how if its containers are still on them."""
    others = (host for peer, host in read_placements(survey.report).items() if peer != survey.local.peer)
    placements = [each for host in others for each in host.placements]
    placements += (each for each in survey.local.own.placements if each != survey.last)
    needed = {name for placement in placements for name in placement.networks}
    names = [each.name for each in networks if each.name in survey.shared and each.name not in needed]
    commands = [f"weave network rm {quote_argument(name)}" for name in names]
    if survey.others.list_users():
        if names:  # the other hosts have containers, or had them a moment ago, but no placement
            get_output().notice(f"When no host uses the project's networks, run: {' && '.join(commands)}")
        return
    if survey.containers:
        removals = "".join(f"{command} && " for command in commands)
        stop = "docker compose stop && " * bool(names)
        get_output().notice(
            f"To move the containers to local networks, run: {stop}{removals}docker compose up -d"
        )
        return
    for name in names:
        try:
            remove_shared(name, survey.settings)
        except WeaveError as error:  # another project may have joined it
            get_output().notice(f"Network {name} stays: {error.message}", NoticeCode.NETWORK_KEPT)


def _forget(project: str, *, dry_run: bool) -> None:
    """Remove what is left of a project whose directory is gone."""
    settings = read_local_settings()
    own = read_own_placements(settings).own
    placement = own.find(project)
    if placement and os.path.exists(placement.source.files[0]):
        raise UsageError(
            f"project {project} is in {escape_line(placement.source.directory)}",
            hint="Run the command there.",
        )
    if not dry_run:
        store_placement(settings, project, None)
        remove_guards(open_docker(settings), project)
    data = {"project": project, "services": [], "networks": [], "changes": []}
    get_output().emit("Placement", data, text="")
