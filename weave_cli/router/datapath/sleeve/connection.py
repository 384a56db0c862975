"""Overlay `sleeve`: tests whether a path works, and how large its packets may be. No I/O.

Each network has a TAP device. The forwarder reads frames from it and sends them in UDP packets to port
6783 of the next hop. Frames from all peers enter through that device, so the router does the bridge's
learning:

    ip tuntap add weave-tap mode tap vnet_hdr
    ip link set weave-tap master weave up
    bridge link set dev weave-tap isolated on learning off flood on
    bridge fdb replace CONTAINER_MAC dev weave-tap master extern_learn

The inputs of this module are the neighbour's special frames and control messages, the kernel's path MTU, and
time. Container frames do not pass through it: the forwarder sends them according to SleeveLink. An end
is established when its own heartbeats are acknowledged. Heartbeats, echoes and probes are in one class,
because they share the link and the order of events. See docs/protocol/overlay.md#sleeve.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from weave_cli.base.host_port import join_host_port
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.overlays import IPV6_OVERHEAD
from weave_cli.router.datapath.forwarder.sleeve_packets import (
    ETHERNET_HEADER_LEN,
    FRAGMENTATION_TEST_LEN,
    HEARTBEAT_LEN,
    MAX_IP_PACKET,
    MAX_PAYLOAD,
    UDP_OVERHEAD,
    encode_heartbeat,
    path_overhead,
    zero_frame,
)
from weave_cli.router.datapath.overlay.heartbeat_pace import Latency
from weave_cli.router.datapath.overlay.interface import (
    SLEEVE,
    ControlReady,
    Established,
    Failed,
    Held,
    Neighbour,
)
from weave_cli.router.datapath.sleeve.fragment_check import FragmentCheck
from weave_cli.router.datapath.sleeve.path_mtu import OVERSIZED, PathMtuSearch
from weave_cli.router.datapath.sleeve.reply_address import ReplyAddress
from weave_cli.router.datapath.sleeve.silence_check import SilenceCheck

log = logging.getLogger(__name__)

_CHECKSUM_FEATURE: Final = "SleeveChecksums"
_RECEIVER: Final = "receiver"
ECHO_FEATURE: Final = "SleeveEcho"
#: An echo is a heartbeat with one of these bytes appended.
_ECHO_REQUEST: Final = b"?"
_ECHO_REPLY: Final = b"!"
_REDIAL_REQUEST: Final = b"R"
#: A request to redial is valid for this long, which is more than the time between two reachability checks.
_REDIAL_REQUEST_S: Final = 2.0

SUB_TAG_ESTABLISHED: Final = 1
SUB_TAG_FRAGMENTS_PASS: Final = 2
SUB_TAG_MTU_VERIFIED: Final = 3

FAST_INTERVAL_S: Final = 0.5
SLOW_INTERVAL_S: Final = 10.0
SILENCE_TIMEOUT_S: Final = 60.0


def sleeve_features() -> Mapping[str, str]:
    """Announce that we accept unfinished frames (forwarder/checksum_offload.py) and echo requests."""
    return {_CHECKSUM_FEATURE: _RECEIVER, ECHO_FEATURE: "true"}


def completes_checksums(features: Mapping[str, str]) -> bool:
    """Whether a peer with these features accepts unfinished frames."""
    return features.get(_CHECKSUM_FEATURE) == _RECEIVER


class SleeveLink(NamedTuple):
    """How to send frames to the neighbour.

    `address`: IP address and UDP port; None until the neighbour's first heartbeat.
    `mtu`: the largest IP packet that is sent unfragmented.
    `max_payload`: the largest UDP payload in the DF stream.
    `fragments_pass`: whether the kernel may fragment large datagrams.
    `local_ip`: the address to send from; empty to let the kernel choose.
    """

    address: tuple[str, int] | None
    mtu: int
    max_payload: int
    fragments_pass: bool
    local_ip: str = ""


@dataclass(frozen=True, slots=True)
class SpecialReady:
    """A special frame to send to the neighbour now, with or without DF."""

    frame: bytes
    dont_fragment: bool


@dataclass(frozen=True, slots=True)
class LinkChanged:
    """The link parameters changed. Reported before any special frame that depends on them."""

    link: SleeveLink


SleeveEvent = Established | Held | Failed | ControlReady | SpecialReady | LinkChanged


class _State(Enum):
    NEW = auto()
    PENDING = auto()
    WORKING = auto()
    HELD = auto()
    FAILED = auto()


class SleeveConnection:
    """One end of a connection's sleeve.

    `is_initiator`: we dialled the TCP connection, so the neighbour listens at `neighbour.address` and
    `neighbour.udp_port`. Otherwise its address is learned from its first heartbeat.
    """

    def __init__(
        self,
        neighbour: Neighbour,
        *,
        is_initiator: bool,
        is_sealed: bool,
        latency: Latency | None = None,
        has_echo: bool = False,
    ) -> None:
        self.neighbour = neighbour
        address = (neighbour.address, neighbour.udp_port) if is_initiator else None
        self.link = SleeveLink(address, mtu=MAX_IP_PACKET, max_payload=MAX_PAYLOAD, fragments_pass=False)
        self._latency = latency or Latency()
        self._overhead = path_overhead(is_sealed)
        self._is_initiator = is_initiator
        self._has_echo = has_echo
        self._events: deque[SleeveEvent] = deque()
        self._search = PathMtuSearch(overhead=self._overhead, mtu=MAX_IP_PACKET)
        self._fragments = FragmentCheck(allows_short=has_echo)
        self._silence = SilenceCheck(has_echo)
        self._reply = ReplyAddress()
        self._state = _State.NEW
        self._has_heard = False
        self._slowdown = 1.0
        self._heartbeat_sent_at = 0.0
        self._next_heartbeat: float | None = None
        self._times_out_at = 0.0
        self._next_retry = 0.0
        self._redial_requested_at = float("-inf")
        self._send_error: str | None = None

    # Inputs and outputs

    def start(self, now: float) -> None:
        """Start sending heartbeats if the neighbour's address is known, and start waiting for its own."""
        self._state = _State.PENDING
        self._times_out_at = now + SILENCE_TIMEOUT_S
        self._events.append(LinkChanged(self.link))
        self._send_heartbeat(now)

    def receive_special(self, frame: bytes, address: tuple[str, int], now: float, local_ip: str = "") -> None:
        """Handle a special frame from the neighbour. `local_ip` is the address that it was sent to."""
        if self._state in (_State.NEW, _State.FAILED):
            return
        if self._state is _State.HELD and len(frame) in (HEARTBEAT_LEN, HEARTBEAT_LEN + 1):
            self._receive_while_held(frame, address, local_ip, now)
        elif len(frame) == HEARTBEAT_LEN:
            if int.from_bytes(frame[ETHERNET_HEADER_LEN:], "big") == self.neighbour.uid:
                self._receive_heartbeat(address, local_ip, now)
        elif self._has_echo and len(frame) == HEARTBEAT_LEN + 1:
            self._receive_echo(frame, now)
        elif len(frame) == FRAGMENTATION_TEST_LEN:
            if frame == zero_frame(FRAGMENTATION_TEST_LEN):
                self._events.append(ControlReady(SUB_TAG_FRAGMENTS_PASS, b""))
        elif len(frame) >= ETHERNET_HEADER_LEN:
            mtu = (len(frame) - ETHERNET_HEADER_LEN) & 0xFFFF
            self._events.append(ControlReady(SUB_TAG_MTU_VERIFIED, mtu.to_bytes(2, "big")))

    def receive_control(self, sub_tag: int, body: bytes, now: float) -> None:
        """Handle a control message from the neighbour; unknown ones are ignored."""
        if not self._is_running:
            return
        if sub_tag == SUB_TAG_ESTABLISHED:
            self._establish(now)
        elif sub_tag == SUB_TAG_FRAGMENTS_PASS:
            self._fragments.on_full_arrival()
            self._apply_probes(now)
        elif sub_tag == SUB_TAG_MTU_VERIFIED and len(body) >= 2:
            self._on_verified(int.from_bytes(body[:2], "big"), now)
        else:
            log.info(
                "ignored sleeve control %d of %d bytes from %s", sub_tag, len(body), self.neighbour.label
            )

    def on_send_error(self, text: str) -> None:
        """Record a send error, to be reported if the path fails."""
        self._send_error = text

    def next_event(self) -> SleeveEvent | None:
        return self._events.popleft() if self._events else None

    def next_wake(self) -> float | None:
        """When to call on_wake; None before the start and after a failure."""
        if self._state is _State.HELD:
            return self._next_retry
        if not self._is_running:
            return None
        wakes = (
            self._times_out_at,
            self._next_heartbeat,
            self._fragments.next_wake,
            self._search.next_wake,
            self._silence.overdue_at,
            self._silence.next_request,
        )
        return min(wake for wake in wakes if wake is not None)

    def on_wake(self, now: float) -> None:
        if self._state is _State.HELD and now >= self._next_retry:
            self._retry(now)
        if not self._is_running:
            return
        if now >= self._times_out_at:
            self._time_out(now)
            return
        if _is_due(self._next_heartbeat, now):
            if not self.is_working:
                self._count_request()
            self._send_heartbeat(now)
        if _is_due(self._silence.overdue_at, now):
            self._silence.overdue_at = None
            self.check_for_silence(now)
        if _is_due(self._silence.next_request, now):
            self._silence.on_request(now, self._latency.stretch(FAST_INTERVAL_S * self._slowdown))
            if self._count_request():
                self._send_heartbeat(now)  # the neighbour follows only heartbeats to another address
            self.request_echo(now)
        self._fragments.on_wake(self.link.mtu, now)
        self._search.on_wake(now)
        self._apply_probes(now)

    def attributes(self) -> dict[str, str | int | bool]:
        """Overlay and MTU, as Go routers report them."""
        return {"name": SLEEVE, "mtu": self.link.mtu}

    @property
    def is_working(self) -> bool:
        return self._state is _State.WORKING

    @property
    def _is_running(self) -> bool:
        return self._state in (_State.PENDING, _State.WORKING)

    @property
    def waits_for(self) -> str:
        """What the path is waiting for, for status output; empty while it works, or after a timeout."""
        if self._state in (_State.HELD, _State.FAILED) or (self.is_working and not self._silence.is_silent):
            return ""
        if self._has_heard and not self.is_working:
            return f"{self.neighbour.label} has not acknowledged our UDP heartbeats"
        return f"waiting for {self._describe_heartbeat()}"

    def _describe_heartbeat(self) -> str:
        send_error = f" ({self._send_error})" if self._send_error else ""
        if self.link.address is None:
            endpoint = f"{self.neighbour.address}, any port"
        else:
            endpoint = join_host_port(*self.link.address)
        return f"UDP heartbeat from {self.neighbour.label} at {endpoint}{send_error}"

    # Heartbeats: whether the path works

    def slow_down(self, factor: float, now: float) -> None:
        """Scale intervals and timeouts by a factor that both ends have agreed on."""
        before = self._slowdown
        self._slowdown = self._fragments.slowdown = factor
        if self._has_heard:
            deadline = now + SILENCE_TIMEOUT_S * factor
            self._times_out_at = deadline if factor > before else min(self._times_out_at, deadline)
        if self._silence.overdue_at is not None:
            self._expect_heartbeat(now)
        if factor < before and self.is_working:
            self._send_heartbeat(now)

    @property
    def _interval_s(self) -> float:
        if self.is_working:
            return SLOW_INTERVAL_S * self._slowdown
        return self._latency.stretch(FAST_INTERVAL_S)

    def _send_heartbeat(self, now: float) -> None:
        if self.link.address is None:
            return
        self._heartbeat_sent_at = now
        self._next_heartbeat = now + self._interval_s
        self._events.append(SpecialReady(encode_heartbeat(self.neighbour.uid), True))

    def _count_request(self) -> bool:
        """Prepare for a packet that expects an answer. Returns whether it leaves from another address."""
        before = self.link
        self._reply.on_request()
        self._set_link(self.link._replace(local_ip=self._reply.ip))
        return self.link != before

    def _follow_neighbour(self, address: tuple[str, int], local_ip: str) -> None:
        if not self._is_initiator:  # the end that dialled follows its routes, and the other end follows it
            self._reply.on_heartbeat(local_ip)
        before = self.link.address
        self._set_link(self.link._replace(address=address, local_ip=self._reply.ip))
        if before is not None and address != before:
            # A NAT on the path lost its mapping, or the neighbour uses another route.
            label = self.neighbour.label
            log.info("the UDP address of %s changed from %s:%d to %s:%d", label, *before, *address)

    def _receive_heartbeat(self, address: tuple[str, int], local_ip: str, now: float) -> None:
        had_address = self.link.address is not None
        self._follow_neighbour(address, local_ip)
        if not had_address:
            self._send_heartbeat(now)
        if not self._has_heard:
            self._has_heard = True
            self._events.append(ControlReady(SUB_TAG_ESTABLISHED, b""))
        self._times_out_at = now + SILENCE_TIMEOUT_S * self._slowdown
        self._expect_heartbeat(now)
        if self._slowdown > 1 and now - self._heartbeat_sent_at > SLOW_INTERVAL_S:
            # A NAT may expire the flow between infrequent heartbeats, but lets a reply through.
            self._send_heartbeat(now)

    def _establish(self, now: float) -> None:
        """Mark the path as established, because the neighbour has answered.

        A repeated answer does not restart the probes, which are 60 kB each.
        """
        if self.is_working:
            return
        self._state = _State.WORKING
        self._reply.on_answer()
        if self._silence.overdue_at is None:  # the other direction may never work
            self._expect_heartbeat(now)
        self._search.round_trip_s = self._latency.seconds
        self._next_heartbeat = now + self._interval_s
        self._events.append(Established())
        self.measure(now)

    # Echoes: whether a working path has gone silent

    def request_echo(self, _now: float) -> None:
        """Test the path in both directions, without TCP, which stalls after a loss."""
        if self._has_echo:
            self._send_echo(_ECHO_REQUEST)

    def echo_age_s(self, now: float) -> float | None:
        """Seconds since the last echo reply; None if none can be expected."""
        return now - self._silence.replied_at if self._has_echo and self.is_working else None

    def request_redial(self, _now: float) -> None:
        """Ask the neighbour to replace the TCP connection (router/peers/redialer.py)."""
        if self._has_echo:
            self._send_echo(_REDIAL_REQUEST)

    def is_redial_requested(self, now: float) -> bool:
        return now - self._redial_requested_at < _REDIAL_REQUEST_S

    def check_for_silence(self, now: float) -> None:
        if self.is_working:
            self._silence.start_requests(now)

    def _expect_heartbeat(self, now: float) -> None:
        self._silence.expect_heartbeat(now, SLOW_INTERVAL_S * self._slowdown)

    def _send_echo(self, kind: bytes) -> None:
        if self.link.address is not None:
            self._events.append(SpecialReady(encode_heartbeat(self.neighbour.uid) + kind, True))

    def _receive_echo(self, frame: bytes, now: float) -> None:
        kind = frame.removeprefix(encode_heartbeat(self.neighbour.uid))
        if kind == _ECHO_REQUEST:
            self._send_echo(_ECHO_REPLY)
            if now - self._silence.replied_at > SLOW_INTERVAL_S:  # it may ask because it does not hear us
                self.check_for_silence(now)
        elif kind == _ECHO_REPLY:
            self._silence.on_reply(now)
            self._reply.on_answer()
            self._expect_heartbeat(now)
        elif kind == _REDIAL_REQUEST and self._is_initiator:
            self._redial_requested_at = now

    # After a timeout: whether the path works again, while another overlay keeps the connection open

    def _time_out(self, now: float) -> None:
        timeout = f"timed out waiting for {self._describe_heartbeat()}"  # the text of Go routers
        reason = f"{timeout}: is UDP blocked?"
        if self._has_echo:
            self._state = _State.HELD
            self._events.append(Held(reason))
            self._retry(now)
        else:
            self._state = _State.FAILED
            self._events.append(Failed(reason))

    def _retry(self, now: float) -> None:
        """Request an echo. Heartbeats would keep the neighbour on a path that works in only one direction."""
        self._next_retry = now + SLOW_INTERVAL_S * self._slowdown
        self._count_request()
        self.request_echo(now)

    def _receive_while_held(self, frame: bytes, address: tuple[str, int], local_ip: str, now: float) -> None:
        """Handle a heartbeat or an echo. Only an echo reply proves that both directions work."""
        if not frame.startswith(encode_heartbeat(self.neighbour.uid)):
            return
        self._follow_neighbour(address, local_ip)
        kind = frame[HEARTBEAT_LEN:]
        if kind == _ECHO_REQUEST:
            self._send_echo(_ECHO_REPLY)
        elif kind == _ECHO_REPLY:
            log.info("sleeve to %s works after its timeout", self.neighbour.label)
            self._silence.on_reply(now)
            self._send_heartbeat(now)
            self._receive_heartbeat(address, local_ip, now)  # the reply counts as one
            self._establish(now)
        else:
            self.request_echo(now)  # the neighbour may have resumed first

    # Probes: how large packets may be

    def on_path_mtu(self, path_mtu: int, now: float) -> None:
        """Handle the path MTU that the kernel reported when it rejected a DF packet."""
        if self._is_running:
            overhead = IPV6_OVERHEAD if is_ipv6(self.neighbour.address) else 0
            self._search.on_path_mtu(path_mtu - overhead, now)
            self._apply_probes(now)

    def check_mtu(self, now: float) -> None:
        """Probe whether the MTU has fallen or risen, because the path carries large frames."""
        if self.is_working:
            self._search.check(now)
            self._apply_probes(now)

    def verify(self, now: float) -> None:
        """Verify the current MTU and fragment delivery, because large packets seem to be lost."""
        if self.is_working:
            self._fragments.test_in_full(now)
            self.check_mtu(now)

    def measure(self, now: float) -> None:
        """Send an oversized probe, so that the kernel reports its path MTU, which may have grown."""
        if self.is_working:
            self._fragments.test_in_full(now)
            self._apply_probes(now)
            self._send_probe(OVERSIZED)

    def _on_verified(self, size: int, now: float) -> None:
        if size == self._fragments.short_size:
            self._fragments.on_short_arrival(now)
        else:
            self._search.on_verified(size, now)
        self._apply_probes(now)

    def _apply_probes(self, now: float) -> None:
        """Update the link with the results so far, and send the probes that are due."""
        mtu = self._search.mtu
        if mtu < self.link.mtu < MAX_IP_PACKET and self._fragments.passes:
            self._fragments.test_in_full(now)  # the kernel's fragments may be too large as well
        payload = min(mtu + self._overhead - UDP_OVERHEAD, MAX_PAYLOAD)
        self._set_link(
            self.link._replace(mtu=mtu, max_payload=payload, fragments_pass=self._fragments.passes)
        )
        if (length := self._fragments.take_test()) is not None:
            self._events.append(SpecialReady(zero_frame(length), False))
        for size in self._search.take_probes():
            self._send_probe(size)

    def _send_probe(self, size: int) -> None:
        self._events.append(SpecialReady(zero_frame(size + ETHERNET_HEADER_LEN), True))

    def _set_link(self, link: SleeveLink) -> None:
        if link != self.link:
            self.link = link
            self._events.append(LinkChanged(link))


def _is_due(time: float | None, now: float) -> bool:
    return time is not None and now >= time
