"""A FrameForwarder with fake devices and sockets."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any

from tests.fakes.sleeve_frames import PeerFrame, decode_frames, encode_frames
from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.router.datapath.forwarder.checksum_offload import Captured, complete_checksum
from weave_cli.router.datapath.forwarder.forwarder import CleartextFilter, FrameForwarder
from weave_cli.router.datapath.forwarder.messages import (
    SetNeighbour,
    SetRoutes,
    ToProcess,
    ToRouter,
    UdpAddress,
)
from weave_cli.router.datapath.forwarder.sockets import Received, SendError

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
    """A fake Tap, with the frames to be read and those that were written."""

    fd = 100

    def __init__(self) -> None:
        self.pending: deque[bytes | Captured] = deque()
        self.written: list[bytes] = []
        self.offloads: list[bool] = []

    def read_mtu(self) -> int:
        return 1500

    def set_offload(self, is_on: bool) -> None:
        self.offloads.append(is_on)

    def read(self) -> Captured:
        if not self.pending:
            raise BlockingIOError
        frame = self.pending.popleft()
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
    """The fake Tap of an isolated network."""

    def __init__(self, fd: int) -> None:
        super().__init__()
        self.fd = fd
        self.is_open = True

    def close(self) -> None:
        self.is_open = False


class Network:
    """A fake PacketSocket. `send_error` is returned by every send."""

    def __init__(self) -> None:
        self.pending: deque[Received] = deque()
        self.sent: list[tuple[bytes, UdpAddress, bool]] = []
        self.send_error: SendError | None = None

    def receive(self) -> Received:
        if not self.pending:
            raise BlockingIOError
        return self.pending.popleft()

    def send(
        self, packets: Sequence[bytes], address: UdpAddress, local_ip: str = "", *, dont_fragment: bool
    ) -> SendError | None:
        self.sent += [(packet, address, dont_fragment) for packet in packets]
        return self.send_error

    def send_from(self, source: str, packets: Sequence[bytes], address: UdpAddress) -> None:
        self.sent += [(source.encode() + packet, address, False) for packet in packets]


class Router:
    """A fake Outbox that records the messages to the router."""

    def __init__(self) -> None:
        self.messages: list[ToRouter] = []

    def put(self, message: ToRouter) -> None:
        self.messages.append(message)


class Host:
    """A forwarder with neighbours A and B; C is behind B."""

    def __init__(self, key: bytes | None = None, cleartext_filter: CleartextFilter | None = None) -> None:
        self.bridge, self.network, self.router = Bridge(), Network(), Router()
        self.isolated_networks: dict[int, IsolatedBridge] = {}
        devices: Any = (self.bridge, self.network, self.router, self.open_port, cleartext_filter)
        self.forwarder = FrameForwarder(US, *devices)
        self.now = NOW
        self.apply(
            neighbour(1, A, ADDRESS_A, key=key),
            neighbour(2, B, ADDRESS_B),
            SetRoutes(unicast={A: A, B: B, C: B}, broadcast=(A, B)),
        )

    def open_port(self, descriptor: int) -> IsolatedBridge:
        """Open the TAP device of an isolated network, and record it by descriptor."""
        self.isolated_networks[descriptor] = IsolatedBridge(descriptor)
        return self.isolated_networks[descriptor]

    def apply(self, *messages: ToProcess) -> None:
        for message in messages:
            self.forwarder.handle_message(message, self.now)
        self.forwarder.flush(self.now)

    def capture(self, *frames: bytes | Captured) -> None:
        self.bridge.pending.extend(frames)
        self.forwarder.capture(self.bridge.fd, self.now)
        self.forwarder.flush(self.now)

    def receive(self, *packets: bytes, size: int = 0, address: UdpAddress = ADDRESS_A) -> None:
        self.network.pending.extend(
            Received(packet, size or len(packet), address, False) for packet in packets
        )
        self.forwarder.receive(self.now)
        self.forwarder.flush(self.now)

    def sent(self) -> list[tuple[UdpAddress, bool, list[PeerFrame]]]:
        """The unencrypted packets sent since the last call."""
        sent, self.network.sent = self.network.sent, []
        assert all(packet[:6] == pack_peer_name(US) for packet, _, _ in sent)
        return [(address, df, decode_frames(packet[6:])) for packet, address, df in sent]


def neighbour(
    conn_id: int, name: PeerName, address: UdpAddress | None, *, key: bytes | None = None, **changes: object
) -> SetNeighbour:
    fields = {"mtu": 1438, "max_payload": 1472, "fragments_pass": True, **changes}
    return SetNeighbour(
        conn_id=conn_id,
        name=name,
        address=address,
        session_key=key,
        is_initiator=True,
        **fields,  # type: ignore[arg-type]
    )


def packet(sender: PeerName, *frames: PeerFrame) -> bytes:
    return pack_peer_name(sender) + encode_frames(frames)
