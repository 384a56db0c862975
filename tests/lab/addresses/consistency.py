"""Invariants of a mesh, checked against the state that `observation` reads.

Each rule compares two of Docker, kernel and router, and returns a Fault for each disagreement.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from tests.placements import Placement

#: Owner of addresses from `weave expose`, in the router's table.
EXPOSED: Final = "weave:expose"
#: Label that the random steps give to containers created through the proxy.
PROXIED: Final = "proxied"


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """A device in a network namespace."""

    name: str
    mac: str
    mtu: int
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """Docker's view of a container on a weave network."""

    id: str
    network: str
    address: str
    """Empty while the container is stopped."""
    mac: str
    wanted: str = ""
    """From `--ip`."""
    former: str = ""
    """The last address, which a stopped container keeps."""
    was_pruned: bool = False
    """The network was removed since the container ran, so its last address is only a preference."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    name: str
    id: str
    is_running: bool
    pid: int = 0
    always_restarts: bool = False
    is_proxied: bool = False
    ran_unobserved: bool = False
    """It started and stopped between two observations, so its last addresses are unknown."""
    maybe_kept: frozenset[str] = frozenset()
    """Former addresses that it may have lost: its replacement has used them, or its host was removed."""
    network_count: int = 0
    """All Docker networks, including those of other drivers."""
    settings: frozenset[str] = frozenset()
    """All its Docker networks, with the aliases and the fixed address on each, in words."""
    refused_settings: frozenset[str] = frozenset()
    """Those of failed connects while it runs. Docker lists them, but has not saved them."""
    endpoints: tuple[Endpoint, ...] = ()
    interfaces: tuple[Interface, ...] = ()
    """The weave interfaces, according to the kernel."""

    @property
    def addresses(self) -> frozenset[str]:
        """The addresses according to the kernel."""
        return frozenset(address for interface in self.interfaces for address in interface.addresses)

    @property
    def kept(self) -> frozenset[str]:
        """The addresses reserved for the container while it is stopped."""
        return frozenset(endpoint.former for endpoint in self.endpoints if endpoint.former)

    @property
    def wanted(self) -> frozenset[str]:
        return frozenset(endpoint.wanted for endpoint in self.endpoints if endpoint.wanted)


@dataclass(frozen=True, slots=True, kw_only=True)
class RingPart:
    """A segment of the address range and the peer that owns it."""

    first: int
    size: int
    peer: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Host:
    name: str
    containers: tuple[Container, ...]
    devices: frozenset[str]
    """Names of the host's veth devices for containers on weave."""
    bridge_mtu: int
    exposed: frozenset[str]
    """Addresses of the bridge."""
    peer: str
    allocation_range: str
    ring: tuple[RingPart, ...]
    owned: Mapping[str, frozenset[str]]
    """The router's allocations by owner: a container ID, or the address itself if Docker requested it."""
    named: Mapping[str, frozenset[str]]
    """weaveDNS records that this host's router registered: addresses by container."""
    networks: Mapping[str, Placement] = field(default_factory=dict)
    """The router's shared networks, without removed ones."""
    subnets: Mapping[str, str] = field(default_factory=dict)
    """Docker's copies of the shared networks."""
    troubled_networks: frozenset[str] = frozenset()
    """The shared networks for which the router reports a problem."""
    overlapping_networks: frozenset[str] = frozenset()
    """The shared networks for which it reports an overlap with an older one. They may get no addresses."""

    @property
    def used(self) -> frozenset[str]:
        """The addresses that containers have, request, keep or may keep."""
        return frozenset[str]().union(
            *(each.addresses | each.wanted | each.maybe_kept | each.kept for each in self.containers)
        )

    @property
    def unexplained(self) -> frozenset[str]:
        """The addresses allocated for Docker that no container has, requests or is known to keep."""
        return frozenset(owner for owner, addresses in self.owned.items() if owner in addresses) - self.used


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """A violation of the rule named `rule`. Two faults are equal if they concern the same thing."""

    rule: str
    host: str
    about: str
    text: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.host}: {self.text}"


#: Rules that may be violated temporarily, until reconciliation has run.
EVENTUAL: Final = frozenset({"leftover address", "leftover device", "leftover name", "missing name", "ring"})
#: Rules that no host may violate even for a moment. Only an observation that mixes two moments shows that.
IMMEDIATE: Final = frozenset({"shared IP address", "shared MAC address"})


