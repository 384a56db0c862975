"""FrameForwarder between a fake bridge and a fake network."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.fakes.sleeve_forwarder import (
    ADDRESS_A,
    ADDRESS_B,
    ALL,
    KEY,
    NOW,
    US,
    A,
    B,
    C,
    Host,
    arp,
    mac,
    neighbour,
    packet,
)
from tests.fakes.sleeve_frames import PeerFrame, decode_frames, encode_frames
from tests.unit.router.datapath.forwarder.builders import DF, MESSAGES, ip_frame
from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.net.addresses import parse_subnet
from weave_cli.router.datapath.forwarder.checksum_offload import Captured, complete_checksum
from weave_cli.router.datapath.forwarder.encryption import PacketOpener, PacketSealer
from weave_cli.router.datapath.forwarder.forwarder import CleartextFilter
from weave_cli.router.datapath.forwarder.messages import (
    BroadcastWanted,
    ForgetNeighbour,
    LargeFramesSent,
    MacForgotten,
    MacLearned,
    MacWithdrawn,
    PathMtuFound,
    SendFailed,
    SendSpecial,
    SetBroadcast,
    SetRoutes,
    SpecialReceived,
    ToProcess,
)
from weave_cli.router.datapath.forwarder.sleeve_packets import encode_heartbeat, zero_frame
from weave_cli.router.datapath.forwarder.sockets import SendError
from weave_cli.router.datapath.forwarder.tap import BATCH
from weave_cli.router.datapath.overlay.interface import VxlanMode


@pytest.fixture
def host() -> Host:
    return Host()


@pytest.mark.parametrize("destination", [ALL, bytes.fromhex("01005e000001"), mac(9)])
def test_a_broadcast_goes_to_all_next_hops(host: Host, destination: bytes) -> None:
    frame = arp(1, destination)
    host.capture(frame)
    assert sorted(host.sent()) == [
        (ADDRESS_A, False, [PeerFrame(US, A, frame)]),
        (ADDRESS_B, False, [PeerFrame(US, B, frame)]),
    ]


def test_reply_is_delivered_and_its_address_reported(host: Host) -> None:
    host.capture(arp(1))
    host.sent()
    host.receive(packet(B, PeerFrame(C, US, arp(3, mac(1)))))
    assert host.bridge.written == [arp(3, mac(1))]
    assert host.router.messages == [MacLearned(mac=mac(3), peer=C)]
    frame = ip_frame(bytes(100), flags=DF, macs=mac(3) + mac(1))
    host.capture(frame, frame)
    assert host.sent() == [(ADDRESS_B, True, [PeerFrame(US, C, frame)] * 2)]


def test_frames_share_packets_up_to_the_size_limit(host: Host) -> None:
    frames = [ip_frame(bytes([number]) * 700, flags=DF, macs=ALL + mac(1)) for number in range(5)]
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(*frames)
    sent = host.sent()
    assert [len(packed) for _, _, packed in sent] == [1] * 5
    host.apply(neighbour(1, A, ADDRESS_A, max_payload=6 + 2 * (14 + 734)))
    host.capture(*frames)
    sent = host.sent()
    assert [len(packed) for _, _, packed in sent] == [2, 2, 1]
    assert [item.frame for _, _, packed in sent for item in packed] == frames


def test_a_batch_is_bounded(host: Host) -> None:
    host.capture(*[arp(1)] * (BATCH + 1))
    assert len(host.bridge.pending) == 1
    host.receive(*[packet(A)] * (BATCH + 1))
    assert len(host.network.pending) == 1
    host.network.pending.clear()
    joined = packet(A) * (BATCH // 2 + 1)
    host.receive(*[joined] * 5, size=len(packet(A)))
    assert len(host.network.pending) == 3


def test_drop_summary_is_scheduled_while_idle(host: Host) -> None:
    host.receive(b"garbage")
    assert host.forwarder.next_wake() == NOW + 1


def test_packets_of_an_encrypted_neighbour_are_encrypted_in_both_directions() -> None:
    host = Host(KEY)
    theirs = PacketSealer(KEY, is_initiator=False, sender=pack_peer_name(A))
    opener = PacketOpener(KEY, is_initiator=False)
    host.capture(arp(1))
    sealed = [payload for payload, address, _ in host.network.sent if address == ADDRESS_A]
    opened = opener.open(sealed[0])
    assert opened is not None and decode_frames(opened) == [PeerFrame(US, A, arp(1))]
    good = theirs.seal(encode_frames([PeerFrame(A, US, arp(2, mac(1)))]), dont_fragment=True)
    host.receive(good, good, packet(A, PeerFrame(A, US, arp(9, mac(1)))))
    assert host.bridge.written == [arp(2, mac(1))]
    # Sequence numbers continue when only the address changes.
    host.apply(neighbour(1, A, ("10.9.9.9", 1), key=KEY))
    host.receive(good)
    host.capture(arp(1))
    sealed = [payload for payload, address, _ in host.network.sent if address == ("10.9.9.9", 1)]
    assert len(host.bridge.written) == 1 and opener.open(sealed[0]) is not None


def test_unencrypted_packets_are_accepted_only_from_trusted_hosts() -> None:
    """There is a password, but the neighbour's frames are unencrypted."""
    own = {"10.0.0.9"}
    host = Host(cleartext_filter=CleartextFilter((parse_subnet("10.0.0.0/24"),), own.__contains__))
    host.capture(arp(1))
    forged = packet(B, PeerFrame(B, US, arp(2, mac(1))))
    host.receive(forged, address=("10.0.1.2", 6783))
    host.receive(forged, address=("10.0.0.9", 6783))
    assert not host.bridge.written
    host.receive(forged, address=("10.0.0.7", 50000))
    assert host.bridge.written == [arp(2, mac(1))]
    own.add("10.0.0.7")
    host.now += 11
    host.receive(forged, address=("10.0.0.7", 50000))
    assert len(host.bridge.written) == 1


