"""What runs on which host, and what is lost with a host. No I/O.

Only containers on weave networks are known. Weave Net publishes nothing but DNS names.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from weave_cli.base.constants import EXTERN_OWNER
from weave_cli.base.plurals import abbreviate
from weave_cli.diagnosis.host_states import Host, HostCondition, natural_key
from weave_cli.diagnosis.limited_names import read_names
from weave_cli.diagnosis.placements import read_placements
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.placements import HostPlacements
from weave_cli.router_api.report.dns import Dns, Key, NamedAddress, list_live_names, map_named_addresses
from weave_cli.router_api.report.reports import Report

#: Views show this instead of the health that a container had when its host was last heard.
UNREACHABLE: Final = "unreachable"
_RUNNING: Final = "running"
_STOPPED: Final = "stopped"
_NOT_CREATED: Final = "not-created"
_CUT_OFF: Final = "cut-off"
_IDLE: Final = (_STOPPED, _NOT_CREATED, _CUT_OFF)
_UNKNOWN: Final = "unknown"
#: A service has the first of these states that any of its containers has.
_STATES: Final = (
    *(UNREACHABLE, Health.UNHEALTHY, Health.PAUSED, Health.STOPPING, Health.STARTING),
    *(_UNKNOWN, _RUNNING, Health.HEALTHY),
)
_MAX_NAMED: Final = 8
#: The data path carries traffic to a stopped router's host for this long.
_LINGER_S: Final = 60


class Container(NamedTuple):
    id: str
    name: str
    state: str


@dataclass(slots=True)
class Service:
    """A service on one host, or a container that belongs to none."""

    project: str
    name: str
    host: Host
    containers: list[Container] = field(default_factory=list)
    networks: set[str] = field(default_factory=set)
    idle_state: str = _STOPPED
    """Its state while none of its containers runs on a weave network."""

    @property
    def label(self) -> str:
        return f"{self.project}/{self.name}" if self.project else self.name

    @property
    def state(self) -> str:
        if _is_unreachable(self.host):
            return UNREACHABLE
        if self.host.is_restarting:
            return _UNKNOWN
        states = {container.state for container in self.containers}
        return next((state for state in _STATES if state in states), self.idle_state)


def _is_unreachable(host: Host) -> bool:
    if host.is_restarting and (host.seconds or 0) < _LINGER_S:
        return False
    return host.state in (HostCondition.NOT_RESPONDING, HostCondition.REFUSED, HostCondition.GONE)


def find_unreachable(hosts: Iterable[Host]) -> set[str]:
    """Return the peer names of the hosts whose containers this host cannot reach."""
    return {host.key for host in hosts if _is_unreachable(host)}


def assess_addresses(dns: Dns, unreachable: Set[str]) -> dict[Key, NamedAddress]:
    """Like `map_named_addresses`, but mark what is on unreachable hosts. External addresses are not."""
    rows = map_named_addresses(dns)
    for (origin, owner, _), row in rows.items():
        if origin in unreachable and owner != EXTERN_OWNER:
            row.health = UNREACHABLE
    return rows


def list_services(report: Report, others: Sequence[Host]) -> list[Service]:
    """List the services of this host and of `others`, sorted by project, name and host."""
    if (dns := read_names(report)) is None:
        return []
    own = Host(key=report["Router"]["Name"], label=report["Router"]["NickName"])
    hosts = {host.key: host for host in (own, *others)}
    services: dict[tuple[str, str, str], Service] = {}
    for origin, project, name, networks, container in _list_parts(dns):
        if host := hosts.get(origin):  # otherwise it has been removed from the mesh
            service = services.setdefault((origin, project, name), Service(project, name, host))
            service.networks.update(networks)
            if container:
                state = UNREACHABLE if _is_unreachable(host) else container.state
                service.containers.append(container._replace(state=state))
    for origin, placed in read_placements(report).items():
        for project, name, state in _list_placed(placed) if origin in hosts else ():
            new = Service(project, name, hosts[origin], idle_state=state)
            if services.setdefault((origin, project, name), new) is not new and state == _CUT_OFF:
                services[origin, project, name].idle_state = state
    return sorted(
        services.values(),
        key=lambda each: (not each.project, each.project, each.name, natural_key(each.host.label)),
    )


def _list_placed(host: HostPlacements) -> Iterator[tuple[str, str, str]]:
    """Yield project, service, and the state that it has if no container of it is known."""
    for placement in host.placements:
        on_weave = (name for name, service in placement.here.items() if service.is_on_weave)
        yield from ((placement.project, name, _NOT_CREATED) for name in on_weave)
    yield from ((cut.project, cut.service, _CUT_OFF) for cut in host.cut_offs)


def _list_parts(dns: Dns) -> Iterator[tuple[str, str, str, list[str], Container | None]]:
    """Yield host, project, service and network IDs for each container and each Compose service."""
    seen = set()
    for is_current, records in ((True, dns.get("Containers", ())), (False, dns.get("FormerContainers", ()))):
        for record in records:
            seen.add((record["Origin"], record["ContainerID"]))
            state = _RUNNING if record["Health"] == Health.NONE else record["Health"]
            container = Container(record["ContainerID"], record["Name"], state if is_current else _UNKNOWN)
            networks = [endpoint["NetworkID"] for endpoint in record["Endpoints"]]
            name = record["Service"] or record["Name"]
            yield record["Origin"], record.get("Project", ""), name, networks, container
    for entry in list_live_names(dns):
        owner = (entry["Origin"], entry["ContainerID"])
        if owner not in seen and not entry["ContainerID"].startswith("weave:"):
            seen.add(owner)
            name = entry["Hostname"].removesuffix(f".{dns['Domain']}").removesuffix(".")
            yield entry["Origin"], "", name, [], Container(entry["ContainerID"], name, _UNKNOWN)
    for row in dns.get("Services", ()):
        if row["Networks"]:  # the others never have a record, so they would always seem stopped
            yield row["Origin"], row["Project"], row["Service"], row["Networks"], None


def map_sole_services(services: Sequence[Service]) -> defaultdict[str, list[str]]:
    """Map peer names to the labels of the services that run on no other reachable host."""
    running = defaultdict(list)
    for service in services:
        if service.state not in (UNREACHABLE, *_IDLE):
            running[service.label].append(service)
    sole = defaultdict(list)
    for service in services:
        has_replica = any(_are_replicas(service, other) for other in running[service.label])
        if service.state not in _IDLE and not has_replica:
            sole[service.host.key].append(service.label)
    return sole


def _are_replicas(first: Service, second: Service) -> bool:
    """Services of one name are unrelated if they are known to be on different networks."""
    are_apart = first.networks and second.networks and first.networks.isdisjoint(second.networks)
    return first is not second and not are_apart


def describe_losses(report: Report, others: Sequence[Host]) -> list[str]:
    """Name the services that are lost with each unreachable host."""
    if not (unreachable := find_unreachable(others)):
        return []
    sole = map_sole_services(list_services(report, others))
    lost = (host for host in others if host.key in unreachable and sole[host.key])
    return [f"lost with {host.label}: {abbreviate(sole[host.key], _MAX_NAMED)}" for host in lost]