def list_maybe_kept(container: Container, containers: Collection[Container]) -> frozenset[str]:
    """The next `maybe_kept` of a container, which may be the backup from an interrupted edit."""
    if container.is_running or not container.endpoints:
        return frozenset()
    maybe_kept = container.maybe_kept
    for other in containers:
        if container.name == f"{other.name}-old":
            maybe_kept |= container.kept & other.addresses
            maybe_kept -= other.wanted & other.addresses
        else:
            maybe_kept -= other.addresses
    return maybe_kept


def find_faults(hosts: Sequence[Host]) -> list[Fault]:
    """Return all faults. `hosts` must include every running host of the mesh."""
    return [
        *_find_shared(hosts),
        *_find_granted_twice(hosts),
        *_find_taken(hosts),
        *_find_ring_faults(hosts),
        *(fault for host in hosts for rule in _RULES for fault in rule(host)),
    ]


def _find_shared(hosts: Sequence[Host]) -> Iterator[Fault]:
    """No two containers have the same IP or MAC address."""
    users: defaultdict[tuple[str, str], list[tuple[str, str]]] = defaultdict(list)
    for host in hosts:
        for address in host.exposed:
            users["IP address", address].append((host.name, EXPOSED))
        for container in host.containers:
            for interface in container.interfaces:
                users["MAC address", interface.mac].append((host.name, container.name))
                for address in interface.addresses:
                    users["IP address", address].append((host.name, container.name))
    for (kind, address), holders in users.items():
        if len(holders) > 1:
            listing = ", ".join(f"{name} on {host}" for host, name in holders)
            yield Fault(
                rule=f"shared {kind}", host=holders[0][0], about=address, text=f"{address} is at {listing}"
            )


def _find_granted_twice(hosts: Sequence[Host]) -> Iterator[Fault]:
    """No address is in the tables of two routers."""
    tables: defaultdict[str, list[str]] = defaultdict(list)
    for host in hosts:
        for address in {address for addresses in host.owned.values() for address in addresses}:
            tables[address].append(host.name)
    for address, names in tables.items():
        if len(names) > 1:
            yield Fault(
                rule="granted twice",
                host=names[0],
                about=address,
                text=f"{address} is given out by the routers of {', '.join(names)}",
            )


def _find_taken(hosts: Sequence[Host]) -> Iterator[Fault]:
    """The address of a stopped container goes only to one that requests it explicitly, or takes its name."""
    reserved = {
        endpoint.former: (host.name, container.name)
        for host in hosts
        for container in host.containers
        if not container.is_running
        for endpoint in container.endpoints
        if endpoint.former and not endpoint.was_pruned
    }
    for host in hosts:
        for container in host.containers:
            for address in (container.addresses - container.wanted) & reserved.keys():
                if reserved[address] == (host.name, f"{container.name}-old"):  # an interrupted edit
                    continue
                owner = " on ".join(reversed(reserved[address]))
                yield Fault(
                    rule="taken",
                    host=host.name,
                    about=address,
                    text=f"{container.name} was given {address}, that of {owner}, which is stopped",
                )


def _find_ring_faults(hosts: Sequence[Host]) -> Iterator[Fault]:
    """All routers have the same ring, and allocate only from their own segments."""
    for host in hosts:
        if host.ring != hosts[0].ring:
            yield Fault(
                rule="ring", host=host.name, about="ring", text=f"has another ring than {hosts[0].name}"
            )
        inside = IPv4Network(host.allocation_range)
        for address in {address for addresses in host.owned.values() for address in addresses}:
            number = int(IPv4Address(address))
            owner = next(
                (part.peer for part in host.ring if part.first <= number < part.first + part.size), ""
            )
            if IPv4Address(address) in inside and owner != host.peer:
                yield Fault(
                    rule="ring",
                    host=host.name,
                    about=address,
                    text=f"gave out {address}, which belongs to {owner or 'nobody'}",
                )


