"""Places a project on this host."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence, Set

from weave_cli.base.constants import GUARD_LABEL
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.interrupts import INCOMPLETE, Interrupted, undone_by
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.place import sections
from weave_cli.cli.place.change import Change
from weave_cli.cli.place.compose import Compose, ProjectError, write_temporary
from weave_cli.cli.place.data_risks import MOVE_HINT, DataRisks
from weave_cli.cli.place.declaration import check_selection, read_declaration
from weave_cli.cli.place.files import Edits, writing
from weave_cli.cli.place.identity import check_identity, check_neighbours, check_network_names
from weave_cli.cli.place.layout import AFTER, BEFORE
from weave_cli.cli.place.networks import Network, check_networks, provide, read_shared, select_shared
from weave_cli.cli.place.override import Override
from weave_cli.cli.place.project import take_outline
from weave_cli.cli.place.resolvers import plan_names
from weave_cli.cli.place.results import emit_result
from weave_cli.cli.place.store import store_placement
from weave_cli.cli.place.survey import Survey
from weave_cli.engine.connection.client import read_engine_facts
from weave_cli.engine.container_values import read_labels
from weave_cli.engine.lookup import list_network_rows
from weave_cli.engine.placement_guards import ensure_guard_volume, ensure_guards, remove_guards
from weave_cli.net.network_definition import Definition
from weave_cli.router_api.placements import Placement, Source


def place(compose: Compose, named: Set[str] | None, *, force: bool, dry_run: bool) -> None:
    """named: this host's services; None to take them from the declaration or the last placement."""
    survey = Survey(compose)
    project = survey.project
    declaration = read_declaration(project.config, survey.others.nicknames)
    change = survey.change._replace(declaration=declaration)
    declared = declaration.list_services(survey.local.peer) if declaration else None
    if (here := declared if named is None else named) is None:
        here = change.repeat_last(survey.former)
    check_selection(project.config, here, declared)
    networks = list(select_shared(project.config, survey.networks, here))
    _check_networks(survey, networks, survey.shared)
    risks = list(dict.fromkeys(_list_risks(survey, change, networks, here)))
    if risks and not force:
        message = "".join(f"\n  {escape_line(risk)}" for risk in risks)
        hint = MOVE_HINT + "".join(f"\nWith --force, {text}." for text in _describe_force(change, here))
        raise UsageError(f"this placement could cost data:{message}", hint=hint, code=Code.DATA_AT_RISK)
    placement = _build_placement(survey, change, networks, here, force=force)
    override = _plan_override(survey, placement, networks, survey.shared)
    edits = _list_edits(survey, override)
    _try_out(survey, override)
    effects = _describe_force(change, here) if force else ()
    for warning in (*risks, *effects, *_list_warnings(survey, networks, here)):
        get_output().notice(f"WARNING: {escape_line(warning)}.")
    if not dry_run:
        edits = _apply(survey, override, edits)
    created = [network.name for network in networks if network.name not in survey.shared]
    emit_result(survey, here, networks, edits, created=created, dry_run=dry_run)


def _check_networks(survey: Survey, networks: Sequence[Network], shared: Mapping[str, Definition]) -> None:
    rows = list_network_rows(survey.docker)
    others = [row for row in rows if read_labels(row).get(GUARD_LABEL) != survey.project.name]
    check_networks(networks, shared, others, survey.report.get("OnlyNetworks", ()))


def _list_risks(survey: Survey, change: Change, networks: Sequence[Network], here: Set[str]) -> Iterator[str]:
    project = survey.project
    known = survey.shared if project.former and not survey.is_copy else survey.last_networks
    new = [network for network in networks if network.name not in known]
    yield from check_identity(project, survey.local, survey.rows)
    yield from check_neighbours(project, new, survey.rows, survey.report)
    if survey.last is None:  # later, the hosts follow an update of the networks one after the other
        derived = [each for each in new if not each.is_selected]
        yield from check_network_names(project, networks, derived, survey.report)
    yield from DataRisks(change, survey.data, survey.containers).list_risks(here)