def test_packets_joined_by_gro_are_split(host: Host) -> None:
    host.capture(arp(1))
    packets = [packet(A, PeerFrame(A, US, arp(2, mac(1)) + bytes([number]))) for number in range(3)]
    last = packet(A, PeerFrame(A, US, arp(2, mac(1))))
    host.receive(b"".join(packets) + last, size=len(packets[0]))
    assert host.bridge.written == [arp(2, mac(1)) + bytes([number]) for number in range(3)] + [arp(2, mac(1))]


def test_only_large_frames_of_containers_are_reported_and_only_every_ten_seconds(host: Host) -> None:
    host.apply(SendSpecial(conn_id=1, frame=zero_frame(1400), dont_fragment=True))
    host.capture(arp(1))
    assert host.router.messages == []
    for _ in range(15):
        host.capture(arp(1) + bytes(1000))
        host.now += 1
    assert host.router.messages.count(LargeFramesSent(conn_id=1)) == 2


def test_special_frames_go_to_the_router(host: Host) -> None:
    heartbeat = encode_heartbeat(7)
    host.receive(
        packet(A, PeerFrame(A, US, heartbeat), PeerFrame(A, US, zero_frame(1000))), address=("9.9.9.9", 1)
    )
    host.receive(packet(A, PeerFrame(B, US, heartbeat), PeerFrame(A, B, heartbeat)))
    assert host.router.messages == [
        SpecialReceived(conn_id=1, address=("9.9.9.9", 1), frame=heartbeat),
        SpecialReceived(conn_id=1, address=("9.9.9.9", 1), frame=zero_frame(1000)),
    ]
    assert host.bridge.written == [] and host.sent() == []