def _check_endpoints(host: Host) -> Iterator[Fault]:
    """A running container has the address that Docker reports, which matches its `--ip`."""
    for container in host.containers:
        if not container.is_running:
            continue
        for endpoint in container.endpoints:
            about = f"{container.name} on {endpoint.network}"
            if not endpoint.id:
                continue  # Docker remembers a connect that was refused.
            if not endpoint.address:
                yield Fault(
                    rule="no address", host=host.name, about=about, text=f"{about} runs without an address"
                )
            elif (endpoint.mac, endpoint.address) not in {
                (interface.mac, address)
                for interface in container.interfaces
                for address in interface.addresses
            }:
                has = (
                    "; ".join(
                        f"{interface.mac} {' '.join(interface.addresses)}"
                        for interface in container.interfaces
                    )
                    or "nothing"
                )
                yield Fault(
                    rule="no address",
                    host=host.name,
                    about=about,
                    text=f"{about} has {endpoint.mac} {endpoint.address} in Docker, {has} in the kernel",
                )
            if endpoint.wanted and endpoint.address and endpoint.wanted != endpoint.address:
                yield Fault(
                    rule="wrong address",
                    host=host.name,
                    about=about,
                    text=f"{about} has {endpoint.address} instead of --ip {endpoint.wanted}",
                )


def _check_proxied(host: Host) -> Iterator[Fault]:
    """A running container that was created through the proxy has exactly one address."""
    for container in host.containers:
        if container.is_proxied and container.is_running and len(container.addresses) != 1:
            yield Fault(
                rule="not attached",
                host=host.name,
                about=container.name,
                text=f"{container.name} has the addresses {sorted(container.addresses)}",
            )


def _check_mtu(host: Host) -> Iterator[Fault]:
    """No container's MTU exceeds that of the bridge."""
    for container in host.containers:
        for interface in container.interfaces:
            if interface.mtu > host.bridge_mtu:
                yield Fault(
                    rule="mtu",
                    host=host.name,
                    about=container.name,
                    text=f"{container.name} has MTU {interface.mtu}, the bridge {host.bridge_mtu}",
                )


def _check_table(host: Host) -> Iterator[Fault]:
    """The router's table has all addresses that are in use, and no others."""
    known = {address for addresses in host.owned.values() for address in addresses}
    for container in host.containers:
        for address in container.addresses - known:
            yield Fault(
                rule="unknown to the router",
                host=host.name,
                about=address,
                text=f"{container.name} has {address}, which the router considers free",
            )
    ids = {container.id for container in host.containers if container.is_running}
    used, unexplained = host.used, host.unexplained
    is_leaking = len(unexplained) > _count_unknown_addresses(host, known)
    for owner, addresses in host.owned.items():
        if owner == EXPOSED:
            # A `weave expose` that is interrupted leaves its address to the next one.
            left = addresses - host.exposed if host.exposed else frozenset()
        elif owner in ids or (owner in unexplained and not is_leaking):
            continue
        else:
            left = addresses if len(owner) == 64 else addresses - used
        for address in left:
            yield Fault(
                rule="leftover address",
                host=host.name,
                about=address,
                text=f"{address} is reserved for {owner} but unused",
            )


def _count_unknown_addresses(host: Host, allocated: Collection[str]) -> int:
    """How many addresses the router may be keeping for containers whose last run was not observed."""
    return sum(
        not endpoint.wanted and endpoint.former not in allocated
        for container in host.containers
        if container.ran_unobserved
        for endpoint in container.endpoints
    )


def _check_devices(host: Host) -> Iterator[Fault]:
    """Each veth device of the host belongs to a running container."""
    running = [container for container in host.containers if container.is_running]
    expected = {f"vethwl{endpoint.id[:9]}" for container in running for endpoint in container.endpoints}
    expected |= {f"vethwepl{container.pid}" for container in running}
    for device in host.devices - expected:
        yield Fault(
            rule="leftover device", host=host.name, about=device, text=f"{device} leads to no container"
        )


def _check_names(host: Host) -> Iterator[Fault]:
    """weaveDNS has records for exactly the containers that run on weave's Docker networks."""
    by_id = {container.id: container for container in host.containers if container.is_running}
    for owner, addresses in host.named.items():
        container = by_id.get(owner)
        for address in addresses - (container.addresses if container else frozenset()):
            yield Fault(
                rule="leftover name",
                host=host.name,
                about=f"{owner[:12]} {address}",
                text=f"weaveDNS leads to {address} for {container.name if container else owner[:12]}",
            )
    for container in by_id.values():
        for endpoint in container.endpoints:
            if endpoint.address and endpoint.address not in host.named.get(container.id, ()):
                yield Fault(
                    rule="missing name",
                    host=host.name,
                    about=container.name,
                    text=f"weaveDNS does not lead to {container.name} at {endpoint.address}",
                )


_RULES: Final = (_check_endpoints, _check_proxied, _check_mtu, _check_table, _check_devices, _check_names)
