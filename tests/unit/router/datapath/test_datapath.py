"""The data path where the kernel refuses: no namespace is needed for that."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Mapping, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from tests.fakes.until import until
from weave_cli.base.names import PeerName
from weave_cli.host.devices.wireguard import Tunnel
from weave_cli.host.network import HostNetwork
from weave_cli.net.overlays import TunnelPeer
from weave_cli.router.datapath.datapath import DataPlane
from weave_cli.router.datapath.overlay.interface import Held, Neighbour
from weave_cli.router.datapath.settings import DataPlaneSettings
from weave_cli.router.datapath.vxlan import fdb as vxlan_fdb
from weave_cli.router.datapath.vxlan import paths as vxlan_paths
from weave_cli.router.datapath.vxlan.connection import VxlanConnection
from weave_cli.router.datapath.vxlan.paths import PathProbe
from weave_cli.router.datapath.vxlan.wireguard import (
    SUB_TAG_KEY,
    KeyOffer,
    derive_preshared_key,
    encode_offer,
)
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.messages import Tag

US = PeerName(1)


class Plane(DataPlane):
    """One whose devices are not there, on connection 7 to a peer that offers these overlays."""

    def __init__(self, **settings: Any) -> None:
        super().__init__(DataPlaneSettings(name=US, mesh_port=6783, **settings), rng=random.Random(1))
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
            refused_sysctls=(),
            rules_changed=False,
        )

    def meet(self, overlays: Sequence[str] | None, **changes: Any) -> None:
        features = Features(
            name=PeerName(2),
            nickname="host2",
            uid=2,
            conn_id=2,
            overlays=None if overlays is None else tuple(overlays),
        )
        facts = {
            "connection_uid": 7,
            "remote_ip": "127.0.0.1",
            "outbound": False,
            "address": "127.0.0.1:1",
        }
        self.connections.start_connection(7, features, **{**facts, **changes})


class TunnelPlane(Plane):
    """One with a password and a WireGuard device, or the reason why there is none."""

    def __init__(self, problem: str = "") -> None:
        super().__init__(clear_sources=())
        tunnel = None if problem else Tunnel(4, bytes([1] * 32))
        self.connections._keys.tunnel, self.connections._keys.problem = tunnel, problem
        self.connections.overlays = ("vxlan", "sleeve") if problem else ("vxlan", "wireguard", "sleeve")
        self.connections.kernel._has_tunnel = tunnel is not None
        self.sent: list[tuple[int, bytes]] = []
        self.connections.report_to(
            on_established=lambda conn_id: None,
            on_failed=lambda conn_id, reason: None,
            send_control=lambda conn_id, tag, payload: self.sent.append((tag, payload)),
        )


def on_plane(scenario: Callable[[Plane], Any]) -> None:
    async def run() -> None:
        plane = Plane()
        await scenario(plane)
        await plane.close()

    asyncio.run(run())


@pytest.fixture(autouse=True)
def refusing_kernel(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(wanted: Any, device: str) -> None:
        raise OSError(24, "Too many open files")

    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", refuse)


def test_connection_that_has_only_vxlan_is_ended_without_its_entry() -> None:
    async def scenario(plane: Plane) -> None:
        plane.meet(("vxlan",))
        await until(lambda: plane.failed)
        assert plane.failed == [
            (
                7,
                "no working forwarders to 00:00:00:00:00:02(host2): vxlan: [Errno 24] Too many open files",
            )
        ]

    on_plane(scenario)


def test_connection_that_may_yet_use_sleeve_waits_for_it() -> None:
    async def scenario(plane: Plane) -> None:
        plane.meet(("vxlan", "sleeve"))
        # At once, not when it gives up after a minute.
        assert plane.connections.attributes(7) == {
            "sleeve": "waiting for UDP heartbeat from host2 at 127.0.0.1, any port"
        }
        await until(lambda: "vxlan" in plane.connections.attributes(7))
        assert plane.connections.attributes(7)["vxlan"] == "[Errno 24] Too many open files"
        assert plane.failed == []

    on_plane(scenario)


@pytest.mark.parametrize(
    ("overlays", "changes", "reason"),
    [
        (("fastdp", "sleeve"), {}, "the peer does not offer it"),
        (None, {}, "the peer does not offer it"),
        (("vxlan", "sleeve"), {"session_key": bytes(32)}, "it does not encrypt"),
        (("vxlan", "sleeve"), {"outbound": True, "address": "127.0.0.1:7000"}, "uses UDP port 7001"),
    ],
)
def test_what_is_not_tried_is_told(
    overlays: tuple[str, ...] | None, changes: dict[str, Any], reason: str
) -> None:
    async def scenario(plane: Plane) -> None:
        plane.meet(overlays, **changes)
        assert reason in str(plane.connections.attributes(7)["vxlan"])
        assert plane.connections.attributes(9) == {}

    on_plane(scenario)


def test_both_ends_tell_their_keys_to_who_has_the_password(monkeypatch: pytest.MonkeyPatch) -> None:
    """The end that dialled tells its own first; the other one admits it before it answers."""
    admitted: list[Mapping[str, TunnelPeer | None]] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: None)
    monkeypatch.setattr(vxlan_fdb, "reconcile_peers", admitted.append)
    # nothing here has the address in the tunnel
    monkeypatch.setattr(vxlan_paths, "PathProbe", lambda address, port, source: PathProbe(address, port))

    async def scenario() -> None:
        for is_initiator in (True, False):
            plane = TunnelPlane()
            plane.meet(
                plane.connections.overlays,
                session_key=bytes(32),
                outbound=is_initiator,
                address="127.0.0.1:6784",
            )
            if is_initiator:
                await until(lambda: plane.sent)  # noqa: B023
                assert admitted == []
            # on a slow path the key may come after the first heartbeats were given up
            plane.connections._act_in_kernel(7, Held("no heartbeats"))
            theirs = KeyOffer(7000, bytes([2] * 32))
            plane.connections.receive_control(
                7, Tag.OVERLAY_CONTROL, bytes((1, SUB_TAG_KEY)) + encode_offer(theirs)
            )
            await until(lambda: admitted and plane.sent)  # noqa: B023
            ours = encode_offer(KeyOffer(6784, bytes([1] * 32)))
            assert plane.sent == [(Tag.OVERLAY_CONTROL, bytes((1, SUB_TAG_KEY)) + ours)]
            (peer,) = admitted.pop().values()
            assert peer == TunnelPeer(
                public_key=theirs.public_key,
                preshared_key=derive_preshared_key(bytes(32)),
                endpoint=("127.0.0.1", 7000),
            )
            await plane.close()

    asyncio.run(scenario())


def test_host_that_moved_keeps_its_endpoint_when_others_come(monkeypatch: pytest.MonkeyPatch) -> None:
    """WireGuard follows it; the address that its connection began with is old then."""
    told: list[Mapping[str, TunnelPeer | None]] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: None)
    monkeypatch.setattr(vxlan_fdb, "extend_fdb", lambda entries, device: None)
    monkeypatch.setattr(vxlan_fdb, "reconcile_peers", told.append)
    peers = {
        f"240.0.0.{number}": TunnelPeer(
            public_key=bytes([number] * 32), preshared_key=bytes(32), endpoint=(f"10.0.0.{number}", 6784)
        )
        for number in (2, 3)
    }

    async def scenario() -> None:
        kernel = TunnelPlane().connections.kernel
        for number, (address, peer) in enumerate(peers.items()):
            name = PeerName(number + 2)
            await kernel.begin(
                Neighbour(conn_id=number, uid=number, name=name, nickname="", address=address, udp_port=6785)
            )
            await kernel.admit(number, peer)
        assert told == [{"240.0.0.2": peers["240.0.0.2"]}, {**peers, "240.0.0.2": None}]
        await kernel.resume(has_tunnel=True)
        assert told[2:] == [peers], "a new device knows nobody"
        await kernel.close()

    asyncio.run(scenario())


@pytest.mark.parametrize(
    ("problem", "overlays", "reason"),
    [
        ("", ("vxlan", "sleeve"), "the peer does not offer it"),
        ("this kernel has no WireGuard", ("vxlan", "wireguard", "sleeve"), "this kernel has no WireGuard"),
    ],
    ids=["older peer", "no module"],
)
def test_why_wireguard_is_not_used_is_told(problem: str, overlays: tuple[str, ...], reason: str) -> None:
    async def scenario() -> None:
        plane = TunnelPlane(problem)
        plane.meet(overlays, session_key=bytes(32))
        assert plane.connections.attributes(7)["wireguard"] == reason
        assert "vxlan" not in plane.connections.attributes(7)
        await plane.close()

    asyncio.run(scenario())


def test_what_the_operator_switched_off_is_neither_offered_nor_tried() -> None:
    async def scenario() -> None:
        plane = Plane(wants_vxlan=False)
        assert plane.connections.overlays == ("sleeve",)
        plane.meet(("vxlan", "sleeve"))
        assert "WEAVE_NO_FASTDP" in str(plane.connections.attributes(7)["vxlan"])

    asyncio.run(scenario())


def test_nothing_in_common_ends_the_connection() -> None:
    async def scenario(plane: Plane) -> None:
        plane.meet(("awsvpc",))
        await until(lambda: plane.failed)
        assert plane.failed == [
            (7, "no overlays in common with peer (it offers awsvpc, we offer vxlan sleeve)")
        ]

    on_plane(scenario)


async def test_new_connections_add_their_entries_and_only_trouble_reads_the_table(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    calls: list[str] = []
    monkeypatch.setattr(vxlan_fdb, "reconcile_fdb", lambda wanted, device: calls.append("read"))
    monkeypatch.setattr(vxlan_fdb, "extend_fdb", lambda entries, device: calls.append(f"add {len(entries)}"))
    kernel = Plane().connections.kernel
    for number in (2, 3):
        name, address = PeerName(number), f"10.0.0.{number}"
        await kernel.begin(
            Neighbour(conn_id=number, uid=number, name=name, nickname="", address=address, udp_port=6784)
        )
        await kernel.carry(number)
    assert calls == ["read", "add 1", "add 1", "add 1"]
    kernel.hold(2)
    await until(lambda: calls[4:] == ["read"])
    await kernel.close()


async def test_when_three_paths_fall_silent_all_are_asked_for_the_shortest_interval(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    wanted: dict[int, int] = {}

    def note(overlay: VxlanConnection, seconds: int, now: float) -> None:
        wanted[overlay.neighbour.conn_id] = seconds

    monkeypatch.setattr(VxlanConnection, "want_interval", note)
    monkeypatch.setattr(VxlanConnection, "has_worked", True)
    paths = vxlan_paths.VxlanPaths(PeerName(99), rng=random.Random(0), act=lambda conn_id, event: None)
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
        paths._do(number, Held("no heartbeats"))
    await until(lambda: set(wanted.values()) == {5})
    paths.close()
