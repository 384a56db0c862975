"""The state that checks share: the Docker client, weave's daemons, and the router's report."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, cached_property

from weave_cli.base.constants import PLUGIN_CONTAINER, PROXY_CONTAINER
from weave_cli.base.errors import DockerError, HostError, RouterError, StoreError
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.peer_facts import PeerFacts, read_peers
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.lost_options import find_config
from weave_cli.deploy.config.values import collect_values, expand_values
from weave_cli.deploy.host_state import Pending
from weave_cli.deploy.systemd.services import find_service
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.report_findings import list_findings
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, DockerSnapshot, open_docker
from weave_cli.engine.container_values import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.host.netlink import netns
from weave_cli.host.netlink.links import Interface
from weave_cli.lifecycle.pending import read_pending
from weave_cli.net.addresses import Cidr, parse_trusted_subnets
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.mesh import LocalConnection
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import STATUS_TIMEOUT_S, RouterClient, RouterHangsError


class DockerRequiredError(Exception):
    """Ends a check that cannot continue while Docker is unreachable."""


@dataclass(frozen=True, kw_only=True)
class CheckContext:
    """The input of all checks."""

    settings: Settings
    report: Report | None
    """The router's report; None if the router is unreachable."""
    client: Docker | None = None
    """The snapshot of Docker that all checks read; None if Docker is unreachable (see docker_error)."""
    docker_error: DockerError | None = None
    router: OurContainer | None = None
    plugin: OurContainer | None = None
    proxy: OurContainer | None = None
    managed: ManagedPlugin | None = None
    """Docker's managed plugin for swarms."""
    peers: tuple[PeerFacts, ...] = ()
    """Other hosts, with what they report about themselves."""
    router_hangs: bool = False
    config: HostConfig = field(default_factory=HostConfig)
    config_error: StoreError | None = None
    """Why the stored configuration cannot be read."""
    pending: Sequence[Pending] = ()

    @cached_property
    def findings(self) -> Sequence[Finding]:
        """Those that follow from the report, as the other views have them."""
        return () if self.report is None else list_findings(self.report, list_hosts(self.report))

    @cached_property
    def read_interfaces(self) -> Callable[[int], Sequence[Interface]]:
        """Read a container's devices by its process ID, once for all checks."""
        return cache(netns.read_interfaces)

    @property
    def docker(self) -> Docker:
        if self.client is None:
            raise DockerRequiredError
        return self.client

    @property
    def ipam(self) -> Ipam | None:
        """The allocator's part of the report; None if there is no router or address allocation is off."""
        return None if self.report is None else self.report.get("IPAM")

    @property
    def router_runs(self) -> bool:
        return self.report is not None

    @property
    def is_launched(self) -> bool:
        return self.report is not None or (self.router is not None and self.router.is_ours)

    @property
    def was_launched(self) -> bool:
        """Whether the router has options, and perhaps a secret, that a fix must keep."""
        return self.is_launched or "router" in self.config.daemons or self.config_error is not None

    @property
    def port(self) -> int:
        """The router's TCP port, or the one that it would use."""
        return self.settings.port if self.report is None else self.report["Router"]["Port"]

    @property
    def clear_sources(self) -> tuple[Cidr, ...] | None:
        """Subnets of the hosts that send unencrypted frames; None if all hosts do."""
        if self.report is None or not self.report["Router"]["Encryption"]:
            return None
        return parse_trusted_subnets(",".join(self.report["Router"]["TrustedSubnets"]))

    @property
    def connections(self) -> tuple[LocalConnection, ...]:
        return () if self.report is None else tuple(self.report["Router"]["Connections"])


def read_context(settings: Settings) -> CheckContext:
    """Collect the context; Docker and the router may be down."""
    config = HostConfig()
    config_error = None
    try:
        config = read_config() or config
    except StoreError as error:
        config_error = error
    # Check the ports and the bridge that a relaunch with the same variables would use.
    values = {**config.values("router"), **collect_values(LaunchOptions(), settings)}
    _, settings = expand_values(values, settings)
    # Services can be examined even if Docker is down.
    router = _find_service(settings.router_container)
    plugin = _find_service(PLUGIN_CONTAINER)
    proxy = None
    client: Docker | None = None
    docker_error = None
    managed = None
    pending: Sequence[Pending] = ()
    report, router_hangs = _read_report(settings)
    try:
        client = DockerSnapshot(open_docker(settings))
        router = router or lookup.find_our_container(client, settings.router_container)
        plugin = plugin or lookup.find_our_container(client, PLUGIN_CONTAINER)
        proxy = lookup.find_our_container(client, PROXY_CONTAINER)
        managed = lookup.find_managed(client)
        config = find_config(client, settings)  # the file may be lost
        with suppress(HostError):  # systemd does not respond
            pending = () if router_hangs else read_pending(client, settings)  # it calls the router
    except StoreError as error:
        config_error = error
    except DockerError as error:
        client = None
        docker_error = error
    return CheckContext(
        settings=settings,
        client=client,
        docker_error=docker_error,
        router=router,
        plugin=plugin,
        proxy=proxy,
        managed=managed,
        config=config,
        config_error=config_error,
        pending=pending,
        report=report,
        router_hangs=router_hangs,
        peers=() if report is None else tuple(read_peers(settings)),
    )


def refresh_context(context: CheckContext) -> CheckContext:
    """Take a new snapshot, and read the report again unless the router has not responded the first time."""
    report = context.report and _read_report(context.settings)[0]
    client = context.client
    if isinstance(client, DockerSnapshot):
        client = DockerSnapshot(client.live)
    return replace(context, client=client, report=report or context.report)


def _find_service(name: str) -> OurContainer | None:
    with suppress(HostError):  # a helper container cannot reach systemd
        return find_service(name)
    return None


def _read_report(settings: Settings) -> tuple[Report | None, bool]:
    """Return the router's report, if any, and whether the router hangs."""
    try:
        report = RouterClient(settings.http_address, timeout_s=STATUS_TIMEOUT_S).read_report()
        # Another program may use the router's port.
        return report if "Router" in report else None, False
    except (RouterError, ValueError) as error:
        return None, isinstance(error, RouterHangsError)
