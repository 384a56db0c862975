"""Places a project on this host, or prints its placement."""

from __future__ import annotations

import difflib
from collections.abc import Collection, Iterator, Mapping, Sequence, Set

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.interrupts import INCOMPLETE, Interrupted
from weave_cli.base.names import MESH_NETWORK
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.console import format_list
from weave_cli.cli.place.compose import Config, is_on, read_config
from weave_cli.cli.place.data_risks import MOVE_HINT, DataRisks, list_other_hosts
from weave_cli.cli.place.networks import Network, check_networks, list_networks, provide
from weave_cli.cli.place.override import Placement, list_unguarded
from weave_cli.cli.place.project import RECORD, Project, ProjectError, ProjectFile
from weave_cli.cli.place.resolvers import Zone, plan_names, read_resolver
from weave_cli.deploy.router_call import call_router
from weave_cli.deploy.status import read_report
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.lookup import list_network_rows
from weave_cli.net.network_definition import Definition
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import NoDnsError


def show() -> None:
    settings, project, report = _open()
    networks = list(list_networks(project, _read_shared(settings)))
    if project.known is None:
        get_output().notice("'weave place' has not placed this project here. Name this host's services.")
    else:
        for change in _list_changes(project, networks):
            get_output().notice(f"WARNING: {change}. Place the project again.")
    here = [name for name, service in project.services.items() if is_on(service)]
    _emit(project, here, networks, report)


def place(here: Set[str], *, force: bool, guard: bool | None, dry_run: bool) -> None:
    settings, project, report = _open()
    _check_services(project, here)
    docker, shared = open_docker(settings), _read_shared(settings)
    networks = list(list_networks(project, shared))
    check_networks(networks, shared, list_network_rows(docker), report.get("OnlyNetworks", ()))
    risks = DataRisks(project, networks, docker, report).list_risks(here)
    if risks and not force:
        message = "".join(f"\n  {escape_line(risk)}" for risk in risks)
        raise UsageError(f"this placement could cost data:{message}", hint=MOVE_HINT, code=Code.DATA_AT_RISK)
    host = read_resolver(report, settings)

    def plan(shared: Mapping[str, Definition]) -> Placement:
        zones = dict(_list_zones(project, networks, shared))
        away = project.services.keys() - here
        lists = {
            name: plan_names(name, project.services, away if name in here else (), zones, host)
            for name in project.services
        }
        return Placement(project, here, networks, lists, _wants_guard(project) if guard is None else guard)

    placement = plan(shared)
    if placement.has_guard and not project.base["networks"]:
        raise ProjectError(
            f"{project.file.name} has no network that could carry the guard",
            hint="Give --no-guard, and never start the project with 'docker compose -f'.",
        )
    texts = placement.render()
    placement.verify(_read_result(project, placement.render(is_trial=True)))
    output = get_output()
    for warning in (*risks, *_list_cut_off(placement, shared)):
        output.notice(f"WARNING: {escape_line(warning)}.")
    if not dry_run:
        for file in texts:
            file.check_writable()
        try:
            for network in networks:
                provide(network, settings, exists=network.name in shared)
            if any(network.config.get("internal") and network.name not in shared for network in networks):
                placement = plan(_read_shared(settings))  # its name server's address was not known yet
                texts = placement.render()
        except Interrupted as interruption:
            interruption.outcome = INCOMPLETE  # a network may exist, but no file is written yet
            raise
        project.write(texts, lambda: placement.verify(read_config()))
    for name in (network.name for network in networks if network.name not in shared):
        output.show(f"{'Would create' if dry_run else 'Created'} network {name}.")
    for file, text in texts.items():
        output.show(_format_diff(file, text) if dry_run else f"Wrote {file.name}.")
    _emit(project, here, networks, report, texts)
    if dry_run:
        output.notice("Nothing was done: this was a dry run.", NoticeCode.DRY_RUN)


def _open() -> tuple[Settings, Project, Report]:
    settings = read_settings()
    if runs_remotely(Needs.ROUTER, settings):
        raise UsageError(
            f"'weave place' cannot use the remote Docker at {settings.docker_url}",
            hint="Each host has its own override. Log in there, and run the command in the project.",
        )
    project, report = Project(), read_report(settings)
    if "DNS" not in report:
        raise NoDnsError
    return settings, project, report


