from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import AUTOMATIC
from weave_cli.router.datapath.forwarder.frame_switch import Copy, FrameSwitch
from weave_cli.router.datapath.forwarder.mac_table import ECHO_WINDOW_S, MAC_LIFETIME_S, MAX_MACS, MacTable
from weave_cli.router.datapath.forwarder.messages import BroadcastWanted, MacForgotten, MacLearned
from weave_cli.router.datapath.overlay.interface import VxlanMode

US, A, B, C = (PeerName(0x7A0000000000 + number) for number in range(4))
NOW = 1000.0
ALL = b"\xff" * 6
GROUP = bytes.fromhex("01005e000001")


def mac(number: int) -> bytes:
    return bytes((2, 0, 0, 0, 0, number))


@pytest.fixture
def switch() -> FrameSwitch:
    """Neighbours A and B; C is behind B."""
    switch = FrameSwitch(US, AUTOMATIC)
    switch.set_routes({A: A, B: B, C: B}, (A, B))
    switch.set_broadcast(A, ())
    switch.set_broadcast(C, (A,))
    return switch


def events(switch: FrameSwitch | MacTable) -> list[object]:
    return list(iter(switch.next_event, None))


def test_frame_for_a_local_container_is_dropped(switch: FrameSwitch) -> None:
    switch.captured(ALL, mac(1), NOW)
    assert switch.captured(mac(1), mac(2), NOW).drop_reason == "local destination"


@pytest.mark.parametrize("last", [0x00, 0x0F])
def test_link_local_frames_are_not_forwarded(switch: FrameSwitch, last: int) -> None:
    verdict = switch.captured(bytes.fromhex("0180c20000") + bytes([last]), mac(1), NOW)
    assert verdict.drop_reason == "link-local destination"
    assert switch.captured(bytes.fromhex("0180c2000010"), mac(1), NOW).copies


def test_frames_carried_by_vxlan_are_not_sent_twice(switch: FrameSwitch) -> None:
    switch.set_vxlan_mode({B: VxlanMode.EVERYTHING, A: VxlanMode.NOTHING})
    assert switch.captured(ALL, mac(1), NOW).copies == (Copy(A, US, A),)
    switch.received(B, B, US, mac(1) + mac(2), NOW)
    assert switch.captured(mac(2), mac(1), NOW).drop_reason == "carried by vxlan"
    # VXLAN does not reach C, so its frames go by sleeve through B.
    switch.received(B, C, US, mac(1) + mac(3), NOW)
    assert switch.captured(mac(3), mac(1), NOW).copies == (Copy(B, US, C),)


def test_relay_gets_broadcasts_by_sleeve(switch: FrameSwitch) -> None:
    switch.set_vxlan_mode({B: VxlanMode.UNICAST, A: VxlanMode.EVERYTHING})
    verdict = switch.captured(ALL, mac(1), NOW)
    assert verdict.copies == (Copy(B, US, B),) and not verdict.by_vxlan
    switch.received(B, B, US, ALL + mac(2), NOW)
    switch.received(B, C, US, ALL + mac(3), NOW)
    verdict = switch.captured(mac(2), mac(1), NOW)
    assert verdict.copies == (Copy(B, US, B),) and verdict.by_vxlan
    verdict = switch.captured(mac(3), mac(1), NOW)
    assert verdict.copies == (Copy(B, US, C),) and not verdict.by_vxlan


@pytest.mark.parametrize("destination", [ALL, GROUP, mac(9)])
def test_broadcast_is_injected_and_relayed(switch: FrameSwitch, destination: bytes) -> None:
    switch.set_vxlan_mode({A: VxlanMode.EVERYTHING})
    verdict = switch.received(B, C, US, destination + mac(3), NOW)
    assert verdict.injects and verdict.copies == (Copy(A, C, A),) and verdict.is_flooded


