"""What must be true of all hosts of a mesh, whatever happened before; judges what `observation` read.

Each rule compares two of Docker, kernel and router, and returns a Fault for each thing that they disagree on.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network
from typing import Final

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
    """What Docker says of a container on one of weave's networks."""

    id: str
    network: str
    address: str
    """Empty while the container is stopped."""
    mac: str
    wanted: str = ""
    """From `--ip`."""
    former: str = ""
    """The last address, which a stopped container keeps."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Container:
    name: str
    id: str
    is_running: bool
    pid: int = 0
    always_restarts: bool = False
    is_proxied: bool = False
    endpoints: tuple[Endpoint, ...] = ()
    interfaces: tuple[Interface, ...] = ()
    """Those that lead to weave, as the kernel has them."""

    @property
    def addresses(self) -> frozenset[str]:
        """What the kernel has."""
        return frozenset(address for one in self.interfaces for address in one.addresses)

    @property
    def kept(self) -> frozenset[str]:
        """What nobody else is given while it is stopped."""
        return frozenset(one.former for one in self.endpoints if one.former)

    @property
    def wanted(self) -> frozenset[str]:
        return frozenset(one.wanted for one in self.endpoints if one.wanted)


@dataclass(frozen=True, slots=True, kw_only=True)
class RingPart:
    """A stretch of the allocation range and the peer that owns it."""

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
    """The table of the router: addresses by owner: a container, or for Docker's the address itself."""
    named: Mapping[str, frozenset[str]]
    """weaveDNS records that this host's router registered: addresses by container."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Fault:
    """rule: its name. Two faults are equal if they are about the same thing."""

    rule: str
    host: str
    about: str
    text: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.host}: {self.text}"


#: Rules that may be broken for a while, until somebody has tidied up.
EVENTUAL: Final = frozenset({"leftover address", "leftover device", "leftover name", "missing name", "ring"})


def find_faults(hosts: Sequence[Host]) -> list[Fault]:
    """All faults of these hosts, which have to be all that run in the mesh."""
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
    for (kind, address), found in users.items():
        if len(found) > 1:
            everybody = ", ".join(f"{name} on {host}" for host, name in found)
            yield Fault(
                rule=f"shared {kind}", host=found[0][0], about=address, text=f"{address} is at {everybody}"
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
    """The address of a stopped container is not given to one that has not asked for it."""
    reserved = {
        address: (host.name, container.name)
        for host in hosts
        for container in host.containers
        if not container.is_running
        for address in container.kept
    }
    for host in hosts:
        for container in host.containers:
            for address in (container.addresses - container.wanted) & reserved.keys():
                owner = " on ".join(reversed(reserved[address]))
                yield Fault(
                    rule="taken",
                    host=host.name,
                    about=address,
                    text=f"{container.name} was given {address}, that of {owner}, which is stopped",
                )


def _find_ring_faults(hosts: Sequence[Host]) -> Iterator[Fault]:
    """All routers know the same ring, and give out addresses of their own part only."""
    for host in hosts:
        if host.ring != hosts[0].ring:
            yield Fault(
                rule="ring", host=host.name, about="ring", text=f"has another ring than {hosts[0].name}"
            )
        inside = IPv4Network(host.allocation_range)
        for address in {address for addresses in host.owned.values() for address in addresses}:
            number = int(IPv4Address(address))
            owner = next((one.peer for one in host.ring if one.first <= number < one.first + one.size), "")
            if IPv4Address(address) in inside and owner != host.peer:
                yield Fault(
                    rule="ring",
                    host=host.name,
                    about=address,
                    text=f"gave out {address}, which belongs to {owner or 'nobody'}",
                )


def _check_endpoints(host: Host) -> Iterator[Fault]:
    """A running container has the address that Docker says, and the one that it has configured."""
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
                (one.mac, address) for one in container.interfaces for address in one.addresses
            }:
                has = (
                    "; ".join(f"{one.mac} {' '.join(one.addresses)}" for one in container.interfaces)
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
    """No container sends packets that the bridge cannot carry."""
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
                text=f"{container.name} has {address}, which the router takes for free",
            )
    ids = {one.id for one in host.containers if one.is_running}
    used = frozenset[str]().union(*(one.addresses | one.wanted | one.kept for one in host.containers))
    for owner, addresses in host.owned.items():
        if owner == EXPOSED:
            # A `weave expose` that is interrupted leaves its address to the next one.
            left = addresses - host.exposed if host.exposed else frozenset()
        elif owner in ids:
            continue
        else:
            left = addresses if len(owner) == 64 else addresses - used
        for address in left:
            yield Fault(
                rule="leftover address",
                host=host.name,
                about=address,
                text=f"{address} is reserved for {owner}, which nobody uses",
            )


def _check_devices(host: Host) -> Iterator[Fault]:
    """Each veth device of the host leads to a running container."""
    running = [one for one in host.containers if one.is_running]
    expected = {f"vethwl{endpoint.id[:9]}" for one in running for endpoint in one.endpoints}
    expected |= {f"vethwepl{one.pid}" for one in running}
    for device in host.devices - expected:
        yield Fault(
            rule="leftover device", host=host.name, about=device, text=f"{device} leads to no container"
        )


def _check_names(host: Host) -> Iterator[Fault]:
    """weaveDNS knows the containers that run on Docker's networks of weave, and no others."""
    by_id = {one.id: one for one in host.containers if one.is_running}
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
