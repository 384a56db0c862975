"""SleevePaths without a forwarder."""

from __future__ import annotations

from typing import Any

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.datapath.connection import Connection
from weave_cli.router.datapath.forwarder.messages import MacWithdrawn, Message, SetNeighbour
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import Failed, VxlanMode
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.sleeve.connection import sleeve_features
from weave_cli.router.datapath.sleeve.paths import SleevePaths
from weave_cli.router.wire.intro import Features

US, THEM = PeerName(1), PeerName(2)
MAC = bytes.fromhex("0a0000000001")


class Paths(SleevePaths):
    """Knows one container address at the other peer, and records the events of its connections."""

    def __init__(self) -> None:
        self.events: list[tuple[int, Any]] = []
        super().__init__(
            US,
            udp_port=6783,
            host=None,
            trusted_subnets=None,
            limit=NetworkLimit(),
            on_event=lambda conn_id, event: self.events.append((conn_id, event)),
            latency=Latency(),
        )
        self.taps.automatic.fdb.learned(MAC, THEM, 0)

    def add_connection(self, conn_id: int, session_key: bytes | None = None) -> None:
        connection = Connection(
            DataPathSettings(name=US, mesh_port=6783, clear_sources=None),
            Features(name=THEM, nickname="host2", uid=2, conn_id=conn_id, extra=sleeve_features()),
            conn_id=conn_id,
            uid=conn_id,
            remote_ip="10.0.0.2",
            dialled="10.0.0.2:6783",
            session_key=session_key,
            overlays=("sleeve",),
        )
        self.connect(connection)

    def is_behind_tap(self) -> bool:
        return self.taps.automatic.fdb.wanted() == (MAC,)


async def test_containers_are_behind_the_tap_unless_vxlan_reaches_their_peer() -> None:
    paths = Paths()
    paths.add_connection(1)
    paths.add_connection(2)
    assert paths.is_behind_tap()
    paths.set_vxlan_mode(1, VxlanMode.UNICAST)
    paths.set_vxlan_mode(2, VxlanMode.EVERYTHING)
    paths.set_vxlan_mode(1, VxlanMode.NOTHING)
    assert not paths.is_behind_tap()
    paths.release(1)
    assert not paths.is_behind_tap()
    paths.release(2)
    assert paths.is_behind_tap(), "the peer may still be reachable through a third host"
    paths.release(2)
    paths.set_vxlan_mode(2, VxlanMode.EVERYTHING)
    assert paths.is_behind_tap()


async def test_only_encrypted_connections_end_with_the_process() -> None:
    paths = Paths()
    paths.add_connection(1)
    paths.add_connection(2, session_key=bytes(32))
    paths._on_process_exit("it ended")
    ((conn_id, event),) = paths.events
    assert (conn_id, type(event)) == (2, Failed)
    assert not paths.is_behind_tap(), "the learned addresses are gone"


async def test_addresses_at_peers_that_do_not_respond_are_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    paths = Paths()
    sent: list[Message] = []
    monkeypatch.setattr(paths.process, "send", sent.append)
    paths.taps.forget_all_macs({PeerName(3)})
    assert not sent
    paths.taps.forget_all_macs({THEM})
    assert sent == [MacWithdrawn(mac=MAC, peer=THEM)]


async def test_the_next_process_gets_no_used_key(monkeypatch: pytest.MonkeyPatch) -> None:
    paths = Paths()
    paths.add_connection(1)
    paths.add_connection(2, session_key=bytes(32))
    paths._on_process_exit("it ended")
    sent: list[Message] = []
    monkeypatch.setattr(paths.process, "send", sent.append)
    paths._send_state()
    assert [message.conn_id for message in sent if isinstance(message, SetNeighbour)] == [1]
