"""The data path without devices: netlink calls are replaced, so no namespace is needed."""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from types import SimpleNamespace
from typing import Any

import pytest

from tests.fakes.until import until
from weave_cli.base.peer_names import PeerName
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.network import HostNetwork
from weave_cli.net.overlays import TunnelPeer
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import BlackHole, Established, Held, Neighbour
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.vxlan import fdb as vxlan_fdb
from weave_cli.router.datapath.vxlan import paths as vxlan_paths
from weave_cli.router.datapath.vxlan.connection import VxlanConnection
from weave_cli.router.datapath.vxlan.paths import PathProbe
from weave_cli.router.datapath.vxlan.reasons import Obstacle
from weave_cli.router.datapath.vxlan.wireguard import (
    SUB_TAG_KEY,
    KeyOffer,
    derive_preshared_key,
    encode_offer,
)
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag
from weave_cli.router_api.report.mesh import FallbackCode

US = PeerName(1)
#: Not the default, so that no socket is connected to a router on this machine.
MESH_PORT = 16783


class BareDataPath(DataPath):
    """A data path without devices. `connect` starts connection 7 to a peer that offers the given overlays."""

    def __init__(self, clear_sources: tuple[()] | None = None, *, wants_vxlan: bool = True) -> None:
        settings = DataPathSettings(
            name=US, mesh_port=MESH_PORT, clear_sources=clear_sources, wants_vxlan=wants_vxlan
        )
        super().__init__(settings, rng=random.Random(1))
        self.failed: list[tuple[int, str]] = []
        self.connections.report_to(
            on_established=lambda conn_id: None,
            on_failed=lambda conn_id, reason: self.failed.append((conn_id, reason)),
            send_control=lambda conn_id, tag, payload: None,
        )
        self.upkeep._network = HostNetwork(
            mtu=1450,
            underlay_mtu=1500,
            bridge_index=1,
            vxlan_index=2,
            tap_index=3,
            failed_sysctls=(),
            rules_changed=False,
        )

    def connect(self, overlays: Sequence[str] | None, **changes: Any) -> None:
        features = Features(
            name=PeerName(2),
            nickname="host2",
            uid=2,
            conn_id=2,
            overlays=None if overlays is None else tuple(overlays),
        )
        arguments = {
            "connection_uid": 7,
            "remote_ip": "127.0.0.1",
            "outbound": False,
            "address": "127.0.0.1:1",
        }
        self.connections.start_connection(7, features, **{**arguments, **changes})


class TunnelDataPath(BareDataPath):
    """A data path with a password, and either a WireGuard device or the reason why there is none."""

    def __init__(self, unavailable_reason: str = "") -> None:
        super().__init__(clear_sources=())
        tunnel = None if unavailable_reason else Tunnel(4, bytes([1] * 32))
        obstacle = Obstacle(unavailable_reason, FallbackCode.NO_WIREGUARD) if unavailable_reason else None
        self.connections.use_tunnel(tunnel, obstacle)
        self.connections.kernel._has_tunnel = tunnel is not None
        self.sent: list[tuple[int, bytes]] = []
        self.connections.report_to(
            on_established=lambda conn_id: None,
            on_failed=lambda conn_id, reason: None,
            send_control=lambda conn_id, tag, payload: self.sent.append((tag, payload)),
        )


@asynccontextmanager
async def bare_datapath() -> AsyncIterator[BareDataPath]:
    datapath = BareDataPath()
    yield datapath
    await datapath.close()


@pytest.fixture(autouse=True)
def refusing_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(wanted: Any, device: str) -> None:
        raise OSError(24, "Too many open files")

    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", refuse)


async def test_vxlan_only_connection_fails_if_its_entry_cannot_be_added() -> None:
    async with bare_datapath() as datapath:
        datapath.connect(("vxlan",))
        await until(lambda: datapath.failed)
        assert datapath.failed == [
            (
                7,
                "no working forwarders to 00:00:00:00:00:02(host2): vxlan: [Errno 24] Too many open files",
            )
        ]


async def test_sleeve_only_connection_does_not_need_the_kernel(caplog: pytest.LogCaptureFixture) -> None:
    async with bare_datapath() as datapath:
        datapath.connect(("fastdp", "sleeve"))
        await until(lambda: caplog.messages)
        assert caplog.messages == ["00:00:00:00:00:02(host2): [Errno 24] Too many open files"]
        assert datapath.connections.attributes(7)["vxlan"] == "the peer does not offer it"
        assert datapath.failed == []


async def test_connection_waits_for_sleeve_after_vxlan_fails() -> None:
    async with bare_datapath() as datapath:
        datapath.connect(("vxlan", "sleeve"))
        # Reported immediately, not only when sleeve times out after a minute.
        assert datapath.connections.attributes(7) == {
            "sleeve": "waiting for UDP heartbeat from host2 at 127.0.0.1, any port"
        }
        await until(lambda: "vxlan" in datapath.connections.attributes(7))
        assert datapath.connections.attributes(7)["vxlan"] == "[Errno 24] Too many open files"
        assert datapath.failed == []


