"""The carrier between a bridge and a network made of lists: what goes in, what comes out, and garbage."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.fakes.sleeve_frames import PeerFrame, decode_frames, encode_frames
from tests.unit.router.datapath.forwarder.test_ip import DF, ip_frame
from tests.unit.router.datapath.forwarder.test_sleeve_messages import MESSAGES
from weave_cli.base.names import PeerName, pack_peer_name
from weave_cli.net.addresses import parse_subnet
from weave_cli.router.datapath.forwarder.checksum_offload import Captured, complete_checksum
from weave_cli.router.datapath.forwarder.clear_packets import ClearPackets
from weave_cli.router.datapath.forwarder.encryption import PacketOpener, PacketSealer
from weave_cli.router.datapath.forwarder.forwarder import FrameForwarder
from weave_cli.router.datapath.forwarder.messages import (
    BroadcastWanted,
    ForgetNeighbour,
    MacForgotten,
    MacLearned,
    MacWithdrawn,
    PathMtuFound,
    SendRefused,
    SendSpecial,
    SetBroadcast,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
    ToProcess,
    ToRouter,
    UdpAddress,
)
from weave_cli.router.datapath.forwarder.packet_socket import Received, Refusal
from weave_cli.router.datapath.forwarder.sleeve_packets import encode_heartbeat, zero_frame
from weave_cli.router.datapath.forwarder.tap import BATCH
from weave_cli.router.datapath.overlay.interface import VxlanMode

US, A, B, C = (PeerName(0x7A0000000000 + number) for number in range(4))
ADDRESS_A, ADDRESS_B = ("10.0.0.1", 6783), ("10.0.0.2", 6783)
KEY = bytes(range(32))
NOW = 1000.0
ALL = b"\xff" * 6


def mac(number: int) -> bytes:
    return bytes((2, 0, 0, 0, 0, number))


def arp(source: int, destination: bytes = ALL) -> bytes:
    return destination + mac(source) + b"\x08\x06" + bytes(28)


class Bridge:
    """Frames that wait to be read, and those that were written."""

    fd = 100

    def __init__(self) -> None:
        self.waiting: deque[bytes | Captured] = deque()
        self.written: list[bytes] = []
        self.offloads: list[bool] = []

    def read_mtu(self) -> int:
        return 1500

    def set_offload(self, is_on: bool) -> None:
        self.offloads.append(is_on)

    def read(self) -> Captured:
        if not self.waiting:
            raise BlockingIOError
        frame = self.waiting.popleft()
        return frame if isinstance(frame, Captured) else Captured((frame,))

    def write(self, frame: bytes) -> None:
        self.written.append(frame)

    def write_joined(self, frame: bytes, *, is_unfinished: bool = False) -> None:
        self.written.append(complete_checksum(frame) if is_unfinished else frame)

    def extend_latest(self, data: bytes, at: int) -> bool:
        return False

    def flush(self) -> None:
        pass


class IsolatedBridge(Bridge):
    """That of an isolated network."""

    def __init__(self, fd: int) -> None:
        super().__init__()
        self.fd = fd
        self.is_open = True

    def close(self) -> None:
        self.is_open = False


class Network:
    """Packets that wait, those that were sent, and what the kernel says to the next sending."""

    def __init__(self) -> None:
        self.waiting: deque[Received] = deque()
        self.sent: list[tuple[bytes, UdpAddress, bool]] = []
        self.refusal: Refusal | None = None

    def receive(self) -> Received:
        if not self.waiting:
            raise BlockingIOError
        return self.waiting.popleft()

    def send(self, packets: Sequence[bytes], address: UdpAddress, *, dont_fragment: bool) -> Refusal | None:
        self.sent += [(packet, address, dont_fragment) for packet in packets]
        return self.refusal

    def send_from(self, source: str, packets: Sequence[bytes], address: UdpAddress) -> None:
        self.sent += [(source.encode() + packet, address, False) for packet in packets]


class Router:
    """What the process said."""

    def __init__(self) -> None:
        self.heard: list[ToRouter] = []

    def put(self, message: ToRouter) -> None:
        self.heard.append(message)


class Host:
    """A carrier with neighbours A and B; C is behind B."""

    def __init__(self, key: bytes | None = None, clear_packets: ClearPackets | None = None) -> None:
        self.bridge, self.network, self.router = Bridge(), Network(), Router()
        self.isolated_networks: dict[int, IsolatedBridge] = {}
        devices: Any = (self.bridge, self.network, self.router, self.open_port, clear_packets)
        self.carrier = FrameForwarder(US, *devices)
        self.now = NOW
        self.tell(
            neighbour(1, A, ADDRESS_A, key=key),
            neighbour(2, B, ADDRESS_B),
            SetRoutes(unicast={A: A, B: B, C: B}, broadcast=(A, B)),
        )

    def open_port(self, descriptor: int) -> IsolatedBridge:
        """An isolated network's; bridges of isolated networks are found by their descriptors."""
        self.isolated_networks[descriptor] = IsolatedBridge(descriptor)
        return self.isolated_networks[descriptor]

    def tell(self, *messages: ToProcess) -> None:
        for message in messages:
            self.carrier.handle_message(message, self.now)
        self.carrier.flush(self.now)

    def capture(self, *frames: bytes | Captured) -> None:
        self.bridge.waiting.extend(frames)
        self.carrier.capture(self.bridge.fd, self.now)
        self.carrier.flush(self.now)

    def receive(self, *packets: bytes, size: int = 0, address: UdpAddress = ADDRESS_A) -> None:
        self.network.waiting.extend(
            Received(packet, size or len(packet), address, False) for packet in packets
        )
        self.carrier.receive(self.now)
        self.carrier.flush(self.now)

    def sent(self) -> list[tuple[UdpAddress, bool, list[PeerFrame]]]:
        """Plain packets sent since the last look."""
        sent, self.network.sent = self.network.sent, []
        assert all(packet[:6] == pack_peer_name(US) for packet, _, _ in sent)
        return [(address, df, decode_frames(packet[6:])) for packet, address, df in sent]


