"""Reads everything that `weave place` needs to know: the project, this host and the mesh."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence

from weave_cli.base.constants import MESH_NETWORK, PROJECT_LABEL
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.location import Needs, runs_remotely
from weave_cli.cli.place.change import Change
from weave_cli.cli.place.compose import Compose, count_replicas
from weave_cli.cli.place.data import ProjectData
from weave_cli.cli.place.networks import Network, list_networks, read_shared
from weave_cli.cli.place.other_hosts import OtherHosts
from weave_cli.cli.place.project import Project
from weave_cli.cli.place.resolvers import Zone, read_resolver
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.container_values import read_labels, read_networks
from weave_cli.engine.lookup import list_container_rows
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.network_definition import Definition
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL
from weave_cli.router_api.placements import LocalPlacements, Placement, read_local
from weave_cli.router_api.responses import NoDnsError


def read_local_settings() -> Settings:
    settings = read_settings()
    if runs_remotely(Needs.ROUTER, settings):
        raise UsageError(
            f"'weave place' cannot use the remote Docker at {settings.docker_url}",
            hint="Each host has its own override. Log in there, and run the command in the project.",
        )
    return settings


def read_own_placements(settings: Settings) -> LocalPlacements:
    return call_router(lambda api: api.send(read_local()), settings)


class Survey:
    def __init__(self, compose: Compose) -> None:
        self.settings = settings = read_local_settings()
        self.report = report = read_report(settings)
        if "DNS" not in report:
            raise NoDnsError
        self.local = read_own_placements(settings)
        self.shared = read_shared(settings)
        self.resolver = read_resolver(report, settings)
        servers = [definition.subnet.partition("/")[0] for definition in self.shared.values()]
        self.project = project = Project(self._recall_options(compose), self.resolver, servers)
        self.docker = open_docker(settings)
        labels = [PROJECT_LABEL, SERVICE_LABEL, f"{ONEOFF_LABEL}=False"]
        #: The containers of all Compose projects on this host.
        self.rows = list_container_rows(self.docker, all=True, filters={"label": labels})
        self.containers = [row for row in self.rows if read_labels(row)[PROJECT_LABEL] == project.name]
        self.last = self.local.own.find(project.name)
        self.is_copy = project.written_for.project not in ("", project.name)
        self.networks = list(list_networks(project.config, project.base, self.shared, is_copy=self.is_copy))
        self.data = ProjectData(project, self.docker)
        names = {zone.network for zone in self.map_zones(self.networks, self.shared).values()}
        #: An update may replace all networks, while the other hosts are still on these.
        self.last_networks = self.last.networks if self.last else ()
        self.others = OtherHosts(report, Placement(project.name, (*names, *self.last_networks)))
        #: Whether each service is on, as an override from 0.11.0 or one that was written by hand has it.
        self.former = {} if self.last or self.is_copy else self._read_former()
        joined = {read_labels(row)[SERVICE_LABEL] for row in self.containers if names & {*read_networks(row)}}
        # The override alone may be a copy of another host's.
        adopted = dict.fromkeys(joined, True) | {
            name: False for name, is_on in self.former.items() if not is_on
        }
        cut_offs = [cut for cut in self.local.own.cut_offs if cut.project == project.name]
        self.change = Change(
            services=project.services,
            keys=self.data.keys,
            declaration=None,
            last=self.last,
            adopted={} if self.last else adopted,
            cut_offs=cut_offs,
            others=self.others,
            mounting={name for name, mounts in self.data.mounts.items() if mounts},
        )

    def map_zones(self, networks: Sequence[Network], shared: Mapping[str, Definition]) -> dict[str, Zone]:
        """Return the project's weave networks by key."""
        return dict(self._list_zones(networks, shared))

    def _list_zones(
        self, networks: Sequence[Network], shared: Mapping[str, Definition]
    ) -> Iterator[tuple[str, Zone]]:
        own = {network.key: network.name for network in networks}
        for key, config in self.project.config["networks"].items():
            name = own.get(key, config["name"])
            if key not in own and not config.get("external"):
                continue
            if definition := shared.get(name):
                yield key, Zone(name, key in own, definition.subnet.partition("/")[0], definition.is_internal)
            elif key in own or name == MESH_NETWORK:
                yield key, Zone(name, key in own, f"(subnet of {name})", bool(config.get("internal")))

    def _recall_options(self, compose: Compose) -> Compose:
        """Without the env files of the last placement, Compose might see another project."""
        directory = os.path.realpath(".")
        sources = (each.source for each in self.local.own.placements if each.source.directory == directory)
        recalled = next((source.env_files for source in sources), ())
        return compose._replace(
            env_files=compose.env_files or tuple(map(os.path.relpath, filter(os.path.exists, recalled)))
        )

    def _read_former(self) -> dict[str, bool]:
        project = self.project
        if project.former:
            return project.former.services
        is_on = {name: count_replicas(service) > 0 for name, service in project.services.items()}
        is_by_hand = any(network.is_selected for network in self.networks) or any(
            count_replicas(service) and not is_on.get(name, True)
            for name, service in project.base["services"].items()
        )
        return is_on if is_by_hand else {}
