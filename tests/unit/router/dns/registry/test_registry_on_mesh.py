from __future__ import annotations

import pytest

from tests.fakes.mesh_nodes import features_of, make_node
from tests.fakes.names import lookup
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.gossip import decode_message, encode_message
from weave_cli.router.dns.registry.registry import CHANNEL, NameRegistry
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.events import CloseConnection, MeshEvent
from weave_cli.router.wire.messages import Gossip, Tag, decode_gossip, encode_gossip

US, THEM = PeerName(1), PeerName(2)
NOW = 1_700_000_000.0
ADDRESS = "10.0.0.2:6783"
THEIRS = NameEntry(container_id="c2", origin=THEM, address=2, hostname="db.weave.local.")


class Host:
    """A node with its own names and an outbound connection to another peer."""

    def __init__(self) -> None:
        self.node = make_node(US, now=NOW)
        self.registry = NameRegistry(name=US, domain="weave.local.", directory=self.node)
        self.node.open_channel(CHANNEL, self.registry)
        self.registry.add("web.weave.local.", "c1", 1, NOW)
        self.node.connect([DirectTarget("them", ADDRESS)], replace=False, now=NOW)
        self.connections = 0
        self.connect(NOW)

    def connect(self, now: float) -> None:
        self.connections += 1
        self.node.add_connection(
            self.connections,
            features_of(THEM, 2),
            address=ADDRESS,
            outbound=True,
            connection_uid=1,
            now=now,
        )

    def receive(self, timestamp: float, now: float) -> None:
        data = encode_message(int(timestamp), [THEIRS])
        gossip = encode_gossip(Gossip(CHANNEL, THEM, data))
        self.node.receive(self.connections, Tag.GOSSIP, gossip, now)

    def events(self) -> list[MeshEvent]:
        return list(iter(self.node.next_event, None))


@pytest.fixture
def host() -> Host:
    return Host()


def test_clock_skew_closes_the_connection_and_appears_in_the_status(host: Host) -> None:
    host.receive(NOW - 901, NOW)
    reason = "host clock skew of -901s exceeds 900s limit"
    assert CloseConnection(1, Failure(reason, FailureCode.CLOCK_SKEW, -901)) in host.events()
    assert lookup(host.registry, "db.weave.local.") == []
    (target,) = host.node.targets()
    assert (target.address, target.state, str(target.failure)) == (ADDRESS, "failed", reason)
    # Once the clocks are corrected, the same peer is accepted.
    host.connect(NOW + 60)
    host.receive(NOW + 60 + 900, NOW + 60)
    assert lookup(host.registry, "db.weave.local.") == [2]
    assert not any(isinstance(event, CloseConnection) for event in host.events())


def test_new_neighbour_gets_all_names_with_the_time_of_sending(host: Host) -> None:
    sent = [
        decode_message(gossip.data)
        for _, payload in host.node.send_pending(1, NOW + 7)
        if (gossip := decode_gossip(payload)).channel == CHANNEL
    ]
    assert [timestamp for timestamp, _ in sent] == [NOW + 7]
    assert [entry.hostname for _, entries in sent for entry in entries] == ["web.weave.local."]
