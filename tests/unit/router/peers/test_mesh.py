"""Mesh nodes joined by real TCP connections of this machine."""

from __future__ import annotations

import asyncio
import itertools
import logging
from pathlib import Path

import pytest

from tests.fakes.loopback_mesh import LoopbackPeer, clock, connected_peers, loopback_peers
from tests.fakes.until import until
from weave_cli.host.system import own_addresses
from weave_cli.router.peers import mesh_runner
from weave_cli.router.peers.peer_contacts import PeerContacts
from weave_cli.router.store.database import Store
from weave_cli.router.wire.frames import frame_message
from weave_cli.router.wire.messages import Tag


async def test_peers_are_introduced_and_gossip_flows_both_ways() -> None:
    async with connected_peers() as (one, two):
        one.say("from one")
        two.say("from two")
        await until(lambda: one.words.known == two.words.known == {"from one", "from two"})
        assert one.channel.unicast(two.name, b"to you")
        one.pump()
        await until(lambda: two.words.unicasts == [(one.name, b"to you")])
        (link,) = two.links
        assert (link.outbound, link.remote_ip) == (False, "127.0.0.1")
        assert one.links[0].outbound
        assert one.links[0].address == two.address


async def test_log_tells_the_life_of_a_connection_with_peer_and_overlay(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.INFO)
    async with connected_peers() as (one, two):
        who = f"->[{two.address}|7a:00:00:00:00:02(host2)]: connection"
        one.links[0].close("enough")
        assert [line for line in caplog.messages if line.startswith(who)] == [
            f"{who} introduced",
            f"{who} established, using overlay vxlan",
            f"{who} shutting down: enough",
        ]


async def test_peers_find_the_peers_of_their_peers() -> None:
    peers = [LoopbackPeer(number) for number in (1, 2, 3, 4)]
    names = {peer.name for peer in peers}
    async with loopback_peers(*peers):
        for peer, other in itertools.pairwise(peers):
            peer.connect(other)
        await until(lambda: all(peer.neighbours == names - {peer.name} for peer in peers))
        peers[0].say("far")
        await until(lambda: all("far" in peer.words.known for peer in peers))
        await until(lambda: all(peer.plane.routes.keys() == names for peer in peers))


async def test_simultaneous_dialling_leaves_one_connection() -> None:
    one, two = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(one, two):
        for _ in range(5):
            one.connect(two)
            two.connect(one)
            await until(lambda: one.neighbours == {two.name} and two.neighbours == {one.name})
            # For a moment each may hold only the one that the other has given up already.
            await until(
                lambda: (
                    len(one.links) == len(two.links) == 1 and one.links[0].outbound != two.links[0].outbound
                )
            )
            one.links[0].close("again")
            await until(lambda: not two.neighbours or two.runner.terminations)


@pytest.mark.parametrize("closer", ["dialler", "acceptor"])
async def test_closed_connection_is_dialled_again(closer: str) -> None:
    async with connected_peers() as (one, two):
        lost = [*one.links, *two.links]
        (one if closer == "dialler" else two).links[0].close("for the test")
        await until(lambda: one.runner.terminations and two.runner.terminations)
        await until(lambda: one.neighbours == {two.name} and two.neighbours == {one.name})
        assert not {*one.links, *two.links} & {*lost}
        assert one.plane.ended[0] == lost[0].number


