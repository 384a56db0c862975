"""Mesh nodes joined by real TCP connections on loopback."""

from __future__ import annotations

import asyncio
import logging

import pytest

from tests.fakes.loopback_mesh import LoopbackPeer, clock, connected_peers, loopback_peers
from tests.fakes.until import until
from weave_cli.base.connection_failures import Failure
from weave_cli.host.system import own_addresses
from weave_cli.router.peers import peer_link
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.messages import Tag


async def test_log_shows_each_stage_of_a_connection_with_peer_and_overlay(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    async with connected_peers() as (host1, host2):
        prefix = f"->[{host2.address}|7a:00:00:00:00:02(host2)]: connection"
        host1.links[0].close(Failure("enough"))
        assert [line for line in caplog.messages if line.startswith(prefix)] == [
            f"{prefix} introduced",
            f"{prefix} established, using overlay vxlan",
            f"{prefix} shutting down: enough",
        ]


async def test_simultaneous_dialling_leaves_one_connection() -> None:
    host1, host2 = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(host1, host2):
        for _ in range(5):
            host1.connect(host2)
            host2.connect(host1)
            await until(lambda: host1.neighbours == {host2.name} and host2.neighbours == {host1.name})
            # For a moment, each may hold only the connection that the other has already closed.
            await until(
                lambda: (
                    len(host1.links) == len(host2.links) == 1
                    and host1.links[0].outbound != host2.links[0].outbound
                )
            )
            host1.links[0].close(Failure("again"))
            await until(lambda: not host2.neighbours or host2.runner.terminations)


@pytest.mark.parametrize("closer", ["dialler", "acceptor"])
async def test_closed_connection_is_dialled_again(closer: str) -> None:
    async with connected_peers() as (host1, host2):
        lost = [*host1.links, *host2.links]
        (host1 if closer == "dialler" else host2).links[0].close(Failure("for the test"))
        await until(lambda: host1.runner.terminations and host2.runner.terminations)
        await until(lambda: host1.neighbours == {host2.name} and host2.neighbours == {host1.name})
        assert not {*host1.links, *host2.links} & {*lost}
        assert host1.datapath.ended[0] == lost[0].number


async def test_go_router_is_refused_over_ipv6(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.fakes.loopback_mesh.topology_features", dict)
    peers = host1, host2 = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(*peers):
        host1.connect_to([f"[::1]:{host2.port}"])
        await until(lambda: any("its IPv4 address" in str(target.failure) for target in host1.node.targets()))
        host1.connect(host2)
        await until(lambda: host1.neighbours == {host2.name})


async def test_host_with_another_address_dials_silent_neighbours_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with connected_peers() as (host1, host2):
        (before,) = host1.links
        await until(lambda: host1.node.is_neighbour_of(host2.name))
        host1.runner.end_lost_connections(frozenset({host2.name}))
        assert host1.links == [before]
        monkeypatch.setattr(own_addresses, "is_own_address", lambda address: False)
        before._local_ip = "192.0.2.1"
        host1.runner.end_lost_connections(frozenset())
        assert host1.links == [before]
        host1.runner.end_lost_connections(frozenset({host2.name}))
        assert host1.links == []
        await until(lambda: host2.name in host1.neighbours)


async def test_silent_neighbour_that_ended_the_connection_is_dialled_again() -> None:
    """The neighbour cannot notify us itself, so a third peer does."""
    peers = host1, host2, host3 = [LoopbackPeer(number, discovery=False) for number in (1, 2, 3)]
    async with loopback_peers(*peers):
        host1.connect(host2, host3)
        host2.connect(host3)
        await until(lambda: all(len(peer.neighbours) == 2 for peer in peers))
        await until(lambda: host1.node.is_neighbour_of(host2.name))
        before = next(link for link in host1.links if link.peer == host2.name)
        host2.runner.link_closed(
            next(link for link in host2.links if link.peer == host1.name), Failure("moved")
        )
        await until(lambda: not host1.node.is_neighbour_of(host2.name))
        assert before in host1.links
        host1.runner.end_lost_connections(frozenset({host2.name}))
        assert before not in host1.links
        await until(lambda: host2.name in host1.neighbours)


async def test_peer_with_our_name_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    host1, other = LoopbackPeer(1), LoopbackPeer(1)
    async with loopback_peers(host1, other):
        host1.connect(other)
        host1.connect_to([host1.address])
        await until(lambda: "peer names collision" in caplog.text)
        await until(lambda: "cannot connect to ourself" in caplog.text)
        assert host1.links == other.links == []
        assert host1.runner.terminations == 0


async def test_invalid_gossip_closes_its_connection(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    async with connected_peers() as (host1, host2):
        host1.links[0].send((Tag.GOSSIP, b"no gob at all"))
        await until(lambda: host2.runner.terminations)
        assert "connection shutting down: gob: " in caplog.text
        await until(lambda: host1.neighbours and host2.neighbours)


async def test_control_messages_reach_the_data_path_and_short_ones_end_the_connection() -> None:
    async with connected_peers() as (host1, host2):
        number = host2.links[0].number
        host1.runner.send_control(host1.links[0].number, Tag.OVERLAY_CONTROL, b"\0\2x")
        host1.links[0].send((200, b"of a later version: ignored"))
        await until(lambda: host2.datapath.controls == [(number, "vxlan", 2, b"x")])
        assert host2.runner.terminations == 0
        # Our encoder refuses to send such a message.
        transport = host1.links[0]._transport
        assert transport is not None
        transport.write(frame_message(bytes((Tag.OVERLAY_CONTROL, 0))))
        await until(lambda: host2.runner.terminations)


async def test_connection_whose_data_path_fails_is_ended() -> None:
    async with connected_peers() as (host1, host2):
        host1.runner.overlay_failed(host1.links[0].number, "no working overlay")
        host1.runner.overlay_failed(99, "unknown connection")
        await until(lambda: host2.runner.terminations)
        await until(lambda: host1.neighbours and host2.neighbours)


async def test_slow_reader_receives_everything_but_nothing_while_the_disk_is_full() -> None:
    async with connected_peers() as (host1, host2):
        reading = host2.links[0]._transport
        assert reading is not None
        reading.pause_reading()
        for number in range(400):
            host1.say(f"{number}:" + "x" * 20_000)
        assert not host1.links[0].writable
        # Pending gossip is encoded at send time, so it must wait for the commit.
        host1.is_disk_full = True
        waiting = host1.links[0]
        with pytest.MonkeyPatch.context() as spied:
            sent: list[int] = []
            spied.setattr(waiting, "send", lambda tag, payload: sent.append(tag))
            reading.resume_reading()
            await until(lambda: waiting.writable)
            assert sent == []
        host1.is_disk_full = False
        host1.pump()
        await until(lambda: len(host2.words.known) == 400)


async def test_nothing_is_dialled_after_stop() -> None:
    async with connected_peers() as (host1, host2):
        await host1.stop()
        await until(lambda: host2.runner.terminations)
        host1.node.on_wake(clock() + 3600)
        host1.pump()
        assert not host1.transport._dials._running
        assert host1.links == []


@pytest.mark.parametrize(
    ("passwords", "reasons"),
    [
        (
            (b"wEaVe", b"w3av3"),
            ("Unable to decrypt TCP msg: the password of the peer is not ours",) * 2,
        ),
        (
            (b"wEaVe", None),
            (
                "password specified, but peer requested an unencrypted connection: it was launched without",
                "no password specified, but peer requested an encrypted connection: it was launched with a",
            ),
        ),
    ],
    ids=["different", "one-sided"],
)
async def test_password_mismatch_is_reported(
    passwords: tuple[bytes, bytes | None], reasons: tuple[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    host1, host2 = LoopbackPeer(1, password=passwords[0]), LoopbackPeer(2, password=passwords[1])
    async with loopback_peers(host1, host2):
        host1.connect(host2)
        await until(lambda: any(target.failure for target in host1.node.targets()))
        (target,) = host1.node.targets()
        assert str(target.failure).startswith(reasons[0])
        await until(lambda: any(reasons[1] in line for line in caplog.messages))
        # The dialing host may share the address of another host, and cannot end its tunnel.
        assert set(host1.datapath.expelled) == {"127.0.0.1"}
        assert not host2.datapath.expelled
        assert not host1.neighbours
        assert not host2.neighbours


async def test_refused_peers_are_not_recorded(caplog: pytest.LogCaptureFixture) -> None:
    """A client could use a new name for each connection."""
    caplog.set_level(logging.INFO)
    host1, host2, namesake = LoopbackPeer(1), LoopbackPeer(2), LoopbackPeer(2)
    contacts = host2.contacts
    async with loopback_peers(host1, host2, namesake):
        namesake.connect(host2)
        await until(lambda: "peer names collision" in caplog.text)
        host1.connect(host2)
        await until(lambda: host1.name in contacts.nicknames())
        assert contacts.nicknames() == {host1.name: "host1"}


async def test_connection_to_another_mesh_at_a_former_address_is_closed_at_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Otherwise its other hosts would dial us, and the two meshes would merge."""
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(peer_link, "_CLOSE_DELAY_S", 3600.0)
    host1, other_mesh = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(host1, other_mesh), asyncio.timeout(20):
        host1.transport.dial(other_mesh.address, lambda address, reason: None)
        await until(lambda: "Found unknown remote name" in caplog.text)
        await until(lambda: not other_mesh.links)