def _read_result(project: Project, texts: Mapping[ProjectFile, str]) -> Config:
    try:
        return read_config(*(texts.get(file, file.text) for file in (project.file, project.override)))
    except UsageError as error:
        raise ProjectError(
            f"no file was changed, because with the placement, {error.message}",
            hint=f"If the guard in {project.file.name} is the cause, give --no-guard.",
        ) from error


def _read_shared(settings: Settings) -> dict[str, Definition]:
    return {entry.name: entry.definition for entry in call_router(lambda api: api.list_networks(), settings)}


def _wants_guard(project: Project) -> bool:
    return bool(project.override.document.read(RECORD, "guard") != "false")


def _list_added(project: Project) -> list[str]:
    return [] if project.known is None else sorted(project.services.keys() - project.known)


def _list_changes(project: Project, networks: Sequence[Network]) -> Iterator[str]:
    """Describe what an update has done to a placed project."""
    if added := _list_added(project):
        yield f"these new services start on every host: {', '.join(added)}"
    if project.leftovers:
        yield f"Compose rejects the override's entries for former services: {', '.join(project.leftovers)}"
    if local := [network.key for network in networks if network.is_new]:
        yield f"these networks do not span hosts: {', '.join(local)}"
    if _wants_guard(project) and list_unguarded(project, networks):
        yield f"{project.file.name} has lost its guard"


def _check_services(project: Project, here: Set[str]) -> None:
    if unknown := sorted(here - project.services.keys()):
        raise UsageError(
            f"project {project.name} has no service {escape_line(unknown[0])}",
            hint=f"Its services are: {', '.join(project.services)}",
        )
    for name in sorted(here):
        service = project.services[name]
        modes = (service.get(key, "") for key in ("network_mode", "ipc", "pid"))
        partners = [mode.removeprefix("service:") for mode in modes if mode.startswith("service:")]
        partners += [source.partition(":")[0] for source in service.get("volumes_from", ())]
        if missing := [other for other in partners if other in project.services and other not in here]:
            raise ProjectError(
                f"service {name} uses a namespace or the volumes of {missing[0]}",
                hint="Place both on one host.",
            )


def _list_zones(
    project: Project, networks: Sequence[Network], shared: Mapping[str, Definition]
) -> Iterator[tuple[str, Zone]]:
    own = {network.key: network.name for network in networks}
    for key, config in project.config["networks"].items():
        name = own.get(key, config["name"])
        if definition := shared.get(name):
            yield key, Zone(name, key in own, definition.subnet.partition("/")[0], definition.is_internal)
        elif key in own or name == MESH_NETWORK:
            yield key, Zone(name, key in own, f"(subnet of {name})", bool(config.get("internal")))


def _list_cut_off(placement: Placement, shared: Mapping[str, Definition]) -> Iterator[str]:
    """`depends_on` may only order the start, so a service without a way to its dependency can be intended."""
    project = placement.project
    zones = dict(_list_zones(project, placement.networks, shared))
    for name in sorted(placement.here):
        joined = zones.keys() & project.services[name].get("networks", ())
        for other in project.services[name].get("depends_on", {}).keys() & project.services.keys() - {
            *placement.here
        }:
            if joined.isdisjoint(project.services[other].get("networks", ())):
                yield f"{name} depends on {other}, but shares no weave network with it"


def _format_diff(file: ProjectFile, text: str) -> str:
    return "\n".join(
        difflib.unified_diff(file.text.splitlines(), text.splitlines(), file.name, file.name, lineterm="")
    )


def _emit(
    project: Project,
    here: Collection[str],
    networks: Sequence[Network],
    report: Report,
    texts: Mapping[ProjectFile, str] = {},
) -> None:
    hosts = {name: list_other_hosts(report, project.name, name) for name in sorted(project.services)}
    added = _list_added(project)
    data = {
        "project": project.name,
        "services": [
            {"name": name, "here": name in here, "otherHosts": others, "new": name in added}
            for name, others in hosts.items()
        ],
        "networks": [network.name for network in networks],
        "changes": [{"file": file.name, "diff": _format_diff(file, text)} for file, text in texts.items()],
    }
    rows = [
        (name, "on" if name in here else "off", ",".join(others) or "-") for name, others in hosts.items()
    ]
    get_output().emit("Placement", data, text=format_list(("SERVICE", "HERE", "OTHER HOSTS"), rows))