def neighbour(
    conn_id: int, name: PeerName, address: UdpAddress | None, *, key: bytes | None = None, **changes: object
) -> SetNeighbour:
    facts = {"mtu": 1438, "max_payload": 1472, "fragments_pass": True, **changes}
    return SetNeighbour(
        conn_id=conn_id,
        name=name,
        address=address,
        session_key=key,
        is_initiator=True,
        **facts,  # type: ignore[arg-type]
    )


def packet(sender: PeerName, *frames: PeerFrame) -> bytes:
    return pack_peer_name(sender) + encode_frames(frames)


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


def test_an_answer_finds_its_way_and_its_address_is_told(host: Host) -> None:
    host.capture(arp(1))
    host.sent()
    host.receive(packet(B, PeerFrame(C, US, arp(3, mac(1)))))
    assert host.bridge.written == [arp(3, mac(1))]
    assert host.router.heard == [MacLearned(mac=mac(3), peer=C)]
    frame = ip_frame(bytes(100), flags=DF, macs=mac(3) + mac(1))
    host.capture(frame, frame)
    assert host.sent() == [(ADDRESS_B, True, [PeerFrame(US, C, frame)] * 2)]


def test_packets_are_filled_and_not_overfilled(host: Host) -> None:
    frames = [ip_frame(bytes([number]) * 700, flags=DF, macs=ALL + mac(1)) for number in range(5)]
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(*frames)
    sent = host.sent()
    assert [len(packed) for _, _, packed in sent] == [1] * 5
    host.tell(neighbour(1, A, ADDRESS_A, max_payload=6 + 2 * (14 + 734)))
    host.capture(*frames)
    sent = host.sent()
    assert [len(packed) for _, _, packed in sent] == [2, 2, 1]
    assert [one.frame for _, _, packed in sent for one in packed] == frames