async def test_go_router_is_refused_by_ipv6(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.fakes.loopback_mesh.topology_features", dict)
    peers = one, two = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(*peers):
        one.connect_to([f"[::1]:{two.port}"])
        await until(lambda: any("its IPv4 address" in str(it.last_error) for it in one.node.targets()))
        one.connect(two)
        await until(lambda: one.neighbours == {two.name})


async def test_host_with_another_address_dials_silent_neighbours_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with connected_peers() as (one, two):
        (before,) = one.links
        await until(lambda: one.node.is_neighbour_of(two.name))
        one.runner.end_lost_connections(frozenset({two.name}))
        assert one.links == [before]
        monkeypatch.setattr(own_addresses, "is_own_address", lambda address: False)
        before._local_ip = "192.0.2.1"
        one.runner.end_lost_connections(frozenset())
        assert one.links == [before]
        one.runner.end_lost_connections(frozenset({two.name}))
        assert one.links == []
        await until(lambda: two.name in one.neighbours)


async def test_silent_neighbour_that_ended_the_connection_is_dialled_again() -> None:
    """It could not tell us itself; a third peer does."""
    peers = one, two, three = [LoopbackPeer(number, discovery=False) for number in (1, 2, 3)]
    async with loopback_peers(*peers):
        one.connect(two, three)
        two.connect(three)
        await until(lambda: all(len(peer.neighbours) == 2 for peer in peers))
        await until(lambda: one.node.is_neighbour_of(two.name))
        before = next(link for link in one.links if link.peer == two.name)
        two.runner.link_closed(next(link for link in two.links if link.peer == one.name), "moved")
        await until(lambda: not one.node.is_neighbour_of(two.name))
        assert before in one.links
        one.runner.end_lost_connections(frozenset({two.name}))
        assert before not in one.links
        await until(lambda: two.name in one.neighbours)


async def test_peer_that_starts_later_is_found() -> None:
    one, two = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(one):
        one.connect(two)
        await until(lambda: any(target.last_error for target in one.node.targets()))
        (target,) = one.node.targets()
        assert target.last_error == f"dial tcp {two.address}: connect: connection refused"
        async with loopback_peers(two):
            await until(lambda: one.neighbours and two.neighbours)


async def test_peer_of_our_own_name_is_refused(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    one, other = LoopbackPeer(1), LoopbackPeer(1)
    async with loopback_peers(one, other):
        one.connect(other)
        one.connect_to([one.address])
        await until(lambda: "peer names collision" in caplog.text)
        await until(lambda: "cannot connect to ourself" in caplog.text)
        assert one.links == other.links == []
        assert one.runner.terminations == 0


async def test_bad_gossip_ends_the_connection_that_brought_it(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    async with connected_peers() as (one, two):
        one.links[0].send((Tag.GOSSIP, b"no gob at all"))
        await until(lambda: two.runner.terminations)
        assert "connection shutting down: gob: " in caplog.text
        await until(lambda: one.neighbours and two.neighbours)


async def test_control_messages_reach_the_data_path_and_short_ones_end_the_connection() -> None:
    async with connected_peers() as (one, two):
        number = two.links[0].number
        one.runner.send_control(one.links[0].number, Tag.OVERLAY_CONTROL, b"\0\2x")
        one.links[0].send((200, b"of a later version: ignored"))
        await until(lambda: two.plane.controls == [(number, "vxlan", 2, b"x")])
        assert two.runner.terminations == 0
        # Ours refuses to send such a thing.
        transport = one.links[0]._transport
        assert transport is not None
        transport.write(frame_message(bytes((Tag.OVERLAY_CONTROL, 0))))
        await until(lambda: two.runner.terminations)


async def test_connection_whose_data_path_fails_is_ended() -> None:
    async with connected_peers() as (one, two):
        one.runner.overlay_failed(one.links[0].number, "no working overlay")
        one.runner.overlay_failed(99, "nobody's")
        await until(lambda: two.runner.terminations)
        await until(lambda: one.neighbours and two.neighbours)


async def test_slow_reader_gets_all_in_the_end_and_nothing_while_the_disk_is_full() -> None:
    async with connected_peers() as (one, two):
        reading = two.links[0]._transport
        assert reading is not None
        reading.pause_reading()
        for number in range(400):
            one.say(f"{number}:" + "x" * 20_000)
        assert not one.links[0].writable
        # What still waits is made into messages when it is sent, so it must wait for the disk.
        one.is_disk_full = True
        waiting = one.links[0]
        with pytest.MonkeyPatch.context() as spied:
            sent: list[int] = []
            spied.setattr(waiting, "send", lambda tag, payload: sent.append(tag))
            reading.resume_reading()
            await until(lambda: waiting.writable)
            assert sent == []
        one.is_disk_full = False
        one.pump()
        await until(lambda: len(two.words.known) == 400)


async def test_nothing_is_dialled_after_the_stop() -> None:
    async with connected_peers() as (one, two):
        await one.stop()
        await until(lambda: two.runner.terminations)
        one.node.on_wake(clock() + 3600)
        one.pump()
        assert not one.transport._dials
        assert one.links == []


@pytest.mark.parametrize(("both", "expected"), [(True, "clear"), (False, "sealed")])
async def test_frames_go_in_clear_only_where_both_sides_trust(both: bool, expected: str) -> None:
    one = LoopbackPeer(1, password=b"wEaVe", trusts=True)
    two = LoopbackPeer(2, password=b"wEaVe", trusts=both)
    async with loopback_peers(one, two):
        one.connect(two)
        await until(lambda: one.neighbours == {two.name} and two.neighbours == {one.name})
        one.say("sealed")
        await until(lambda: two.words.known == {"sealed"})
        assert one.plane.session_keys == two.plane.session_keys
        for peer in (one, two):
            (key,) = peer.plane.session_keys
            assert ("clear" if key is None else "sealed") == expected
            assert peer.runner.is_encrypted(peer.links[0].number) == (expected == "sealed")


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
async def test_peers_without_the_same_password_tell_the_reason(
    passwords: tuple[bytes, bytes | None], reasons: tuple[str, str], caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    one, two = LoopbackPeer(1, password=passwords[0]), LoopbackPeer(2, password=passwords[1])
    async with loopback_peers(one, two):
        one.connect(two)
        await until(lambda: any(target.last_error for target in one.node.targets()))
        (target,) = one.node.targets()
        assert target.last_error is not None
        assert target.last_error.startswith(reasons[0])
        await until(lambda: any(reasons[1] in line for line in caplog.messages))
        # The dialing host may share the address of another host, and cannot end its tunnel.
        assert set(one.plane.expelled) == {"127.0.0.1"}
        assert not two.plane.expelled
        assert not one.neighbours
        assert not two.neighbours


async def test_nothing_is_remembered_of_peers_that_are_refused(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Anybody may come with a new name each time."""
    caplog.set_level(logging.INFO)
    one, two, namesake = LoopbackPeer(1), LoopbackPeer(2), LoopbackPeer(2)
    store = Store(tmp_path / "weave.db")
    contacts = PeerContacts(store, clock, two.node.is_known, lambda: ())
    two.transport._contacts = contacts
    async with loopback_peers(one, two, namesake):
        namesake.connect(two)
        await until(lambda: "peer names collision" in caplog.text)
        one.connect(two)
        await until(lambda: one.name in contacts.nicknames())
        assert contacts.nicknames() == {one.name: "host1"}
    store.close()


async def test_other_mesh_at_a_former_address_does_not_keep_us(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """Its other hosts would dial us, and both meshes would be one."""
    caplog.set_level(logging.INFO)
    monkeypatch.setattr(mesh_runner, "_REFUSAL_DELAY_S", 3600.0)
    one, stranger = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(one, stranger), asyncio.timeout(20):
        one.transport.dial(stranger.address, lambda address, reason: None)
        await until(lambda: "Found unknown remote name" in caplog.text)
        await until(lambda: not stranger.links)