@pytest.mark.parametrize(
    ("overlays", "changes", "text", "code"),
    [
        (("fastdp", "sleeve"), {}, "the peer does not offer it", FallbackCode.NOT_OFFERED),
        (None, {}, "the peer does not offer it", FallbackCode.NOT_OFFERED),
        (("vxlan", "sleeve"), {"session_key": bytes(32)}, "it does not encrypt", FallbackCode.NOT_ENCRYPTED),
        (
            ("vxlan", "sleeve"),
            {"outbound": True, "address": "127.0.0.1:7000"},
            "uses UDP port 7001",
            FallbackCode.PORT_MISMATCH,
        ),
    ],
)
async def test_reason_for_not_trying_vxlan_is_reported_with_its_code(
    overlays: tuple[str, ...] | None, changes: dict[str, Any], text: str, code: FallbackCode
) -> None:
    async with bare_datapath() as datapath:
        datapath.connect(overlays, **changes)
        reason = datapath.connections.attributes(7)["vxlan"]
        assert text in str(reason)
        assert datapath.connections.fallback(7) == {"Overlay": "vxlan", "Reason": reason, "Code": code}
        assert datapath.connections.attributes(9) == {}


async def test_fallback_follows_the_latest_reason_until_the_overlay_fails() -> None:
    datapath = BareDataPath()
    datapath.connect(("vxlan", "sleeve"))
    connections = datapath.connections
    assert [connections.fallback(7), connections.fallback(9)] == [None, None]
    connections._on_event(7, "sleeve", Established())
    connections._on_kernel_event(7, BlackHole("large"))
    assert connections.fallback(7) == {"Overlay": "vxlan", "Reason": "large", "Code": "black-hole"}
    connections._on_kernel_event(7, Held("silent"))
    held = {"Overlay": "vxlan", "Reason": "silent", "Code": "no-heartbeats", "Port": MESH_PORT + 1}
    assert connections.fallback(7) == held
    await until(lambda: connections.fallback(7) != held)  # the kernel rejects the forwarding entry
    connections._on_kernel_event(7, Held("silent"))
    failed = {"Overlay": "vxlan", "Reason": "[Errno 24] Too many open files", "Code": "other"}
    assert connections.fallback(7) == failed
    await datapath.close()


async def test_wireguard_keys_are_exchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    """The dialling end sends its key first. The other end adds that key before it replies."""
    admitted: list[Mapping[str, TunnelPeer | None]] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: None)
    monkeypatch.setattr(vxlan_fdb, "reconcile_peers", admitted.append)
    # The tunnel addresses have neither an interface nor a route.
    monkeypatch.setattr(vxlan_paths, "PathProbe", lambda address, port, source: PathProbe("127.0.0.1", port))

    for is_initiator in (True, False):
        datapath = TunnelDataPath()
        datapath.connect(
            datapath.connections.overlays,
            session_key=bytes(32),
            outbound=is_initiator,
            address=f"127.0.0.1:{MESH_PORT + 1}",
        )
        if is_initiator:
            await until(lambda: datapath.sent)  # noqa: B023
            assert admitted == []
        # On a slow path the key may arrive after the first heartbeats have timed out.
        datapath.connections._on_kernel_event(7, Held("no heartbeats"))
        theirs = KeyOffer(7000, bytes([2] * 32))
        datapath.connections.receive_control(
            7, Tag.OVERLAY_CONTROL, bytes((1, SUB_TAG_KEY)) + encode_offer(theirs)
        )
        await until(lambda: admitted and datapath.sent)  # noqa: B023
        ours = encode_offer(KeyOffer(MESH_PORT + 1, bytes([1] * 32)))
        assert datapath.sent == [(Tag.OVERLAY_CONTROL, bytes((1, SUB_TAG_KEY)) + ours)]
        (peer,) = admitted.pop().values()
        assert peer == TunnelPeer(
            public_key=theirs.public_key,
            preshared_key=derive_preshared_key(bytes(32)),
            endpoint=("127.0.0.1", 7000),
        )
        await datapath.close()


async def test_host_that_moved_keeps_its_endpoint_when_peers_are_added(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """WireGuard follows the host, so the address from the start of its connection is stale."""
    updates: list[Mapping[str, TunnelPeer | None]] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: None)
    monkeypatch.setattr(vxlan_fdb, "extend_fdb", lambda entries, device: None)
    monkeypatch.setattr(vxlan_fdb, "reconcile_peers", updates.append)
    peers = {
        f"240.0.0.{number}": TunnelPeer(
            public_key=bytes([number] * 32), preshared_key=bytes(32), endpoint=(f"10.0.0.{number}", 6784)
        )
        for number in (2, 3)
    }

    kernel = TunnelDataPath().connections.kernel
    for number, (address, peer) in enumerate(peers.items()):
        name = PeerName(number + 2)
        await kernel.begin(
            Neighbour(conn_id=number, uid=number, name=name, nickname="", address=address, udp_port=6785)
        )
        await kernel.admit(number, peer)
    assert updates == [{"240.0.0.2": peers["240.0.0.2"]}, {**peers, "240.0.0.2": None}]
    await kernel.resume(has_tunnel=True)
    assert updates[2:] == [peers], "a new device has no peers"
    await kernel.close()