def test_special_frames_are_sent_in_separate_packets(host: Host) -> None:
    host.forwarder.handle_message(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True), NOW)
    host.forwarder.handle_message(SendSpecial(conn_id=1, frame=encode_heartbeat(7), dont_fragment=True), NOW)
    host.forwarder.handle_message(SendSpecial(conn_id=1, frame=zero_frame(60001), dont_fragment=False), NOW)
    host.forwarder.handle_message(SendSpecial(conn_id=99, frame=zero_frame(60001), dont_fragment=False), NOW)
    host.forwarder.flush(NOW)
    assert host.sent() == [
        (ADDRESS_A, True, [PeerFrame(US, A, zero_frame(60000))]),
        (ADDRESS_A, True, [PeerFrame(US, A, encode_heartbeat(7))]),
        (ADDRESS_A, False, [PeerFrame(US, A, zero_frame(60001))]),
    ]


def test_path_mtu_is_reported_once_per_link_update(host: Host) -> None:
    host.network.send_error = SendError("Message too long", 1400)
    expected = PathMtuFound(conn_id=1, path_mtu=1400)
    for _ in range(2):
        host.apply(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True))
    assert host.router.messages == [expected]
    host.apply(neighbour(1, A, ADDRESS_A))
    host.apply(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True))
    assert host.router.messages == [expected, expected]


def test_other_send_errors_are_reported_once_a_second(host: Host) -> None:
    host.network.send_error = SendError("No route to host")
    for later in (0, 0.5, 1):
        host.now = NOW + later
        host.apply(SendSpecial(conn_id=1, frame=encode_heartbeat(7), dont_fragment=True))
    assert host.router.messages == [SendFailed(conn_id=1, reason="No route to host")] * 2


def test_oversized_df_packet_gets_an_icmp_reply(host: Host) -> None:
    host.capture(arp(1))
    host.receive(packet(A, PeerFrame(A, US, arp(2, mac(1)))))
    host.sent()
    host.bridge.written.clear()
    host.capture(ip_frame(bytes(1450), flags=DF, macs=mac(2) + mac(1)))
    assert host.sent() == []
    (reply,) = host.bridge.written
    assert reply[:12] == mac(1) + mac(2) and reply[34:36] == b"\3\4"
    assert int.from_bytes(reply[40:42], "big") == 1438


def test_oversized_relayed_df_packet_gets_an_icmp_reply_through_the_mesh(host: Host) -> None:
    big = ip_frame(bytes(1450), flags=DF, macs=mac(2) + mac(3))
    host.receive(packet(B, PeerFrame(C, A, big)))
    ((address, _, (reply,)),) = host.sent()
    assert address == ADDRESS_B and (reply.source, reply.destination) == (A, C)
    assert reply.frame[34:36] == b"\3\4" and host.bridge.written == []


def test_oversized_df_broadcast_is_dropped(host: Host) -> None:
    host.capture(ip_frame(bytes(1450), flags=DF, macs=ALL + mac(1)))
    assert host.sent() == [] and host.bridge.written == []


def test_oversized_packet_is_fragmented_if_the_path_drops_fragments(host: Host) -> None:
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)))
    big = ip_frame(bytes(3000), macs=ALL + mac(1))
    host.capture(big)
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(US, A, big)])]
    host.apply(neighbour(1, A, ADDRESS_A, fragments_pass=False))
    host.capture(big)
    sent = host.sent()
    assert all(df for _, df, _ in sent)
    assert [len(item.frame) - 34 for _, _, packed in sent for item in packed] == [1416, 1416, 168]


def test_a_broadcast_waits_for_the_next_hops_of_its_source(host: Host) -> None:
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    assert host.bridge.written == [arp(3)] and host.sent() == []
    assert BroadcastWanted(source=C) in host.router.messages
    host.apply(SetBroadcast(source=C, next_hops=(A,)))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]


def test_next_hops_for_a_held_broadcast_are_requested_again_after_a_route_change(host: Host) -> None:
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    host.router.messages.clear()
    host.apply(SetRoutes(unicast={A: A, B: B, C: B}, broadcast=(A, B)))
    assert host.router.messages == [BroadcastWanted(source=C)]
    host.apply(SetBroadcast(source=C, next_hops=(A, B)))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]


