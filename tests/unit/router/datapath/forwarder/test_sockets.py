from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.local_address import read_local_ip
from weave_cli.router.datapath.forwarder.message_codec import decode_message
from weave_cli.router.datapath.forwarder.messages import BroadcastWanted, MacForgotten, MacLearned, Message
from weave_cli.router.datapath.forwarder.sockets import Outbox, PacketSocket


@pytest.fixture
def pair() -> Iterator[tuple[socket.socket, socket.socket]]:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours, theirs:
        ours.setblocking(False)
        theirs.setblocking(False)
        yield ours, theirs


def read_all(end: socket.socket) -> list[Message]:
    messages = []
    while True:
        try:
            messages.append(decode_message(end.recv(1000)))
        except BlockingIOError:
            return messages


def test_queue_for_a_busy_router_is_bounded(pair: tuple[socket.socket, socket.socket]) -> None:
    ours, theirs = pair
    outbox = Outbox(ours)
    for number in range(20_000):
        outbox.put(BroadcastWanted(source=PeerName(number)))
        if number < 5_000:
            outbox.flush()
    for number in range(1000):
        mac = bytes((2, 0, 0, 0, 0, number % 10))
        outbox.put(MacLearned(mac=mac, peer=PeerName(number)))
    outbox.put(MacForgotten(mac=bytes((2, 0, 0, 0, 0, 0))))
    assert not outbox.flush()
    received: list[Message] = []
    while not outbox.flush():
        received += read_all(theirs)
    received += read_all(theirs)
    assert len([message for message in received if isinstance(message, BroadcastWanted)]) < 5_000 + 1_000
    assert received[-11] == BroadcastWanted(source=PeerName(19_999))
    latest = {
        message.mac[5]: message
        for message in received[-10:]
        if isinstance(message, MacLearned | MacForgotten)
    }
    assert isinstance(latest[0], MacForgotten) and len(latest) == 10
    assert all(
        isinstance(message, MacLearned) and message.peer >= 990 for last, message in latest.items() if last
    )


def test_same_address_in_two_networks_is_queued_twice(
    pair: tuple[socket.socket, socket.socket],
) -> None:
    ours, theirs = pair
    outbox = Outbox(ours)
    mac = bytes((2, 0, 0, 0, 0, 1))
    messages = [MacLearned(mac=mac, peer=PeerName(1), vni=vni) for vni in (0, 7, 8)]
    for message in messages:
        outbox.put(message)
    assert outbox.flush()
    assert read_all(theirs) == messages


def test_flush_raises_when_the_router_is_gone(pair: tuple[socket.socket, socket.socket]) -> None:
    ours, theirs = pair
    theirs.close()
    outbox = Outbox(ours)
    outbox.put(BroadcastWanted(source=PeerName(1)))
    with pytest.raises(OSError):
        outbox.flush()


@pytest.fixture
def sockets() -> Iterator[tuple[PacketSocket, tuple[str, int], socket.socket]]:
    """A PacketSocket, and a plain UDP socket with its address."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as ours:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
            ours.bind(("127.0.0.1", 0))
            other.bind(("127.0.0.1", 0))
            other.settimeout(5)
            yield PacketSocket(ours), other.getsockname(), other


def test_packets_sent_with_gso_arrive_separately(
    sockets: tuple[PacketSocket, tuple[str, int], socket.socket],
) -> None:
    ours, address, other = sockets
    lengths = [1400] * 70 + [900, 1400, 1400, 1500, 6, 6, 7, 60_000, 60_000]
    packets = [bytes([number % 256]) * length for number, length in enumerate(lengths)]
    for dont_fragment in (True, False):
        received = []
        for start in range(0, len(packets), 10):
            assert ours.send(packets[start : start + 10], address, dont_fragment=dont_fragment) is None
            received += [other.recv(65536) for _ in packets[start : start + 10]]
        assert received == packets


def test_joined_packets_are_received_with_their_size(
    sockets: tuple[PacketSocket, tuple[str, int], socket.socket],
) -> None:
    ours, _, other = sockets
    other.sendto(b"one", ("127.0.0.1", port_of(ours)))
    received = ours.receive()
    assert (received.data, received.size, received.address) == (b"one", 3, other.getsockname())
    with pytest.raises(BlockingIOError):
        ours.receive()


def test_oversized_packet_reports_the_path_mtu(
    sockets: tuple[PacketSocket, tuple[str, int], socket.socket],
) -> None:
    ours, address, _ = sockets
    send_error = ours.send([bytes(65_507), bytes(65_600)], address, dont_fragment=True)
    assert send_error is not None and send_error.path_mtu == 65535


@pytest.mark.parametrize("family", [socket.AF_INET, socket.AF_INET6])
@pytest.mark.parametrize("dont_fragment", [True, False])
def test_packets_leave_from_the_given_address_while_the_host_has_it(
    family: socket.AddressFamily, dont_fragment: bool
) -> None:
    with socket.socket(family, socket.SOCK_DGRAM) as udp, socket.socket(type=socket.SOCK_DGRAM) as other:
        udp.bind(("", 0))
        other.bind(("127.0.0.1", 0))
        other.settimeout(5)
        ours = PacketSocket(udp)
        other.sendto(b"one", ("127.0.0.7", port_of(ours)))
        assert read_local_ip(ours.receive().packet_info) == "127.0.0.7"
        packets = [b"joined", b"joined", b"a single one"]
        for local_ip, expected in (("127.0.0.7", "127.0.0.7"), ("192.0.2.1", "127.0.0.1")):
            assert ours.send(packets, other.getsockname(), local_ip, dont_fragment=dont_fragment) is None
            received = [other.recvfrom(100) for _ in packets]
            assert received == [(packet, (expected, port_of(ours))) for packet in packets]


def port_of(ours: PacketSocket) -> int:
    with socket.socket(fileno=socket.dup(ours.fileno())) as same:
        port: int = same.getsockname()[1]
        return port