def test_unknown_next_hops_are_requested_once(switch: FrameSwitch) -> None:
    for _ in range(2):
        verdict = switch.received(B, B, US, ALL + mac(2), NOW)
        assert verdict.injects and verdict.awaits == B and verdict.copies == ()
    assert events(switch) == [BroadcastWanted(source=B), MacLearned(mac=mac(2), peer=B)]
    switch.set_broadcast(B, (A,))
    assert switch.received(B, B, US, ALL + mac(2), NOW).copies == (Copy(A, B, A),)
    switch.set_routes({A: A, B: B}, (A, B))
    assert switch.relayed(B, B).awaits == B
    assert events(switch) == [BroadcastWanted(source=B)]


def test_frames_are_not_sent_back_to_their_sender(switch: FrameSwitch) -> None:
    assert switch.received(B, A, C, mac(3) + mac(2), NOW).drop_reason == "routing loop"
    switch.set_broadcast(C, (A, B))
    assert switch.received(B, C, US, ALL + mac(3), NOW).copies == (Copy(A, C, A),)
    assert switch.received(A, C, US, ALL + mac(3), NOW).copies == (Copy(B, C, B),)
    switch.set_broadcast(A, (A, B))
    assert switch.received(B, A, US, ALL + mac(2), NOW).copies == ()


def test_frames_of_unknown_peers_are_dropped(switch: FrameSwitch) -> None:
    unknown = PeerName(99)
    assert switch.received(A, unknown, US, ALL + mac(2), NOW).drop_reason == "from an unknown peer"
    assert switch.received(A, A, unknown, ALL + mac(2), NOW).drop_reason == "for an unknown peer"
    assert switch.received(A, US, US, ALL + mac(2), NOW).drop_reason == "our own frame came back"
    assert switch.relayed(unknown, unknown).copies == () and events(switch) == []
    assert not switch.is_known(unknown) and switch.is_known(US) and switch.is_known(C)


def test_echo_is_dropped_but_a_moved_container_is_forwarded(switch: FrameSwitch) -> None:
    switch.received(A, A, US, ALL + mac(2), NOW)
    assert events(switch) == [MacLearned(mac=mac(2), peer=A)]
    verdict = switch.captured(ALL, mac(2), NOW + ECHO_WINDOW_S - 0.01)
    assert verdict.drop_reason == "echo of a frame from another peer" and events(switch) == []
    assert switch.captured(ALL, mac(2), NOW + ECHO_WINDOW_S).copies
    assert events(switch) == [MacForgotten(mac=mac(2))]


def test_move_between_remote_peers_is_reported(switch: FrameSwitch) -> None:
    switch.received(A, A, US, ALL + mac(2), NOW)
    switch.received(B, C, US, ALL + mac(2), NOW)
    switch.received(B, C, US, ALL + mac(2), NOW)
    assert events(switch) == [MacLearned(mac=mac(2), peer=A), MacLearned(mac=mac(2), peer=C)]


def test_move_to_a_remote_peer_is_reported_immediately(switch: FrameSwitch) -> None:
    switch.captured(ALL, mac(2), NOW)
    switch.received(A, A, US, ALL + mac(2), NOW)
    assert events(switch) == [MacLearned(mac=mac(2), peer=A)]


def test_addresses_of_an_unreachable_peer_are_forgotten(switch: FrameSwitch) -> None:
    switch.captured(ALL, mac(1), NOW)
    switch.received(A, A, US, ALL + mac(2), NOW)
    switch.received(B, C, US, ALL + mac(3), NOW)
    events(switch)
    switch.set_routes({A: A}, (A,))
    assert events(switch) == [MacForgotten(mac=mac(3))]
    assert switch.captured(mac(1), mac(9), NOW).drop_reason == "local destination"


def test_idle_addresses_expire_after_ten_minutes() -> None:
    table = MacTable(US, AUTOMATIC.vni)
    table.see_received(mac(2), A, NOW)
    table.see_captured(mac(1), NOW)
    now = NOW
    while (wake := table.next_wake()) is not None:
        now = wake
        if now < NOW + 300:
            table.see_received(mac(2), A, now)
            last = now
        table.on_wake(now)
    assert len(table) == 0 and last + MAC_LIFETIME_S <= now <= last + MAC_LIFETIME_S + 60
    assert events(table) == [MacLearned(mac=mac(2), peer=A), MacForgotten(mac=mac(2))]