def test_broadcasts_reach_a_new_neighbour_once_it_has_a_route(host: Host) -> None:
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(arp(1))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(US, A, arp(1))])]
    host.apply(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == [(ADDRESS_B, False, [PeerFrame(US, B, arp(1))])]
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)), SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == []


def test_an_old_broadcast_is_not_repeated(host: Host) -> None:
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(arp(1))
    host.sent()
    host.now += 2
    host.apply(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == []


def test_a_broadcast_of_a_new_peer_waits_for_the_route(host: Host) -> None:
    host.apply(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.receive(packet(B, PeerFrame(B, US, arp(3)), PeerFrame(B, US, arp(3, mac(1)))))
    assert host.bridge.written == []
    host.apply(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)), SetBroadcast(source=B, next_hops=(A,)))
    assert host.bridge.written == [arp(3)]
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(B, A, arp(3))])]
    assert MacLearned(mac=mac(3), peer=B) in host.router.messages


def test_unfinished_frames_go_only_to_neighbours_that_complete_them(host: Host) -> None:
    host.apply(neighbour(1, A, ADDRESS_A, completes_checksums=True))
    host.capture(arp(1))
    host.receive(packet(A, PeerFrame(A, US, arp(2, mac(1)))), packet(B, PeerFrame(B, US, arp(3, mac(1)))))
    host.sent()
    payload = b"\x9c\x40\0\x50" + bytes(8) + b"\x50\x10\1\0\x12\x34\0\0" + b"data"
    for number, name, address in ((2, A, ADDRESS_A), (3, B, ADDRESS_B), (4, A, ADDRESS_A)):
        frame = ip_frame(payload, flags=DF, protocol=6, macs=mac(number) + mac(1))
        host.capture(Captured((frame, frame), is_unfinished=True))
        if number == 2:
            expected = PeerFrame(PeerName(0), name, frame)
        else:
            expected = PeerFrame(US, name, complete_checksum(frame))
        assert (address, True, [expected] * 2) in host.sent()
    host.apply(ForgetNeighbour(conn_id=1))
    assert host.bridge.offloads == [True, False]


def test_unfinished_frames_are_completed_and_never_relayed(host: Host) -> None:
    host.capture(arp(1))
    host.sent()
    payload = b"\x9c\x40\0\x50" + bytes(8) + b"\x50\x10\1\0\x12\x34\0\0" + b"data"
    frame = ip_frame(payload, flags=DF, protocol=6, macs=mac(1) + mac(2))
    host.receive(packet(A, PeerFrame(PeerName(0), US, frame), PeerFrame(PeerName(0), B, frame)))
    assert host.bridge.written == [complete_checksum(frame)] != [frame]
    assert host.sent() == []
    assert MacLearned(mac=mac(2), peer=A) in host.router.messages


def test_frames_between_others_are_relayed(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, C, arp(2, mac(3)))))
    assert host.sent() == [(ADDRESS_B, False, [PeerFrame(A, C, arp(2, mac(3)))])]
    assert host.bridge.written == []
    assert host.router.messages == []


def test_broadcasts_skip_a_neighbour_while_vxlan_reaches_it(host: Host) -> None:
    host.apply(neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.EVERYTHING, vxlan_address=("10.0.0.1", 6784)))
    host.capture(arp(1))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B]
    host.apply(neighbour(1, A, ADDRESS_A))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {ADDRESS_A, ADDRESS_B}


def test_unicast_to_a_relay_is_sent_as_vxlan(host: Host) -> None:
    vxlan_address = ("10.0.0.1", 6784)
    host.apply(neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.UNICAST, vxlan_address=vxlan_address))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.sent()
    frames = [arp(1, mac(2)), mac(2) + mac(1) + b"\x08\x00" + bytes(5000)]
    host.capture(*frames)
    assert host.network.sent == [
        (bytes.fromhex("0800000077657600") + frame, vxlan_address, False) for frame in frames
    ]
    host.network.sent.clear()
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {ADDRESS_A, ADDRESS_B}


