"""Checks of user containers: interfaces, addresses, networks, and whether they are waiting for the proxy."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from itertools import chain, combinations
from pathlib import Path
from typing import Final

from weave_cli.attach.address_fixes import (
    advise_on_registration,
    advise_on_replacement,
    format_container_restart,
)
from weave_cli.attach.address_use import list_unrecorded, list_used, sort_owners_first
from weave_cli.base.constants import (
    GUEST_LINK,
    PLUGIN_DRIVERS,
    PROXY_CONTAINER,
    WAIT_PROGRAM,
    WAIT_TIMEOUT_S,
    host_link,
)
from weave_cli.base.docker_service import advise_on_docker_restart, find_docker_service
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import format_count
from weave_cli.base.processes import PROC, read_name
from weave_cli.cli.doctor.checks.docker_answers import check_docker_answers
from weave_cli.cli.doctor.checks.duplicates import check_docker_ipam, check_duplicates
from weave_cli.cli.doctor.checks.missing_hubs import check_hubs
from weave_cli.cli.doctor.checks.multicast import check_multicast
from weave_cli.cli.doctor.checks.placements import check_placements
from weave_cli.cli.doctor.checks.published_ports import check_published_ports
from weave_cli.cli.doctor.checks.second_copies import check_second_copies
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.diagnosis.address_use import UnrecordedAddress, UsedAddress, find_shared
from weave_cli.diagnosis.decisions import advise_on_fixed_mtu
from weave_cli.diagnosis.findings import Finding, failure, ok, warning
from weave_cli.diagnosis.mtu import ADJUST_BY_PLUGIN
from weave_cli.engine import lookup
from weave_cli.engine.attachments import has_endpoint, list_driver_networks
from weave_cli.engine.connection.client import Docker, get_live
from weave_cli.engine.container_values import RunningContainer, read_endpoints
from weave_cli.engine.lookup import map_network_members
from weave_cli.engine.network_references import is_created_on
from weave_cli.engine.restarts.restart_advice import advise_on_change
from weave_cli.host.devices.guest_mtu import LargerMtu, find_larger_mtus, has_ipv6_address
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import Cidr, format_address, parse_cidr
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.sync import RouterClient

#: Name prefix of the host ends of weave's veth pairs.
_VETH_PREFIX: Final = "vethw"
_START_PROXY: Final = paste(Safe.RECREATE, "proxy")


def check_containers(context: CheckContext) -> Iterator[Finding]:
    client = context.docker
    running = lookup.list_running(client)
    with_network = [container for container in running if container.has_own_network]
    yield from check_mtus(with_network)
    yield from check_interfaces(context, with_network)
    problems = context.report.get("NetworkProblems", ()) if context.report else ()
    unrecorded: Sequence[UnrecordedAddress] = ()
    used: Sequence[UsedAddress] = ()
    if context.ipam:
        used = list_used(client)
        api = RouterClient(context.settings.http_address)
        unrecorded = list_unrecorded(get_live(client), api, used)
        yield from check_addresses(client, sort_owners_first(api, used), unrecorded, context.ipam, problems)
    explained = {entry.used.container for entry in unrecorded}
    yield from _check_endpoints(
        client, [container for container in with_network if container.name not in explained], problems
    )
    yield from check_duplicates(context, used, reported={entry.used.cidr.address for entry in unrecorded})
    yield from check_docker_ipam(context)
    yield from _check_networks(client)
    yield from check_docker_answers(context, with_network)
    yield from check_second_copies(context)
    yield from check_placements(context)
    yield from check_hubs(context, with_network)
    yield from check_multicast(context, with_network)
    yield from check_published_ports(client, with_network)
    waiting = sorted(
        container.name for container in running if container.is_proxied and _is_waiting(container.pid)
    )
    yield from check_proxied(lookup.list_proxied(client), waiting, proxy_is_ready=find_proxy() is not None)


def check_mtus(containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    """Check all interfaces on the bridge, including those of Docker with `--bridge=weave`, LXC or podman."""
    for larger in find_larger_mtus():
        names = (container.name for container in containers if larger.is_of(container.pid))
        yield _explain_mtu(next(names, None), larger)


def _explain_mtu(container: str | None, larger: LargerMtu) -> Finding:
    if larger.bridge_mtu < MIN_IPV6_MTU and has_ipv6_address(larger):
        fix = advise("With a lower MTU, it cannot start again.") + advise_on_fixed_mtu(MIN_IPV6_MTU)
    elif container is None and larger.port.startswith(_VETH_PREFIX):
        fix = advise(f"in that container: ip link set {quote_word(larger.interface)} mtu {larger.bridge_mtu}")
    elif container and larger.interface == GUEST_LINK:
        fix = paste(Safe.SET_PORT_MTU, container, larger.interface, larger.port, str(larger.bridge_mtu))
    elif container and larger.port.startswith(_VETH_PREFIX):
        fix = ADJUST_BY_PLUGIN
    else:
        when = f'After setting "mtu": {larger.bridge_mtu} in {find_docker_service().config_file}'
        fix = ADJUST_BY_PLUGIN + advise("Or configure Docker's own network.")
        fix += advise_on_docker_restart(when=when)
    name = container or f"on port {larger.port}"
    return warning(
        "containers.mtu",
        f"container {name} has an MTU of {larger.mtu}, but its network allows {larger.bridge_mtu}",
        why="larger packets are retransmitted or lost",
        fix=fix,
    )


def check_interfaces(context: CheckContext, containers: Sequence[RunningContainer]) -> Iterable[Finding]:
    count = 0
    findings = list[Finding]()
    for container in containers:
        with suppress(ProcessLookupError):
            weave_links = {
                link.name: link.addresses for link in context.read_interfaces(container.pid) if link.is_guest
            }
            count += any(weave_links.values())
            findings += (
                warning(
                    "containers.twice",
                    f"container {container.name} is attached twice: {attached} by attach or the proxy,"
                    f" {plugged} by the plugin",
                    why="replies may leave through the wrong interface and be dropped",
                    fix=decide(
                        f"This ends its connections on {attached}",
                        f"weave detach {attached} {container.name}",
                    ),
                )
                for attached in weave_links.pop(GUEST_LINK, ())
                for plugged in chain(*weave_links.values())
                if attached.network.overlaps(plugged.network)
            )
    return findings or [ok("containers.twice", f"{format_count(count, 'container')}, none attached twice")]


def check_addresses(
    client: Docker,
    used: Sequence[UsedAddress],
    unrecorded: Sequence[UnrecordedAddress],
    ipam: Ipam | None = None,
    problems: Sequence[NetworkProblem] = (),
) -> Iterator[Finding]:
    code = "containers.address"
    shared = tuple(find_shared(used))
    for address, other in shared:
        yield failure(
            code,
            f"{address.user} and {other.user} have the same address {address.ip}",
            why="connections may reach either of them",
            fix=advise_on_replacement(client, other, ipam, problems),
        )
    for entry in unrecorded:
        address = entry.used
        if entry.holder is None:
            yield failure(
                code,
                f"the router does not know that {address.user} has the address {address.ip}",
                why="it may allocate the address to another container",
                fix=advise_on_registration(client, address, problems),
            )
        else:
            yield failure(
                code,
                f"{address.user} has the address {address.ip}, which belongs to {entry.holder}",
                why="a container on that host may have the same address, and connections may reach either",
                fix=advise_on_replacement(client, address, ipam, problems),
            )
    if used and not shared and not unrecorded:
        yield ok(code, f"{format_count(len(used), 'address')} in use, all recorded by the router")


def _check_endpoints(
    client: Docker, containers: Sequence[RunningContainer], problems: Sequence[NetworkProblem]
) -> Iterator[Finding]:
    """Find containers that Docker lists on one of our networks, although their interface is gone."""
    ours = {net.id for net in list_driver_networks(client) if net.driver in PLUGIN_DRIVERS}
    for container in containers:
        for endpoint in container.endpoints:
            if endpoint.network_id not in ours or is_link_present(host_link(endpoint.id)):
                continue
            with suppress(ProcessLookupError):
                # Weave Net's plugin gave its ports other names.
                present = {
                    format_address(cidr.address)
                    for link in read_interfaces(container.pid)
                    for cidr in link.addresses
                }
                # Docker 20.10 also lists endpoints that it failed to connect.
                if endpoint.address not in present and has_endpoint(
                    get_live(client), endpoint.network_id, endpoint.id
                ):
                    yield failure(
                        "containers.interface",
                        f"container {container.name} has lost its interface"
                        f" on network {endpoint.network_name}",
                        why=f"it is unreachable at {endpoint.address}",
                        fix=format_container_restart(client, container.name, endpoint.network_name, problems),
                    )


def _check_networks(client: Docker) -> Iterator[Finding]:
    """Check all containers on plugin networks for overlapping subnets, which the plugin cannot prevent."""
    networks = {net.id: net for net in list_driver_networks(client) if "." in net.subnet}
    plugin_networks = [net for net in networks.values() if net.driver in PLUGIN_DRIVERS]
    members = {net.name: map_network_members(client, net.id) for net in plugin_networks}
    rows = [
        row
        for row in lookup.list_container_rows(client, all=True)
        if any(net.id == entry.network_id for net in plugin_networks for entry in read_endpoints(row))
    ]
    # The list omits networks that the container failed to connect to.
    for details in lookup.inspect_rows(client, rows).details:
        if details["HostConfig"].get("AutoRemove"):
            continue  # the fix needs a stop, after which there is nothing left to start
        configured = [
            networks[entry["NetworkID"]]
            for entry in details["NetworkSettings"]["Networks"].values()
            if entry.get("NetworkID") in networks
        ]
        is_running = details["State"]["Running"]
        if is_running:
            connected = {name for name, ids in members.items() if details["Id"] in ids}
        else:
            connected = {net.name for net in configured if is_created_on(details, net.name)}
        subnets = {net.name: parse_cidr(net.subnet) for net in configured}
        yield from check_overlaps(
            client, details["Name"].removeprefix("/"), subnets, connected, is_running=is_running
        )


def check_overlaps(
    client: Docker, container: str, subnets: Mapping[str, Cidr], connected: Set[str], *, is_running: bool
) -> Iterator[Finding]:
    """Warn if a container is configured for networks whose subnets overlap.

    `subnets` has all networks in the container's settings; Docker keeps one even if connecting fails.
    """
    # The network to give up sorts last: one that is not connected, else the smaller subnet.
    names = sorted(subnets, key=lambda name: (name not in connected, subnets[name].prefix_len))
    for kept, surplus in combinations(names, 2):
        if subnets[kept].network.overlaps(subnets[surplus].network):
            disconnect = f"docker network disconnect {surplus} {container}"
            cost = f"This takes {container} off network {surplus} for good"
            yield warning(
                "containers.overlap",
                f"container {container} is configured for networks {kept} ({subnets[kept]}) and {surplus}"
                f" ({subnets[surplus]}), whose subnets overlap",
                why="Docker will fail to start it again: 'conflicts with existing route'",
                fix=advise_on_change(client, [container], disconnect, cost=cost, networks=())
                if is_running
                else decide(cost, f"{disconnect}; docker start {container}"),
            )


def check_proxied(names: Sequence[str], waiting: Sequence[str], *, proxy_is_ready: bool) -> Iterator[Finding]:
    """Check that containers created through the proxy got their network.

    `names` are the containers created through the proxy, `waiting` those still waiting for the network.
    """
    minutes = WAIT_TIMEOUT_S // 60
    if waiting:
        yield failure(
            "containers.waiting",
            f"the programs of these containers have not started yet: {', '.join(waiting)}",
            why="they were created through the proxy and are waiting for the network; after"
            f" {minutes} minutes they start without it",
            fix=paste(Safe.CONTAINER_LOG, PROXY_CONTAINER) if proxy_is_ready else _START_PROXY,
        )
    elif names and not proxy_is_ready:
        yield warning(
            "containers.proxy",
            f"the proxy is not running, but these containers were created through it: {', '.join(names)}",
            why=f"they start {minutes} minutes late and without the network",
            fix=_START_PROXY + advise("or recreate them without the proxy"),
        )


def _is_waiting(pid: int) -> bool:
    """Whether the proxy's entrypoint is still the first process, or its child with `--init`."""
    with suppress(OSError):
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        return WAIT_PROGRAM in [read_name(PROC / process) for process in (str(pid), *children)]
    return False
