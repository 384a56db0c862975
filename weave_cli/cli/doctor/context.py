"""What several categories need: the Docker client, our daemons, and the router's report."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from weave_cli.base.errors import DockerError, HostError, RouterError, UsageError
from weave_cli.base.names import PLUGIN_CONTAINER, PROXY_CONTAINER
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.peer_facts import PeerFacts, read_peers
from weave_cli.deploy.services import find_service
from weave_cli.net.addresses import Cidr, parse_address, parse_trusted_subnets
from weave_cli.router_api.report.reports import Ipam, LocalConnection, Report
from weave_cli.router_api.sync import RouterClient

if TYPE_CHECKING:
    from weave_cli.engine.client import Docker
    from weave_cli.engine.facts import OurContainer
    from weave_cli.engine.managed_spec import ManagedPlugin


class NeedsDocker(Exception):
    """Ends a check that cannot go on while Docker does not answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Circumstances:
    """client: None if Docker does not answer; docker_problem then says why."""

    settings: Settings
    report: Report | None
    """None if no router answers."""
    client: Docker | None = None
    docker_problem: DockerError | None = None
    router: OurContainer | None = None
    plugin: OurContainer | None = None
    proxy: OurContainer | None = None
    managed: ManagedPlugin | None = None
    """Docker's managed plugin for swarms."""
    peers: tuple[PeerFacts, ...] = ()
    """Other hosts, with what they report about themselves."""

    @property
    def docker(self) -> Docker:
        if self.client is None:
            raise NeedsDocker
        return self.client

    @property
    def ipam(self) -> Ipam | None:
        """None without a router, or without its allocator."""
        return None if self.report is None else self.report.get("IPAM")

    @property
    def router_runs(self) -> bool:
        return self.report is not None

    @property
    def is_launched(self) -> bool:
        return self.report is not None or (self.router is not None and self.router.is_ours)

    @property
    def port(self) -> int:
        """The router's TCP port, or the one that it would use."""
        return self.settings.port if self.report is None else self.report["Router"]["Port"]

    @property
    def clear_sources(self) -> tuple[Cidr, ...] | None:
        """Networks of hosts that send frames in clear; None for everybody."""
        if self.report is None or not self.report["Router"]["Encryption"]:
            return None
        return parse_trusted_subnets(",".join(self.report["Router"]["TrustedSubnets"]))

    @property
    def connections(self) -> tuple[LocalConnection, ...]:
        return () if self.report is None else tuple(self.report["Router"]["Connections"])


def read_circumstances(settings: Settings) -> Circumstances:
    """Collect them; Docker and the router may be down."""
    # Docker's SDK is slow to import, and `weave status connections` does without it.
    from weave_cli.deploy.managed_plugin import find_managed
    from weave_cli.engine import lookup
    from weave_cli.engine.client import open_docker

    # Services can be examined even if Docker is down.
    router, plugin, proxy = _find_service(settings.router_container), _find_service(PLUGIN_CONTAINER), None
    client, problem, managed = None, None, None
    try:
        client = open_docker(settings)
        router = router or lookup.find_our_container(client, settings.router_container)
        plugin = plugin or lookup.find_our_container(client, PLUGIN_CONTAINER)
        proxy = lookup.find_our_container(client, PROXY_CONTAINER)
        managed = find_managed(client)
    except DockerError as caught:
        client, problem = None, caught
    report = _read_report(settings)
    return Circumstances(
        settings=settings,
        client=client,
        docker_problem=problem,
        router=router,
        plugin=plugin,
        proxy=proxy,
        managed=managed,
        report=report,
        peers=() if report is None else tuple(read_peers(settings)),
    )


def _find_service(name: str) -> OurContainer | None:
    with suppress(HostError):  # a helper container cannot ask systemd
        return find_service(name)
    return None


def _read_report(settings: Settings) -> Report | None:
    try:
        report: Report = json.loads(RouterClient(settings.http_address).get_report())
        # Another program may use the router's port.
        return report if "Router" in report else None
    except (RouterError, ValueError):
        return None


def read_underlay(around: Circumstances) -> Iterator[tuple[str, int]]:
    """Name and address of each host that we are, or shall be, connected to; IPv4 addresses only."""
    for one in around.connections:
        try:
            yield one["Address"], parse_address(one["Address"].rpartition(":")[0])
        except UsageError:
            continue