def test_unicast_to_a_relay_in_the_tunnel_uses_our_tunnel_address(host: Host) -> None:
    vxlan_address, ours = ("240.0.0.2", 6785), ("240.0.0.1", 0)
    settings = neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.UNICAST, vxlan_address=vxlan_address)
    host.apply(replace(settings, vxlan_source=ours))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.sent()
    host.capture(arp(1, mac(2)))
    assert host.network.sent == [
        (b"240.0.0.1" + bytes.fromhex("0800000077657600") + arp(1, mac(2)), vxlan_address, False)
    ]


def test_forgotten_neighbour_exchanges_no_frames(host: Host) -> None:
    host.apply(ForgetNeighbour(conn_id=1), ForgetNeighbour(conn_id=77))
    host.capture(arp(1))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B] and host.bridge.written == []


def test_the_later_of_two_connections_is_used(host: Host) -> None:
    host.apply(neighbour(3, A, ("10.0.0.3", 6783)))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {("10.0.0.3", 6783), ADDRESS_B}
    host.apply(ForgetNeighbour(conn_id=1))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {("10.0.0.3", 6783), ADDRESS_B}


def test_nothing_is_sent_to_a_neighbour_without_an_address(host: Host) -> None:
    host.apply(neighbour(1, A, None))
    host.capture(arp(1))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B]


def test_moved_container_is_forwarded_as_soon_as_its_old_peer_withdraws_it(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.capture(arp(2))
    assert host.sent() == [], "treated as an echo"
    host.apply(MacWithdrawn(mac=mac(2), peer=B))
    host.capture(arp(2))
    assert host.sent() == [], "the address was not at B"
    host.apply(MacWithdrawn(mac=mac(2), peer=A))
    assert host.router.messages[-1] == MacForgotten(mac=mac(2))
    host.capture(arp(2))
    assert len(host.sent()) == 2


def test_cached_plans_do_not_hide_a_moved_address(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.capture(arp(2))
    assert host.sent() == []
    host.now += 2.5
    host.forwarder.on_wake(host.now)
    host.capture(arp(2))
    assert len(host.sent()) == 2
    assert host.router.messages[-1] == MacForgotten(mac=mac(2))


def test_idle_forwarder_wakes_only_for_expiry(host: Host) -> None:
    assert host.forwarder.next_wake() is None
    host.capture(arp(1))
    assert host.forwarder.next_wake() == NOW + 1
    host.forwarder.on_wake(NOW + 1)
    assert host.forwarder.next_wake() == NOW + 60


def test_frames_before_a_parse_error_are_delivered(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, US, arp(2))) + b"rest")
    assert host.bridge.written == [arp(2)]


_GARBAGE = st.one_of(
    st.binary(max_size=120),
    st.builds(
        lambda name, rest: pack_peer_name(name) + rest, st.sampled_from([A, B]), st.binary(max_size=120)
    ),
    st.builds(
        lambda name, frames: pack_peer_name(name) + encode_frames(frames),
        st.sampled_from([A, B]),
        st.lists(
            st.builds(
                PeerFrame,
                st.sampled_from([US, A, B, C]),
                st.sampled_from([US, A, B, C]),
                st.binary(max_size=60),
            ),
            max_size=4,
        ),
    ),
)


@given(
    st.lists(
        st.tuples(st.just("packet"), _GARBAGE, st.integers(1, 100))
        | st.tuples(st.just("frame"), st.binary(max_size=80), st.integers(1, 2))
        | st.tuples(st.just("message"), MESSAGES, st.just(0)),
        max_size=20,
    ),
    st.sampled_from([None, KEY]),
)
def test_arbitrary_input_does_not_crash(inputs: list[tuple[str, object, int]], key: bytes | None) -> None:
    host = Host(key)
    for kind, value, number in inputs:
        host.now += 0.3
        if isinstance(value, bytes) and kind == "packet":
            host.receive(value, size=number)
        elif isinstance(value, bytes):
            host.capture(value)
        elif isinstance(value, ToProcess):
            host.apply(value)
        host.forwarder.on_wake(host.now)