def test_a_batch_is_bounded(host: Host) -> None:
    host.capture(*[arp(1)] * (BATCH + 1))
    assert len(host.bridge.waiting) == 1
    host.receive(*[packet(A)] * (BATCH + 1))
    assert len(host.network.waiting) == 1
    host.network.waiting.clear()
    joined = packet(A) * (BATCH // 2 + 1)
    host.receive(*[joined] * 5, size=len(packet(A)))
    assert len(host.network.waiting) == 3


def test_garbage_is_summed_up_though_nothing_else_happens(host: Host) -> None:
    host.receive(b"garbage")
    assert host.carrier.next_wake() == NOW + 1


def test_a_sealed_neighbour_gets_and_gives_sealed_packets() -> None:
    host = Host(KEY)
    theirs = PacketSealer(KEY, is_initiator=False, sender=pack_peer_name(A))
    opener = PacketOpener(KEY, is_initiator=False)
    host.capture(arp(1))
    sealed = [one for one, address, _ in host.network.sent if address == ADDRESS_A]
    opened = opener.open(sealed[0])
    assert opened is not None and decode_frames(opened) == [PeerFrame(US, A, arp(1))]
    good = theirs.seal(encode_frames([PeerFrame(A, US, arp(2, mac(1)))]), dont_fragment=True)
    host.receive(good, good, packet(A, PeerFrame(A, US, arp(9, mac(1)))))
    assert host.bridge.written == [arp(2, mac(1))]
    # The counters go on when only the link changes.
    host.tell(neighbour(1, A, ("10.9.9.9", 1), key=KEY))
    host.receive(good)
    host.capture(arp(1))
    sealed = [one for one, address, _ in host.network.sent if address == ("10.9.9.9", 1)]
    assert len(host.bridge.written) == 1 and opener.open(sealed[0]) is not None


def test_packets_in_clear_come_from_trusted_hosts() -> None:
    """With a password, and a neighbour whose frames travel in clear."""
    own = {"10.0.0.9"}
    host = Host(clear_packets=ClearPackets((parse_subnet("10.0.0.0/24"),), own.__contains__))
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


def test_joined_packets_are_taken_apart(host: Host) -> None:
    host.capture(arp(1))
    packets = [packet(A, PeerFrame(A, US, arp(2, mac(1)) + bytes([number]))) for number in range(3)]
    last = packet(A, PeerFrame(A, US, arp(2, mac(1))))
    host.receive(b"".join(packets) + last, size=len(packets[0]))
    assert host.bridge.written == [arp(2, mac(1)) + bytes([number]) for number in range(3)] + [arp(2, mac(1))]


def test_special_frames_are_for_the_router(host: Host) -> None:
    heartbeat = encode_heartbeat(7)
    host.receive(
        packet(A, PeerFrame(A, US, heartbeat), PeerFrame(A, US, zero_frame(1000))), address=("9.9.9.9", 1)
    )
    host.receive(packet(A, PeerFrame(B, US, heartbeat), PeerFrame(A, B, heartbeat)))
    assert host.router.heard == [
        SpecialReceived(conn_id=1, address=("9.9.9.9", 1), frame=heartbeat),
        SpecialReceived(conn_id=1, address=("9.9.9.9", 1), frame=zero_frame(1000)),
    ]
    assert host.bridge.written == [] and host.sent() == []


def test_special_frames_of_the_router_travel_alone(host: Host) -> None:
    host.carrier.handle_message(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True), NOW)
    host.carrier.handle_message(SendSpecial(conn_id=1, frame=encode_heartbeat(7), dont_fragment=True), NOW)
    host.carrier.handle_message(SendSpecial(conn_id=1, frame=zero_frame(60001), dont_fragment=False), NOW)
    host.carrier.handle_message(SendSpecial(conn_id=99, frame=zero_frame(60001), dont_fragment=False), NOW)
    host.carrier.flush(NOW)
    assert host.sent() == [
        (ADDRESS_A, True, [PeerFrame(US, A, zero_frame(60000))]),
        (ADDRESS_A, True, [PeerFrame(US, A, encode_heartbeat(7))]),
        (ADDRESS_A, False, [PeerFrame(US, A, zero_frame(60001))]),
    ]


def test_the_path_mtu_is_told_once_for_each_link(host: Host) -> None:
    host.network.refusal = Refusal("Message too long", 1400)
    found = PathMtuFound(conn_id=1, path_mtu=1400)
    for _ in range(2):
        host.tell(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True))
    assert host.router.heard == [found]
    host.tell(neighbour(1, A, ADDRESS_A))
    host.tell(SendSpecial(conn_id=1, frame=zero_frame(60000), dont_fragment=True))
    assert host.router.heard == [found, found]


def test_other_refusals_are_told_once_a_second(host: Host) -> None:
    host.network.refusal = Refusal("No route to host")
    for later in (0, 0.5, 1):
        host.now = NOW + later
        host.tell(SendSpecial(conn_id=1, frame=encode_heartbeat(7), dont_fragment=True))
    assert host.router.heard == [SendRefused(conn_id=1, reason="No route to host")] * 2


def test_a_big_df_packet_is_answered_to_the_container(host: Host) -> None:
    host.capture(arp(1))
    host.receive(packet(A, PeerFrame(A, US, arp(2, mac(1)))))
    host.sent()
    host.bridge.written.clear()
    host.capture(ip_frame(bytes(1450), flags=DF, macs=mac(2) + mac(1)))
    assert host.sent() == []
    (answer,) = host.bridge.written
    assert answer[:12] == mac(1) + mac(2) and answer[34:36] == b"\3\4"
    assert int.from_bytes(answer[40:42], "big") == 1438