def _describe_force(change: Change, here: Set[str]) -> Iterator[str]:
    """Say what `--force` does to the copies on other hosts, which depends on whether those are up."""
    for name in sorted(here):
        replaced = {each.peer for each in change.list_replaced(name)}
        if hosts := change.others.name(replaced):
            yield f"this host takes {name} over, and the copy on {', '.join(hosts)} gets cut off"
        if change.may_arrive_without_data(name):
            holders = {each.peer for each in change.list_holders(name)}
            if hosts := change.others.name(holders - replaced - change.list_declared(name)):
                yield f"{name} also stays on {', '.join(hosts)}, as a replica with separate data"


def _list_warnings(survey: Survey, networks: Sequence[Network], here: Set[str]) -> Iterator[str]:
    """`depends_on` may only order the start, so a service without a way to its dependency can be intended."""
    project = survey.project
    for name in project.layout.list_ignored():
        yield f"Compose ignores {name}, because it reads only one override"
    layout = project.layout
    if layout.own_env == layout.env.raw_text != layout.render_env():
        yield (
            f"the placement is in {layout.override.name}, which Compose finds only through {layout.env.name}."
            " From other directories, give it all files with -f"
        )
    for name, job in project.config["jobs"].items():
        may_be_registered = survey.last is None or name in survey.last.here
        if job["triggers"].get("schedule") and may_be_registered and name not in here:
            yield f"job {name} may keep running here until you run 'docker compose up -d --remove-orphans'"
    zones = survey.map_zones(networks, survey.shared)
    for name in sorted(here):
        joined = zones.keys() & project.services[name].get("networks", ())
        for other in sorted(
            project.services[name].get("depends_on", {}).keys() & project.services.keys() - here
        ):
            if joined.isdisjoint(project.services[other].get("networks", ())):
                yield f"{name} depends on {other}, but shares no weave network with it"


def _name_marker(survey: Survey) -> str:
    """Return the name of this host's marker, without the project's. Hosts may share a nickname."""
    nickname = re.sub(r"[^\w.-]", "", survey.report["Router"]["NickName"], flags=re.ASCII)
    return f"-placed-on-{nickname:.63}-{survey.local.peer.replace(':', '')}"


def _build_placement(
    survey: Survey, change: Change, networks: Sequence[Network], here: Set[str], *, force: bool
) -> Placement:
    project = survey.project
    zones = survey.map_zones(networks, survey.shared)
    replaced = {network.key for network in networks}
    used = {each["name"] for key, each in project.config["networks"].items() if key not in replaced}
    used |= {network.name for network in networks}
    former = (each for config in (project.base, project.config) for each in config["networks"].values())
    guards = {each["name"] for each in former if not each.get("external")} - used
    source = Source(
        directory=project.directory,
        files=tuple(map(os.path.abspath, project.files)),
        env_files=tuple(map(os.path.abspath, project.compose.env_files)),
        outline=take_outline(project.config),
        guards=(project.name + _name_marker(survey), *sorted(guards)),
    )

    def is_on_weave(name: str) -> bool:
        owner = project.services[name].get("network_mode", "").removeprefix("service:")
        return not zones.keys().isdisjoint(
            project.services.get(owner, project.services[name]).get("networks", ())
        )

    names = tuple(sorted({zone.network for zone in zones.values()}))
    on_weave = set(filter(is_on_weave, project.services))
    return change.build(Placement(project.name, names, source=source), here, on_weave, force=force)


