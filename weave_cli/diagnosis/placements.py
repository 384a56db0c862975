"""The problems of placed Compose projects, with the texts and fixes that all views show. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import combinations
from typing import Final, NamedTuple

from weave_cli.base.escaping import join_words
from weave_cli.base.fixes import Fix, advise, decide
from weave_cli.diagnosis.findings import Finding, warning
from weave_cli.router_api.placements import HostPlacements, Placement, parse_hosts
from weave_cli.router_api.report.reports import Report

_UP: Final = "docker compose up -d"
_COST: Final = "The other copy's container is removed, and its volumes stay unused"


class _Copy(NamedTuple):
    """A service on one host."""

    host: str
    service: str
    placement: Placement | None


def read_placements(report: Report) -> dict[str, HostPlacements]:
    """Return the placements of all hosts by peer name. They list only the services that are turned on."""
    return parse_hosts(report.get("Placements", {}))


def list_cut_off(report: Report) -> set[tuple[str, str]]:
    """Return the project and the name of each service that this host has cut off."""
    own = read_placements(report).get(report["Router"]["Name"], HostPlacements())
    return {(cut.project, cut.service) for cut in own.cut_offs}


def map_nicknames(report: Report) -> dict[str, str]:
    router = report["Router"]
    peers = (*router.get("UnreachablePeers", ()), *router["Peers"])
    return {peer["Name"]: peer["NickName"] or peer["Name"] for peer in peers}


def list_superseded(hosts: Mapping[str, HostPlacements]) -> set[tuple[str, str, str]]:
    """Return host, project and service of each old copy, even if its host has not received the takeover."""
    old = {(peer, cut.project, cut.service) for peer, host in hosts.items() for cut in host.cut_offs}
    return old | {(peer, taker.project, name) for peer, name, _, taker, _ in _list_takeovers(hosts)}


def _list_takeovers(hosts: Mapping[str, HostPlacements]) -> Iterator[tuple[str, str, str, Placement, str]]:
    """Yield the old host and service, and the new host, placement and service, of those that still hold."""
    for peer, host in hosts.items():
        for taker in host.placements:
            for takeover in taker.takeovers:
                old = hosts.get(takeover.host, HostPlacements()).find(taker.project)
                if old is None or old.is_affected_by(takeover):
                    yield takeover.host, takeover.service, peer, taker, takeover.successor


def list_placement_problems(report: Report) -> Iterator[Finding]:
    if not (hosts := read_placements(report)):
        return
    nicknames = map_nicknames(report)
    own_name = report["Router"]["Name"]

    def locate(peer: str, project: str, service: str) -> _Copy:
        return _Copy(nicknames.get(peer, peer), service, hosts.get(peer, HostPlacements()).find(project))

    records = report["DNS"].get("Containers", ()) if "DNS" in report else ()
    reachable = {(row["Origin"], row.get("Project"), row["Service"]) for row in records}
    successors = {
        (old, taker.project, name): (new, successor)
        for old, name, new, taker, successor in _list_takeovers(hosts)
    }
    cut = {
        (peer, each.project, each.service): each.host
        for peer, host in hosts.items()
        for each in host.cut_offs
    }
    for key in sorted(cut.keys() | (successors.keys() & reachable)):
        peer, project, name = key
        new, successor = successors.get(key) or (cut[key], name)
        yield _describe_takeover(
            project,
            locate(peer, project, name),
            locate(new, project, successor),
            is_reachable=key in reachable,
        ).affecting(own_name)
    for project, name, first, second in _list_doubled(hosts):
        one, two = locate(first, project, name), locate(second, project, name)
        yield warning(
            "containers.placed-twice",
            f"service {name} of project {project} has data, and is placed on both {one.host} and {two.host}",
            why="each copy has its own data, and clients use the copy on their own host",
            fix=_advise(one, two) + advise("If they are replicas, list both hosts in its x-weave-hosts."),
        ).affecting(own_name)


def _list_doubled(hosts: Mapping[str, HostPlacements]) -> Iterator[tuple[str, str, str, str]]:
    """Yield project, service and two hosts. Hosts that are apart may each place it, or each take it over."""
    superseded = list_superseded(hosts)
    holders: dict[tuple[str, str], list[tuple[str, Placement]]] = {}
    for peer, host in sorted(hosts.items()):
        for placement in host.placements:
            for name, service in placement.here.items():
                if (
                    service.data
                    and not service.is_replica
                    and (peer, placement.project, name) not in superseded
                ):
                    holders.setdefault((placement.project, name), []).append((peer, placement))
    for (project, name), copies in holders.items():
        pairs = ((a, b) for (a, one), (b, two) in combinations(copies, 2) if one.is_same_project(two))
        if pair := next(pairs, None):
            yield project, name, *pair


def _describe_takeover(project: str, old: _Copy, new: _Copy, *, is_reachable: bool) -> Finding:
    lead = f"{new.host} has taken over service {old.service} of project {project}"
    service = old.placement.here.get(old.service) if old.placement else None
    if is_reachable or (service and not service.is_on_weave):
        message = f"{lead}, but clients may still reach its old copy on {old.host}"
        why = (
            "each copy has its own data; weave cannot cut off a copy that uses the host's network,"
            " or whose host runs a release before 0.12.0"
        )
    else:
        message = f"{lead}, so its old copy on {old.host} is cut off"
        why = "the old copy may have data that the new one lacks"
    return warning("containers.taken-over", message, why=why, fix=_advise(new, old))


def _advise(one: _Copy, two: _Copy) -> Fix:
    """Return the steps for keeping either copy."""
    if any(copy.placement and copy.placement.is_declared for copy in (one, two)):
        when = (
            f"Let x-weave-hosts name the host whose copy is to stay, {one.host} or {two.host}. Then, in the"
            " project's directory, first on the other host and then on that one"
        )
        return decide(_COST, f"weave place --apply --force && {_UP}", when=when)
    return (
        decide(_COST, _format_place(two, keeps=False), when=f"To keep the copy on {one.host}, on {two.host}")
        + advise(f"To keep the copy on {two.host}, run on {one.host}:", _format_place(one, keeps=False))
        + advise(f"Then run on {two.host}:", _format_place(two, keeps=True))
    )


def _format_place(copy: _Copy, *, keeps: bool) -> str:
    others = sorted(copy.placement.here.keys() - {copy.service}) if copy.placement else ["OTHER_SERVICES"]
    services = [*others, copy.service] if keeps else others
    return f"weave place --force {join_words(services) or '--none'} && {_UP}"