def test_broadcasting_address_is_reported_at_most_once_a_second() -> None:
    table = MacTable(US, AUTOMATIC.vni)
    for now in (NOW, NOW + 0.5, NOW + 1.0, NOW + 1.5, NOW + 2.5):
        table.see_received(mac(2), A, now, is_broadcast=True)
        table.see_received(mac(2), A, now)
    assert events(table) == [MacLearned(mac=mac(2), peer=A)] * 3


def test_table_size_is_limited() -> None:
    table = MacTable(US, AUTOMATIC.vni)
    for number in range(MAX_MACS + 100):
        table.see_received(b"\x02\0" + number.to_bytes(4, "big"), A, NOW)
    assert len(table) == len(events(table)) == MAX_MACS
    table.see_received(b"\x02" + bytes(5), B, NOW)
    assert table.find(b"\x02" + bytes(5)) == B


def test_group_addresses_are_not_learned() -> None:
    table = MacTable(US, AUTOMATIC.vni)
    table.see_received(ALL, A, NOW)
    assert table.find(ALL) is None and table.see_captured(GROUP, NOW) and table.find(GROUP) is None


class Tree:
    """Switches connected by sleeve in a tree, given as the parent of each node."""

    def __init__(self, parents: list[int]) -> None:
        self.links: dict[int, set[int]] = {number: set() for number in range(len(parents) + 1)}
        for child, parent in enumerate(parents, 1):
            self.links[child].add(parent)
            self.links[parent].add(child)
        self.switches = {number: FrameSwitch(PeerName(number + 1), AUTOMATIC) for number in self.links}
        for number, switch in self.switches.items():
            hops = self.hops(number)
            names = {PeerName(peer + 1): PeerName(hop + 1) for peer, hop in hops.items()}
            switch.set_routes(names, tuple(PeerName(other + 1) for other in self.links[number]))
            for peer, hop in hops.items():
                beyond = self.links[number] - {hop}
                switch.set_broadcast(PeerName(peer + 1), tuple(PeerName(other + 1) for other in beyond))

    def hops(self, start: int) -> dict[int, int]:
        """Every other node, and the neighbour of `start` through which it is reached."""
        hops: dict[int, int] = {}
        pending = [(other, other) for other in self.links[start]]
        while pending:
            node, hop = pending.pop()
            hops[node] = hop
            pending += [(other, hop) for other in self.links[node] if other != start and other not in hops]
        return hops

    def send(self, start: int, destination: bytes, source: bytes) -> Counter[int]:
        """How often the frame is injected at each node."""
        injected: Counter[int] = Counter()
        verdict = self.switches[start].captured(destination, source, NOW)
        pending = [(start, copy) for copy in verdict.copies]
        while pending:
            sender, copy = pending.pop()
            here = copy.next_hop - 1
            verdict = self.switches[here].received(
                PeerName(sender + 1), copy.source, copy.destination, destination + source, NOW
            )
            injected[here] += verdict.injects
            pending += [(here, onward) for onward in verdict.copies]
        return +injected


TREES = st.integers(1, 12).flatmap(
    lambda count: st.tuples(*(st.integers(0, child) for child in range(count)))
)


@given(TREES, st.data())
def test_every_peer_gets_a_broadcast_once_and_unicast_replies_arrive(
    parents: tuple[int, ...], data: st.DataObject
) -> None:
    tree = Tree(list(parents))
    start, end = data.draw(st.permutations(sorted(tree.links)))[:2]
    others = Counter(number for number in tree.links if number != start)
    assert tree.send(start, ALL, mac(start)) == others
    assert tree.send(end, mac(start), mac(end)) == Counter([start])
    assert tree.send(start, mac(end), mac(start)) == Counter([end])
