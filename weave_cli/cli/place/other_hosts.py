"""What the other hosts have of a project, from the router's report. No I/O."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from weave_cli.diagnosis.host_states import HostCondition, list_hosts
from weave_cli.diagnosis.placements import list_superseded, map_nicknames, read_placements
from weave_cli.router_api.placements import Placement
from weave_cli.router_api.report.reports import Report


class Holder(NamedTuple):
    """Another host on which a service is placed, or which has a container of it."""

    peer: str
    service: str
    """Its name there."""


class OtherHosts:
    def __init__(self, report: Report, project: Placement) -> None:
        """project: its name and networks."""
        self.us = report["Router"]["Name"]
        hosts = list_hosts(report)
        known = map_nicknames(report)
        #: Of all hosts, by peer name.
        self.nicknames = known | {host.key: host.label for host in hosts if host.owned}
        #: Any of them may have started a service since it was last seen.
        self.absent = {
            host.key: host.label
            for host in hosts
            if not host.is_in_mesh or host.state is HostCondition.NOT_RESPONDING
        }
        placed = read_placements(report)
        named = {peer: each for peer, host in placed.items() if (each := host.find(project.project))}
        self.placements = {
            peer: each for peer, each in named.items() if peer != self.us and each.is_same_project(project)
        }
        self._superseded = {
            Holder(peer, service)
            for peer, name, service in list_superseded(placed)
            if name == project.project
        }
        unrelated = {self.us} | named.keys() - self.placements.keys()
        dns = report["DNS"]
        self._containers = {
            Holder(row["Origin"], row["Service"])
            for row in (*dns.get("Services", ()), *dns.get("Containers", ()))
            if row.get("Project") == project.project and row["Origin"] not in unrelated
        }

    def list_holders(self, name: str, keys: Collection[str] = ()) -> list[Holder]:
        """Return those that have the service, or have its data under another name."""
        placed = {
            Holder(peer, service.name)
            for peer, placement in self.placements.items()
            for service in placement.here.values()
            if service.name == name or any(key in keys for key in service.data)
        }
        return sorted(placed | {holder for holder in self._containers if holder.service == name})

    def list_data(self, holder: Holder) -> tuple[str, ...]:
        placement = self.placements.get(holder.peer)
        service = placement.here.get(holder.service) if placement else None
        return service.data if service else ()

    def list_users(self) -> set[str]:
        """Return the peer names of the hosts that run any part of the project."""
        placed = {peer for peer, placement in self.placements.items() if placement.here}
        return placed | {holder.peer for holder in self._containers}

    def is_superseded(self, holder: Holder) -> bool:
        return holder in self._superseded

    def name(self, peers: Collection[str]) -> list[str]:
        return sorted({self.nicknames.get(peer, peer) for peer in peers})