def test_a_big_df_packet_of_another_peer_is_answered_through_the_mesh(host: Host) -> None:
    big = ip_frame(bytes(1450), flags=DF, macs=mac(2) + mac(3))
    host.receive(packet(B, PeerFrame(C, A, big)))
    ((address, _, (answer,)),) = host.sent()
    assert address == ADDRESS_B and (answer.source, answer.destination) == (A, C)
    assert answer.frame[34:36] == b"\3\4" and host.bridge.written == []


def test_a_big_df_broadcast_is_dropped(host: Host) -> None:
    host.capture(ip_frame(bytes(1450), flags=DF, macs=ALL + mac(1)))
    assert host.sent() == [] and host.bridge.written == []


def test_a_big_packet_is_fragmented_where_the_stack_cannot(host: Host) -> None:
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)))
    big = ip_frame(bytes(3000), macs=ALL + mac(1))
    host.capture(big)
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(US, A, big)])]
    host.tell(neighbour(1, A, ADDRESS_A, fragments_pass=False))
    host.capture(big)
    sent = host.sent()
    assert all(df for _, df, _ in sent)
    assert [len(one.frame) - 34 for _, _, packed in sent for one in packed] == [1416, 1416, 168]


def test_a_broadcast_waits_for_the_next_hops_of_its_source(host: Host) -> None:
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    assert host.bridge.written == [arp(3)] and host.sent() == []
    assert BroadcastWanted(source=C) in host.router.heard
    host.tell(SetBroadcast(source=C, next_hops=(A,)))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]


def test_what_waits_is_asked_for_again_after_a_change_of_routes(host: Host) -> None:
    host.receive(packet(B, PeerFrame(C, US, arp(3))))
    host.router.heard.clear()
    host.tell(SetRoutes(unicast={A: A, B: B, C: B}, broadcast=(A, B)))
    assert host.router.heard == [BroadcastWanted(source=C)]
    host.tell(SetBroadcast(source=C, next_hops=(A, B)))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(C, A, arp(3))])]


def test_broadcasts_reach_a_new_neighbour_once_a_route_leads_there(host: Host) -> None:
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(arp(1))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(US, A, arp(1))])]
    host.tell(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == [(ADDRESS_B, False, [PeerFrame(US, B, arp(1))])]
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)), SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == []


def test_an_old_broadcast_is_not_repeated(host: Host) -> None:
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.capture(arp(1))
    host.sent()
    host.now += 2
    host.tell(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)))
    assert host.sent() == []


def test_a_broadcast_of_a_new_peer_waits_for_the_route(host: Host) -> None:
    host.tell(SetRoutes(unicast={A: A}, broadcast=(A,)))
    host.receive(packet(B, PeerFrame(B, US, arp(3)), PeerFrame(B, US, arp(3, mac(1)))))
    assert host.bridge.written == []
    host.tell(SetRoutes(unicast={A: A, B: B}, broadcast=(A, B)), SetBroadcast(source=B, next_hops=(A,)))
    assert host.bridge.written == [arp(3)]
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(B, A, arp(3))])]
    assert MacLearned(mac=mac(3), peer=B) in host.router.heard


def test_unfinished_frames_are_for_neighbours_that_complete_them(host: Host) -> None:
    host.tell(neighbour(1, A, ADDRESS_A, completes_checksums=True))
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
    host.tell(ForgetNeighbour(conn_id=1))
    assert host.bridge.offloads == [True, False]


def test_unfinished_frames_are_completed_and_nobody_relays_them(host: Host) -> None:
    host.capture(arp(1))
    host.sent()
    payload = b"\x9c\x40\0\x50" + bytes(8) + b"\x50\x10\1\0\x12\x34\0\0" + b"data"
    frame = ip_frame(payload, flags=DF, protocol=6, macs=mac(1) + mac(2))
    host.receive(packet(A, PeerFrame(PeerName(0), US, frame), PeerFrame(PeerName(0), B, frame)))
    assert host.bridge.written == [complete_checksum(frame)] != [frame]
    assert host.sent() == []
    assert MacLearned(mac=mac(2), peer=A) in host.router.heard


