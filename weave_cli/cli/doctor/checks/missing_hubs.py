"""Finds a reverse proxy that is not a hub, as after a console recreated it without its endpoint options.

Only the operator can say which container is a hub, so each fix is a decision.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.attach.records import list_name_scopes
from weave_cli.base.constants import DISCOVERY_DIRECTORY
from weave_cli.base.errors import RouterError
from weave_cli.base.escaping import join_words
from weave_cli.base.fixes import advise, decide
from weave_cli.cli.doctor.checks.docker_dns import format_names
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, merge_by_cause, note, warning
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.container_values import NetworkEndpoint, RunningContainer, mounts_from
from weave_cli.engine.lookup import list_container_rows, list_network_rows
from weave_cli.net.roles import HUB_OPTION, Role
from weave_cli.router_api.network_calls import list_host_copies
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import HostCopy
from weave_cli.router_api.sync import RouterClient

_WHY: Final = f"the hub is not running, or was recreated without {HUB_OPTION}, as by Portainer's editor"
_COST: Final = "A hub reaches every container there, and reconnecting it ends its connections"
_WEB_PORTS: Final = (80, 443)

#: A container's name, its endpoint, and its row in `docker ps`.
Spoke = tuple[str, NetworkEndpoint, ContainerRow | None]


def check_hubs(context: CheckContext, containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    scopes = list_name_scopes(context.docker)
    if not context.router_runs or not any(scope.isolates_containers for scope in scopes.values()):
        return
    rows = {row["Id"]: row for row in list_container_rows(context.docker)}
    spokes: dict[str, list[Spoke]] = {}
    for container in containers:
        for endpoint in container.endpoints:
            scope = scopes.get(endpoint.network_id)
            if scope and scope.read_role(endpoint) is Role.SPOKE:
                spoke = container.name, endpoint, rows.get(container.id)
                spokes.setdefault(endpoint.network_name, []).append(spoke)
    internal = {row["Name"] for row in list_network_rows(context.docker) if row.get("Internal")}
    api = RouterClient(context.settings.http_address)
    entries: list[tuple[object, str, Finding]] = []
    for network in sorted(spokes):
        with suppress(RouterError):  # other checks report a failing router, or a network that it lacks
            hosts = api.send(list_host_copies(network)) or ()
            for finding in find_missing_hub(network, spokes[network], hosts, is_internal=network in internal):
                # All networks lose their hub with its host. Only a fix that names a container differs.
                entries.append((finding.fix, network, finding))
    yield from merge_by_cause(entries)


def find_missing_hub(
    network: str, spokes: Sequence[Spoke], hosts: Sequence[HostCopy], *, is_internal: bool
) -> Iterator[Finding]:
    """Name the `spokes` of this host that look like a reverse proxy. `hosts` has the state of all hosts."""
    code = "containers.no-hub"
    has_no_hub = not any(map(_may_have_hub, hosts)) and sum(len(host["containers"]) for host in hosts) > 1
    hub_may_be_offline = any(host["state"] == CopyState.OFFLINE for host in hosts)
    is_reported = False
    for name, endpoint, row in spokes:
        reads_discovery = row is not None and mounts_from(row, f"{DISCOVERY_DIRECTORY}/{network}")
        fix = decide(_COST, _format_reconnect(name, endpoint), when=f"If {name} is meant to be a hub")
        is_proxy = reads_discovery or (_serves_web(row, is_internal=is_internal) and not hub_may_be_offline)
        if has_no_hub and is_proxy:
            is_reported = True
            yield warning(
                code,
                f"network {network} has no hub, so container {name} reaches no other container there",
                why=_WHY,
                fix=fix,
            )
        elif reads_discovery:
            yield note(
                code,
                f"container {name} reads the discovery of network {network}, but is not a hub",
                why="it reaches only the hubs among the containers that it finds",
                fix=fix,
            )
    if has_no_hub and not is_reported:
        names = format_names([name for name, _, _ in spokes])
        yield note(
            code,
            f"network {network} has no hub, so these containers reach no other one there: {names}",
            why=_WHY,
            fix=advise(
                f"Start the hub, or on its host, connect it again with --driver-opt {HUB_OPTION}=true."
            ),
        )


def _may_have_hub(host: HostCopy) -> bool:
    if host["state"] == CopyState.OFFLINE:
        return False
    is_complete = host["containerCount"] == len(host["containers"])
    return not is_complete or bool(host["exposure"]) or any(entry["hub"] for entry in host["containers"])


def _serves_web(row: ContainerRow | None, *, is_internal: bool) -> bool:
    """Whether a container publishes the ports of a reverse proxy.

    Sites that each publish a port of their own need no hub. But an internal network has no use without one.
    """
    published = (port for port in (row and row.get("Ports")) or () if port.get("PublicPort"))
    return any(
        port["PublicPort"] in _WEB_PORTS or (is_internal and port["PrivatePort"] in _WEB_PORTS)
        for port in published
    )


def _format_reconnect(name: str, endpoint: NetworkEndpoint) -> str:
    """Docker forgets the settings of an endpoint when it disconnects it."""
    options = [f"--alias={alias}" for alias in endpoint.aliases]
    options += [f"--link={link}" for link in endpoint.links]
    if endpoint.is_fixed:
        options.append(f"--ip={endpoint.address}")
    if endpoint.is_fixed6:
        options.append(f"--ip6={endpoint.address6}")
    target = [endpoint.network_name, name]
    connect = ["docker", "network", "connect", "--driver-opt", f"{HUB_OPTION}=true", *options, *target]
    return f"docker network disconnect {join_words(target)} && {join_words(connect)}"
