"""Users' containers: their interfaces, addresses and networks, and whether they wait for the proxy."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence, Set
from contextlib import suppress
from itertools import chain, combinations
from pathlib import Path
from typing import Final

from weave_cli.attach.address_use import list_unrecorded, list_used
from weave_cli.base.names import GLOBAL_DRIVER, GUEST_LINK, MESH_DRIVER, WAIT_LIMIT_S, WAIT_PROGRAM
from weave_cli.cli.doctor.checks.duplicates import check_docker_ipam, check_duplicates
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, ok, warning
from weave_cli.deploy.proxy_beacon import find_proxy
from weave_cli.engine import lookup
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.client import Docker, list_container_rows
from weave_cli.engine.facts import RunningContainer
from weave_cli.engine.lookup import inspect_container
from weave_cli.engine.networks import inspect_network
from weave_cli.host.devices.guest_mtu import LargerMtu, find_larger_mtus
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.report.address_use import UnrecordedAddress, UsedAddress, find_shared
from weave_cli.router_api.sync import RouterClient

#: The host ends of pairs that weave made.
_OUR_PAIRS: Final = "vethw"


def check_containers(around: Circumstances) -> Iterator[Finding]:
    client = around.docker
    running = list(lookup.list_running(client))
    with_network = [one for one in running if one.has_own_network]
    yield from check_mtus(with_network)
    yield from check_interfaces(with_network)
    unrecorded: Sequence[UnrecordedAddress] = ()
    if around.ipam:
        used, api = list_used(client), RouterClient(around.settings.http_address)
        unrecorded = list_unrecorded(client, api, used)
        yield from check_addresses(used, unrecorded)
    yield from check_duplicates(around, reported={entry.used.cidr.address for entry in unrecorded})
    yield from check_docker_ipam(around)
    yield from _check_networks(client)
    waiting = sorted(one.name for one in running if one.is_proxied and _still_waits(one.pid))
    yield from check_proxied(lookup.list_proxied(client), waiting, proxy_serves=find_proxy() is not None)


def check_mtus(containers: Sequence[RunningContainer]) -> Iterator[Finding]:
    """Also of interfaces that others made: Docker with `--bridge=weave`, LXC or podman."""
    for larger in find_larger_mtus():
        names = (one.name for one in containers if larger.is_of(one.pid))
        yield _explain_mtu(next(names, f"behind port {larger.port}"), larger)


def _explain_mtu(container: str, larger: LargerMtu) -> Finding:
    if larger.interface == GUEST_LINK:
        # A restart would take the interface of `weave attach` away.
        mend = (
            f"nsenter -t $(docker inspect -f '{{{{.State.Pid}}}}' {container}) -n"
            f" ip link set {larger.interface} mtu {larger.bridge_mtu}"
        )
    elif larger.port.startswith(_OUR_PAIRS):
        mend = f"docker restart {container}"
    else:
        mend = (
            "weave launch-proxy, which lowers it; or, for Docker's own network, write"
            f' "mtu": {larger.bridge_mtu} into /etc/docker/daemon.json, and restart Docker'
        )
    return warning(
        "containers.mtu",
        f"container {container} sends packets of up to {larger.mtu} bytes, its network takes"
        f" {larger.bridge_mtu}",
        why="larger packets have to be sent again, and some are lost",
        mend=mend,
    )


def check_interfaces(containers: Sequence[RunningContainer]) -> Iterable[Finding]:
    count, found = 0, list[Finding]()
    for container in containers:
        with suppress(ProcessLookupError):
            ours = {one.name: one.addresses for one in read_interfaces(container.pid) if one.is_guest}
            count += any(ours.values())
            found += (
                warning(
                    "containers.twice",
                    f"container {container.name} is attached twice: {attached} by attach or the proxy,"
                    f" {plugged} by the plugin",
                    why="replies may leave by the wrong interface and get lost",
                    mend=f"weave detach {container.name}; use the proxy or the plugin for a container,"
                    " not both",
                )
                for attached in ours.pop(GUEST_LINK, ())
                for plugged in chain(*ours.values())
                if attached.network.overlaps(plugged.network)
            )
    return found or [ok("containers.twice", f"{count} containers on the network, each once")]


def check_addresses(
    used: Sequence[UsedAddress], unrecorded: Sequence[UnrecordedAddress]
) -> Iterator[Finding]:
    code, shared = "containers.address", tuple(find_shared(used))
    for one, other in shared:
        yield failure(
            code,
            f"{one.user} and {other.user} have the same address {one.ip}",
            why="connections reach either of them",
            mend=other.replacement,
        )
    for found in unrecorded:
        one = found.used
        if found.holder is None:
            yield failure(
                code,
                f"the router does not know that {one.user} has the address {one.ip}",
                why="it may give the address to another container",
                mend=one.registration,
            )
        else:
            yield failure(
                code,
                f"{one.user} has the address {one.ip}, which belongs to {found.holder}",
                why="a container there may have it, too; connections then reach either of them",
                mend=one.replacement,
            )
    if used and not shared and not unrecorded:
        yield ok(code, f"{len(used)} addresses in use, each recorded by the router")


def _check_networks(client: Docker) -> Iterator[Finding]:
    """Containers on networks of the plugin, also stopped ones. Docker does not call the plugin for this."""
    networks = {one.id: one for one in list_driver_networks(client) if "." in one.subnet}
    ours = [one for one in networks.values() if one.driver in (MESH_DRIVER, GLOBAL_DRIVER)]
    members = {one.name: (inspect_network(client, one.id) or {}).get("Containers") or () for one in ours}
    for row in list_container_rows(client, all=True):
        entries = ((row.get("NetworkSettings") or {}).get("Networks") or {}).values()
        if not any(one.id == entry.get("NetworkID") for one in ours for entry in entries):
            continue
        # The row has no networks that failed to connect.
        facts = inspect_container(client, row["Id"])
        if facts is None:
            continue
        wanted = [
            networks[entry["NetworkID"]]
            for entry in facts["NetworkSettings"]["Networks"].values()
            if entry.get("NetworkID") in networks
        ]
        is_running, created_on = facts["State"]["Running"], facts["HostConfig"]["NetworkMode"]
        if is_running:
            connected = {name for name, ids in members.items() if facts["Id"] in ids}
        else:
            connected = {one.name for one in wanted if created_on in (one.name, one.id)}
        subnets = {one.name: parse_cidr(one.subnet) for one in wanted}
        yield from check_overlaps(facts["Name"].removeprefix("/"), subnets, connected, is_running=is_running)


def check_overlaps(
    container: str, subnets: Mapping[str, Cidr], connected: Set[str], *, is_running: bool
) -> Iterator[Finding]:
    """subnets: of the networks in its settings, where Docker keeps one even if connecting fails."""
    # Last what is to be given up: what it is not connected to, else the smaller subnet.
    names = sorted(subnets, key=lambda name: (name not in connected, subnets[name].prefix_len))
    for kept, surplus in combinations(names, 2):
        if subnets[kept].network.overlaps(subnets[surplus].network):
            disconnect = f"docker network disconnect {surplus} {container}; docker start {container}"
            yield warning(
                "containers.overlap",
                f"container {container} is set to be on networks {kept} ({subnets[kept]}) and {surplus}"
                f" ({subnets[surplus]}), whose subnets overlap",
                why="Docker does not start it again: 'conflicts with existing route'",
                mend=f"docker stop {container}; {disconnect}" if is_running else disconnect,
            )


def check_proxied(names: Sequence[str], waiting: Sequence[str], *, proxy_serves: bool) -> Iterator[Finding]:
    """Containers created through the proxy, and those among them that still wait for their network."""
    minutes = WAIT_LIMIT_S // 60
    if waiting:
        yield failure(
            "containers.waiting",
            f"the programs of these containers have not started yet: {', '.join(waiting)}",
            why="they were made through the proxy, and wait for the network; after"
            f" {minutes} minutes they start without it",
            mend="docker logs weaveproxy" if proxy_serves else "weave launch-proxy",
        )
    elif names and not proxy_serves:
        yield warning(
            "containers.proxy",
            f"no proxy runs, and these containers were made through it: {', '.join(names)}",
            why=f"they start {minutes} minutes late and without the network",
            mend="weave launch-proxy; or create them again without the proxy",
        )


def _still_waits(pid: int) -> bool:
    """Whether the proxy's entrypoint still runs as the first process, or as its child with `--init`."""
    with suppress(OSError):
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        names = [Path(f"/proc/{one}/comm").read_text().strip() for one in (str(pid), *children)]
        return WAIT_PROGRAM in names
    return False