def test_frames_between_others_are_relayed(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, C, arp(2, mac(3)))))
    assert host.sent() == [(ADDRESS_B, False, [PeerFrame(A, C, arp(2, mac(3)))])]
    assert host.bridge.written == []
    assert host.router.heard == []


def test_vxlan_and_its_end_change_who_gets_what(host: Host) -> None:
    host.tell(neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.EVERYTHING, vxlan_address=("10.0.0.1", 6784)))
    host.capture(arp(1))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B]
    host.tell(neighbour(1, A, ADDRESS_A))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {ADDRESS_A, ADDRESS_B}


def test_to_a_relay_frames_for_its_containers_go_as_the_kernel_would_send_them(host: Host) -> None:
    there = ("10.0.0.1", 6784)
    host.tell(neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.UNICAST, vxlan_address=there))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.sent()
    frames = [arp(1, mac(2)), mac(2) + mac(1) + b"\x08\x00" + bytes(5000)]
    host.capture(*frames)
    assert host.network.sent == [
        (bytes.fromhex("0800000077657600") + frame, there, False) for frame in frames
    ]
    host.network.sent.clear()
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {ADDRESS_A, ADDRESS_B}


def test_to_a_relay_in_the_tunnel_frames_leave_from_our_address_there(host: Host) -> None:
    there, ours = ("240.0.0.2", 6785), ("240.0.0.1", 0)
    told = neighbour(1, A, ADDRESS_A, vxlan_mode=VxlanMode.UNICAST, vxlan_address=there)
    host.tell(replace(told, vxlan_source=ours))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.sent()
    host.capture(arp(1, mac(2)))
    assert host.network.sent == [
        (b"240.0.0.1" + bytes.fromhex("0800000077657600") + arp(1, mac(2)), there, False)
    ]


def test_a_forgotten_neighbour_gets_and_gives_nothing(host: Host) -> None:
    host.tell(ForgetNeighbour(conn_id=1), ForgetNeighbour(conn_id=77))
    host.capture(arp(1))
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B] and host.bridge.written == []


def test_the_later_of_two_connections_is_used(host: Host) -> None:
    host.tell(neighbour(3, A, ("10.0.0.3", 6783)))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {("10.0.0.3", 6783), ADDRESS_B}
    host.tell(ForgetNeighbour(conn_id=1))
    host.capture(arp(1))
    assert {address for address, _, _ in host.sent()} == {("10.0.0.3", 6783), ADDRESS_B}


def test_nothing_is_sent_to_a_neighbour_without_an_address(host: Host) -> None:
    host.tell(neighbour(1, A, None))
    host.capture(arp(1))
    assert [address for address, _, _ in host.sent()] == [ADDRESS_B]


def test_a_container_may_speak_here_as_soon_as_its_former_peer_has_withdrawn_it(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.capture(arp(2))
    assert host.sent() == [], "taken for an echo"
    host.tell(MacWithdrawn(mac=mac(2), peer=B))
    host.capture(arp(2))
    assert host.sent() == [], "it was not there"
    host.tell(MacWithdrawn(mac=mac(2), peer=A))
    assert host.router.heard[-1] == MacForgotten(mac=mac(2))
    host.capture(arp(2))
    assert len(host.sent()) == 2


def test_verdicts_do_not_hide_that_an_address_is_silent_or_has_moved(host: Host) -> None:
    host.receive(packet(A, PeerFrame(A, US, arp(2))))
    host.capture(arp(2))
    assert host.sent() == []
    host.now += 2.5
    host.carrier.on_wake(host.now)
    host.capture(arp(2))
    assert len(host.sent()) == 2
    assert host.router.heard[-1] == MacForgotten(mac=mac(2))


def test_an_idle_carrier_wants_to_be_woken_for_its_addresses_only(host: Host) -> None:
    assert host.carrier.next_wake() is None
    host.capture(arp(1))
    assert host.carrier.next_wake() == NOW + 1
    host.carrier.on_wake(NOW + 1)
    assert host.carrier.next_wake() == NOW + 60


def test_the_frames_before_a_fault_count(host: Host) -> None:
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
def test_no_input_does_harm(inputs: list[tuple[str, object, int]], key: bytes | None) -> None:
    host = Host(key)
    for kind, what, number in inputs:
        host.now += 0.3
        if isinstance(what, bytes) and kind == "packet":
            host.receive(what, size=number)
        elif isinstance(what, bytes):
            host.capture(what)
        elif isinstance(what, ToProcess):
            host.tell(what)
        host.carrier.on_wake(host.now)
