"""Frames of isolated networks in FrameForwarder: marked in transit, and sent only to member peers."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, cast

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.fakes.sleeve_forwarder import (
    ADDRESS_A,
    ADDRESS_B,
    ALL,
    NOW,
    US,
    A,
    B,
    C,
    Host,
    IsolatedBridge,
    arp,
    mac,
    neighbour,
    packet,
)
from tests.fakes.sleeve_frames import PeerFrame
from tests.unit.router.datapath.forwarder.builders import DF, ip_frame
from weave_cli.net.networks import SHARED_VNI
from weave_cli.router.datapath.forwarder.checksum_offload import Captured
from weave_cli.router.datapath.forwarder.messages import (
    ForgetIsolatedNetwork,
    MacForgotten,
    MacLearned,
    MacWithdrawn,
    SetBroadcast,
    SetIsolatedNetwork,
    SetRoutes,
    SpecialReceived,
)
from weave_cli.router.datapath.overlay.interface import VxlanMode
from weave_cli.router.datapath.overlay.vni_header import mark_frame, mark_of, unmark_frame

RED, BLUE = 0xAA0001, 0xBB0002
RED_FD, BLUE_FD = 101, 102


class IsolatedHost(Host):
    """Has isolated network RED, as A and C do, and isolated network BLUE, as B does. C is behind B."""

    def __init__(self) -> None:
        super().__init__()
        for vni, fd, members in ((RED, RED_FD, {A, C}), (BLUE, BLUE_FD, {B})):
            self.forwarder.handle_message(
                SetIsolatedNetwork(vni=vni, members=frozenset(members)), self.now, fd
            )

    def captured_in(self, fd: int, *frames: bytes) -> None:
        self.isolated_networks[fd].pending.extend(frames)
        self.forwarder.capture(fd, self.now)
        self.forwarder.flush(self.now)

    def injected(self) -> dict[str, list[bytes]]:
        """The frames written to each bridge."""
        return {
            "shared": self.bridge.written,
            "red": self.isolated_networks[RED_FD].written,
            "blue": self.isolated_networks[BLUE_FD].written,
        }


@pytest.fixture
def host() -> Iterator[IsolatedHost]:
    yield IsolatedHost()


def red(frame: bytes) -> bytes:
    return mark_frame(frame, mark_of(RED))


def test_broadcast_goes_only_to_members(
    host: IsolatedHost,
) -> None:
    host.captured_in(RED_FD, arp(1))
    assert sorted(host.sent()) == [
        (ADDRESS_A, False, [PeerFrame(US, A, red(arp(1)))]),
        (ADDRESS_B, False, [PeerFrame(US, C, red(arp(1)))]),
    ]


def test_marked_frame_reaches_only_the_bridge_of_its_network(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    assert host.injected() == {"shared": [], "red": [arp(7)], "blue": []}
    assert host.router.messages == [MacLearned(mac=mac(7), peer=A, vni=RED)]
    host.captured_in(RED_FD, arp(1, mac(7)))
    assert host.sent() == [(ADDRESS_A, False, [PeerFrame(US, A, red(arp(1, mac(7))))])]


def test_addresses_are_learned_per_network(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    host.captured_in(BLUE_FD, arp(1, mac(7)))
    assert host.sent() == [
        (ADDRESS_B, False, [PeerFrame(US, B, mark_frame(arp(1, mac(7)), mark_of(BLUE)))]),
    ]


def test_marks_forged_by_containers_have_no_effect(host: IsolatedHost) -> None:
    # From the shared network, by a local container and by one behind a Go router; then from another network.
    host.capture(red(arp(1)))
    assert host.sent() == []
    host.receive(packet(B, PeerFrame(B, US, red(arp(8)))))
    assert host.injected() == {"shared": [], "red": [], "blue": []}
    host.captured_in(BLUE_FD, red(arp(1)))
    ((_, _, frames),) = host.sent()
    other = IsolatedHost()
    other.apply(SetIsolatedNetwork(vni=BLUE, members=frozenset({A, B})))
    other.receive(packet(A, PeerFrame(A, US, frames[0].frame)))
    assert other.injected() == {"shared": [], "red": [], "blue": [red(arp(1))]}


def test_sleeve_skips_members_that_vxlan_reaches(host: IsolatedHost) -> None:
    for vxlan_mode in (VxlanMode.UNICAST, VxlanMode.EVERYTHING):
        host.apply(neighbour(1, A, ADDRESS_A, vxlan_mode=vxlan_mode, vxlan_address=("10.0.0.1", 6784)))
        host.captured_in(RED_FD, arp(1))
        assert host.sent() == [(ADDRESS_B, False, [PeerFrame(US, C, red(arp(1)))])]


def test_frames_for_other_peers_are_relayed_unchanged(host: IsolatedHost) -> None:
    unknown = mark_frame(arp(5), mark_of(0x123456))
    host.receive(packet(A, PeerFrame(A, C, unknown)))
    assert host.sent() == [(ADDRESS_B, False, [PeerFrame(A, C, unknown)])]
    host.receive(packet(A, PeerFrame(A, US, unknown), PeerFrame(A, A, unknown)))
    assert host.sent() == []
    assert not any(host.injected().values())


def test_frame_too_big_with_its_mark_gets_an_icmp_reply_in_its_network(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    host.isolated_networks[RED_FD].written.clear()
    host.apply(neighbour(1, A, ADDRESS_A, mtu=1000))
    for size, fits in ((994, True), (995, False)):
        frame = ip_frame(bytes(size - 20), flags=DF, macs=mac(7) + mac(1))
        host.captured_in(RED_FD, frame)
        assert bool(host.sent()) is fits
    (reply,) = host.isolated_networks[RED_FD].written
    assert reply[:12] == mac(1) + mac(7) and (994).to_bytes(2, "big") in reply
    # For a relayed frame, the reply goes back with the mark.
    far = ip_frame(bytes(1400), flags=DF, macs=mac(7) + mac(9))
    host.receive(packet(B, PeerFrame(C, A, red(far))))
    ((address, _, (back,)),) = host.sent()
    unmarked = unmark_frame(back.frame)
    assert (address, back.source, back.destination) == (ADDRESS_B, A, C)
    assert unmarked is not None and unmarked[0] == mark_of(RED) and unmarked[1][:6] == mac(9)


def test_addresses_of_a_former_member_are_forgotten(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    host.apply(SetIsolatedNetwork(vni=RED, members=frozenset({C})))
    assert host.router.messages[-1] == MacForgotten(mac=mac(7), vni=RED)
    host.receive(packet(A, PeerFrame(A, US, red(arp(8)))))
    assert host.injected()["red"] == [arp(7)]


def test_device_is_closed_when_its_network_is_removed_or_recreated(host: IsolatedHost) -> None:
    before = host.isolated_networks[RED_FD]
    host.forwarder.handle_message(SetIsolatedNetwork(vni=RED, members=frozenset({A})), NOW, 103)
    assert not before.is_open and host.forwarder.ports.keys() - {host.bridge.fd} == {103, BLUE_FD}
    host.apply(ForgetIsolatedNetwork(vni=RED), ForgetIsolatedNetwork(vni=RED))
    assert not host.isolated_networks[103].is_open and host.forwarder.ports.keys() - {host.bridge.fd} == {
        BLUE_FD
    }
    host.receive(packet(A, PeerFrame(A, US, red(arp(8)))))
    assert not any(host.injected().values())


def test_removed_device_affects_only_its_network(host: IsolatedHost) -> None:
    class Gone(IsolatedBridge):
        def read(self) -> Captured:
            raise OSError(77, "File descriptor in bad state")

    gone = Gone(104)
    host.forwarder._open_port = lambda fd: cast(Any, gone)
    host.forwarder.handle_message(SetIsolatedNetwork(vni=RED, members=frozenset({A})), NOW, 104)
    host.forwarder.capture(104, NOW)
    assert not gone.is_open
    host.captured_in(BLUE_FD, arp(1))
    assert len(host.sent()) == 1


def test_addresses_expire(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    host.forwarder.on_wake(NOW + 700)
    host.forwarder.flush(NOW + 700)
    assert host.router.messages[-1] == MacForgotten(mac=mac(7), vni=RED)


def test_a_withdrawn_address_is_forgotten_in_its_network(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    messages = len(host.router.messages)
    host.apply(MacWithdrawn(mac=mac(7), peer=A), MacWithdrawn(mac=mac(7), peer=A, vni=BLUE))
    assert len(host.router.messages) == messages
    host.apply(MacWithdrawn(mac=mac(7), peer=A, vni=RED))
    assert host.router.messages[-1] == MacForgotten(mac=mac(7), vni=RED)


@given(st.binary(max_size=60))
def test_marked_garbage_does_not_reach_the_shared_network(tail: bytes) -> None:
    host = IsolatedHost()
    host.receive(packet(A, PeerFrame(A, US, ALL + mac(1) + b"\x88\xb6" + tail)))
    assert host.injected()["shared"] == []


def test_no_mark_leads_into_the_automatic_network(host: IsolatedHost) -> None:
    mark = mark_of(RED)[:3] + SHARED_VNI.to_bytes(3, "big")
    host.receive(packet(A, PeerFrame(A, US, mark_frame(arp(7), mark))))
    assert not any(host.injected().values())


def test_marked_frame_is_never_a_special_frame(host: IsolatedHost) -> None:
    host.receive(packet(A, PeerFrame(A, US, red(bytes(22)))))
    assert not any(isinstance(message, SpecialReceived) for message in host.router.messages)


def test_broadcasts_are_not_relayed(host: IsolatedHost) -> None:
    host.apply(SetBroadcast(source=A, next_hops=(B,)))
    host.receive(packet(A, PeerFrame(A, US, red(arp(7)))))
    host.apply(SetRoutes(unicast={A: A, B: B, C: B}, broadcast=(A, B)))
    assert host.sent() == []


def test_frame_too_large_for_the_bridge_gets_a_marked_icmp_reply(host: IsolatedHost) -> None:
    host.captured_in(RED_FD, arp(1))
    host.sent()
    host.receive(packet(A, PeerFrame(A, US, red(ip_frame(bytes(2000), flags=DF, macs=mac(1) + mac(7))))))
    ((address, _, (reply,)),) = host.sent()
    assert (address, reply.frame[:18]) == (ADDRESS_A, mac(7) + mac(1) + mark_of(RED))
    assert not any(host.injected().values())


def test_frames_follow_a_mac_address_as_soon_as_it_moves() -> None:
    host = IsolatedHost()
    for neighbour_name, peer in ((A, A), (B, C)):
        host.receive(packet(neighbour_name, PeerFrame(peer, US, red(arp(7)))))
        host.captured_in(RED_FD, arp(1, mac(7)))
        assert [frames[0].destination for _, _, frames in host.sent()] == [peer]


def test_a_large_frame_that_gets_no_icmp_reply_is_left_to_the_bridge() -> None:
    host = IsolatedHost()
    tap = host.isolated_networks[RED_FD]
    frame = ip_frame(bytes(tap.read_mtu()), flags=DF, macs=ALL + mac(7))
    host.receive(packet(A, PeerFrame(A, US, red(frame))))
    assert tap.written == [frame]