@pytest.mark.parametrize(
    ("unavailable_reason", "overlays", "reason"),
    [
        ("", ("vxlan", "sleeve"), "the peer does not offer it"),
        ("this kernel has no WireGuard", ("vxlan", "wireguard", "sleeve"), "this kernel has no WireGuard"),
    ],
    ids=["older peer", "no module"],
)
async def test_reason_for_not_using_wireguard_is_reported(
    unavailable_reason: str, overlays: tuple[str, ...], reason: str
) -> None:
    datapath = TunnelDataPath(unavailable_reason)
    datapath.connect(overlays, session_key=bytes(32))
    assert datapath.connections.attributes(7)["wireguard"] == reason
    assert "vxlan" not in datapath.connections.attributes(7)
    await datapath.close()


async def test_disabled_vxlan_is_neither_offered_nor_tried() -> None:
    datapath = BareDataPath(wants_vxlan=False)
    assert datapath.connections.overlays == ("sleeve",)
    datapath.connect(("vxlan", "sleeve"))
    assert "WEAVE_NO_FASTDP" in str(datapath.connections.attributes(7)["vxlan"])


async def test_connection_fails_without_a_common_overlay() -> None:
    async with bare_datapath() as datapath:
        datapath.connect(("awsvpc",))
        await until(lambda: datapath.failed)
        assert datapath.failed == [
            (7, "no overlays in common with peer (it offers awsvpc, we offer vxlan sleeve)")
        ]


async def test_entries_are_added_without_reading_the_table_until_a_path_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls: list[str] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: calls.append("read"))
    monkeypatch.setattr(vxlan_fdb, "extend_fdb", lambda entries, device: calls.append(f"add {len(entries)}"))
    kernel = BareDataPath().connections.kernel
    for number in (2, 3):
        name, address = PeerName(number), f"10.0.0.{number}"
        await kernel.begin(
            Neighbour(conn_id=number, uid=number, name=name, nickname="", address=address, udp_port=6784)
        )
        await kernel.start_forwarding(number)
    assert calls == ["read", "add 1", "add 1", "add 1"]
    kernel.stop_forwarding(2)
    await until(lambda: calls[4:] == ["read"])
    await kernel.close()


async def test_a_change_after_the_stop_leaves_the_entries_alone(monkeypatch, caplog) -> None:
    calls = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: calls.append(device))
    kernel = BareDataPath().connections.kernel
    await kernel.close()
    kernel.stop_forwarding(2)
    await kernel.close()
    assert not calls and not caplog.records


async def test_three_silent_paths_switch_all_to_the_shortest_interval(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    wanted: dict[int, int] = {}

    def record(overlay: VxlanConnection, seconds: int, now: float) -> None:
        wanted[overlay.neighbour.conn_id] = seconds

    monkeypatch.setattr(VxlanConnection, "request_interval", record)
    paths = vxlan_paths.VxlanPaths(
        PeerName(99), source="", rng=random.Random(0), on_event=lambda conn_id, event: None, latency=Latency()
    )
    for number in range(12):
        end = Neighbour(
            conn_id=number, uid=number, name=PeerName(number), nickname="", address="127.0.0.1", udp_port=9
        )
        connection: Any = SimpleNamespace(vxlan_end=end, neighbour=end, tunnel=None, kernel_overlay="vxlan")
        paths.connect(connection, 1450)
    assert list(wanted.values()) == [10] * 12
    paths.set_relays(frozenset({PeerName(7)}))
    assert wanted[7] == 5
    for number in range(3):
        paths.overlays[number].has_worked = True
        paths._handle_event(number, Held("no heartbeats"))
    await until(lambda: set(wanted.values()) == {5})
    paths.close()


async def test_held_sleeve_suspends_only_relaying_until_vxlan_is_held_too(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with bare_datapath() as datapath:
        connections = datapath.connections
        relays: list[frozenset[PeerName]] = []
        stopped: list[int] = []
        datapath.connect(("vxlan", "sleeve"))
        connections.set_routes({PeerName(2): PeerName(2), PeerName(3): PeerName(2)}, lambda source: ())
        connections._connections[7].switch.established("vxlan")
        monkeypatch.setattr(connections.kernel, "set_relays", relays.append)
        monkeypatch.setattr(connections.kernel, "stop_forwarding", stopped.append)
        monkeypatch.setattr(connections.sleeve, "waits_for", lambda _: "")
        attributes = connections.attributes(7)
        for event in (Held("timed out"), Established(), Held("timed out")):
            connections._on_event(7, "sleeve", event)
            assert (connections.attributes(7), connections.fallback(7), stopped) == (attributes, None, [])
            assert connections.is_only_sleeve_down(7) == isinstance(event, Held)
        assert relays == [set(), {PeerName(2)}, set()]
        connections._on_kernel_event(7, Held("silent"))
        await until(lambda: datapath.failed)
        assert datapath.failed[0][1].endswith("sleeve: timed out; vxlan: silent")
