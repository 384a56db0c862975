"""Container records and a topology for tests of their replication."""

from __future__ import annotations

from dataclasses import dataclass, field

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_any_address
from weave_cli.net.roles import Role
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, Health


@dataclass
class FakeTopology:
    uids: dict[PeerName, int] = field(default_factory=dict)

    @property
    def uid_changes(self) -> int:
        return hash(tuple(self.uids.items()))

    def uid_of(self, name: PeerName) -> int:
        return self.uids.get(name, 0)

    def map_uids(self) -> dict[PeerName, int]:
        return dict(self.uids)


def make_record(
    name: str,
    addresses: str = "10.32.0.1",
    *aliases: str,
    network: str = "shop",
    health: Health = Health.NONE,
) -> ContainerRecord:
    """A container whose ID and interface are its name. All networks but `weave` are isolated."""
    endpoint = EndpointRecord(
        network_id=f"id-{network}",
        network_name=network,
        addresses=tuple(map(parse_any_address, addresses.split())),
        names=(name, *aliases),
        interface=name,
        is_isolated=network != "weave",
    )
    return ContainerRecord(name, name, health=health, endpoints=(endpoint,))


def add_to_edge(record: ContainerRecord, address: str, role: Role = Role.SPOKE) -> ContainerRecord:
    """Also connect the container to `edge`, which isolates its containers, as its first network."""
    endpoint = record.endpoints[0]._replace(
        network_id="id-edge",
        network_name="edge",
        addresses=(parse_any_address(address),),
        interface=f"{record.id}-edge",
        role=role,
    )
    return record._replace(endpoints=(endpoint, *record.endpoints))