def _plan_override(
    survey: Survey, placement: Placement, networks: Sequence[Network], shared: Mapping[str, Definition]
) -> Override:
    project = survey.project
    zones = survey.map_zones(networks, shared)
    away = project.services.keys() - placement.here.keys()
    return Override(
        config=project.config,
        base=project.base,
        placement=placement,
        peer=survey.local.peer,
        marker=_name_marker(survey),
        is_in_swarm=read_engine_facts(survey.docker).is_in_swarm,
        networks=networks,
        local={each.key for each in survey.networks} - {each.key for each in networks},
        lists={
            name: plan_names(name, project.services, away, zones, survey.resolver, project=project.name)
            for name in project.services
        },
        with_data={
            name for name, mounts in survey.data.mounts.items() if mounts and survey.change.has_data(name)
        },
    )


def _render(survey: Survey, override: Override, included: Sequence[str]) -> str:
    project = survey.project
    parts = sections.Sections(project.own_texts[project.layout.override], project.name, survey.local.peer)
    head, nickname = override.render_head(included), survey.report["Router"]["NickName"]
    return sections.join(parts, head=head, tail=override.render(), nickname=nickname)


def _list_edits(survey: Survey, override: Override) -> Edits:
    """Return the files that change, each after those that it needs."""
    project = survey.project
    layout = project.layout
    sources = [os.path.relpath(file.name, layout.directory or ".") for file in layout.sources]
    before, after = override.render_fallbacks()
    texts = {layout.before: before, layout.after: after}
    texts[layout.override] = _render(survey, override, [BEFORE, *sources, AFTER])
    layout.override.check_size(texts[layout.override])
    texts[layout.env] = layout.render_env()
    ours = [file.name for file in texts if file is not layout.env or (texts[file] and not layout.own_env)]
    texts |= {file: text for file, text in project.own_texts.items() if file not in texts}
    texts |= project.git.exclude(ours, former=[file.name for file in layout.unused])
    return {file: text for file, text in texts.items() if text != file.raw_text}


def _try_out(survey: Survey, override: Override) -> None:
    """Raise ProjectError unless Compose reads the placement as it is meant. Nothing has been changed yet."""
    project = survey.project
    texts = project.list_texts()
    fallbacks = dict(zip((BEFORE, AFTER), override.render_fallbacks(), strict=True))
    with write_temporary({**texts, **fallbacks}) as paths:
        sources = [paths.get(name, os.path.abspath(name)) for name in project.files[:-1]]
        text = _render(survey, override, [paths[BEFORE], *sources, paths[AFTER]])
        texts[project.files[-1]] = text.replace("include: [{", "include: [{project_directory: ., ", 1)
        try:
            override.verify(project.compose.read(project.files, texts))
        except ProjectError as error:
            if error.hint:
                raise
            raise ProjectError(f"no file was changed, because with the placement, {error.message}") from error


def _apply(survey: Survey, override: Override, edits: Edits) -> Edits:
    """Return the edits that were made."""
    project, docker, placement = survey.project, survey.docker, override.placement
    for file in edits:
        file.check_writable()
    guards, former = placement.source.guards, survey.last.source.guards if survey.last else ()
    if not set(former).isdisjoint(placement.networks):
        store_placement(survey.settings, project.name, placement)  # or the plugin would restore the guard
        remove_guards(docker, project.name, keep=guards)
    try:
        for network in override.networks:
            provide(network, survey.settings, exists=network.name in survey.shared)
    except Interrupted as interruption:
        interruption.outcome = INCOMPLETE  # a network may exist, but no file is written yet
        raise
    if any(network.name not in survey.shared for network in override.networks):
        # The address of an internal network's name server was not known yet.
        override = _plan_override(survey, placement, override.networks, read_shared(survey.settings))
        edits = _list_edits(survey, override)
    with writing(edits, project.main), undone_by(lambda: remove_guards(docker, project.name, keep=former)):
        if edits:
            override.verify(project.compose.read())  # only this shows that Compose finds the files by itself
        ensure_guards(docker, project.name, guards)
        if override.is_in_swarm:
            ensure_guard_volume(docker, project.name, guards[0])
        if placement != survey.last:
            store_placement(survey.settings, project.name, placement)
    remove_guards(docker, project.name, keep=guards)
    return edits
