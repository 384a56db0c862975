from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding
from weave_cli.router.datapath.overlay.device_macs import bridge_mac, heartbeat_mac, overlay_mac
from weave_cli.router.datapath.overlay.interface import Neighbour, VxlanMode, negotiate
from weave_cli.router.datapath.vxlan.forwarding import RELAY_MAC, ForwardingPlan
from weave_cli.router.datapath.vxlan.heartbeat import (
    Heartbeat,
    HeartbeatKind,
    decode_acknowledgement,
    decode_heartbeat,
    encode_acknowledgement,
    encode_heartbeat,
)

ONE, TWO = PeerName(0x7A0000000001), PeerName(0x7A0000000002)
HEARTBEAT = Heartbeat(kind=HeartbeatKind.PLAIN, uid=0x0102030405060708, sender=ONE, destination=TWO, number=9)


def neighbour(conn_id: int, name: PeerName, address: str) -> Neighbour:
    return Neighbour(conn_id=conn_id, uid=conn_id, name=name, nickname="", address=address, udp_port=6784)


HEARTBEAT_ENTRY = FdbEntry(overlay_mac(TWO), "10.0.0.2")
FLOOD = FdbEntry(FLOOD_MAC, "10.0.0.2")
RELAY = FdbEntry(RELAY_MAC, "10.0.0.2")


@pytest.fixture
def plan() -> ForwardingPlan:
    plan = ForwardingPlan()
    plan.add(neighbour(1, TWO, "10.0.0.2"))
    return plan


def test_new_connection_gets_only_a_heartbeat_entry(plan: ForwardingPlan) -> None:
    assert plan.wanted() == Forwarding(
        entries=frozenset({HEARTBEAT_ENTRY}), heard=frozenset({heartbeat_mac(TWO)})
    )
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.NOTHING


def test_working_connection_gets_a_flood_entry(plan: ForwardingPlan) -> None:
    plan.start_forwarding(1)
    assert plan.wanted().entries == {HEARTBEAT_ENTRY, FLOOD}
    assert plan.wanted().carried == {"10.0.0.2"}
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.EVERYTHING


def test_a_relay_is_not_flooded(plan: ForwardingPlan) -> None:
    plan.relays = frozenset({TWO})
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.NOTHING
    plan.start_forwarding(1)
    assert plan.wanted().entries == {HEARTBEAT_ENTRY, RELAY}
    assert plan.wanted().carried == {"10.0.0.2"}
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.UNICAST
    plan.relays = frozenset()
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.EVERYTHING


def test_an_address_stays_as_long_as_one_connection_needs_it(plan: ForwardingPlan) -> None:
    plan.start_forwarding(1)
    plan.add(neighbour(2, TWO, "10.0.0.2"))
    plan.start_forwarding(2)
    both = plan.wanted()
    plan.remove(1)
    assert plan.wanted() == both
    plan.remove(2)
    assert plan.wanted() == Forwarding()


def test_late_event_of_an_ended_connection_adds_no_entry(plan: ForwardingPlan) -> None:
    plan.remove(1)
    plan.remove(1)
    plan.start_forwarding(1)
    plan.stop_forwarding(1)
    assert plan.wanted() == Forwarding()


def test_the_later_connection_decides_where_heartbeats_go(plan: ForwardingPlan) -> None:
    plan.add(neighbour(2, TWO, "10.9.0.2"))
    assert plan.wanted().entries == {FdbEntry(overlay_mac(TWO), "10.9.0.2")}


@pytest.mark.parametrize(
    ("mark", "vxlan_mode"),
    [(FLOOD, VxlanMode.EVERYTHING), (RELAY, VxlanMode.UNICAST), (HEARTBEAT_ENTRY, VxlanMode.NOTHING)],
)
def test_entries_of_the_previous_run_are_kept(mark: FdbEntry, vxlan_mode: VxlanMode) -> None:
    plan = ForwardingPlan()
    plan.inherit({HEARTBEAT_ENTRY, mark})
    assert plan.wanted().entries == {HEARTBEAT_ENTRY, mark}
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is vxlan_mode
    plan.add(neighbour(1, TWO, "10.0.0.2"))
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is vxlan_mode, (
        "until the new connection has tested the path"
    )
    plan.inherit(())
    assert plan.wanted().entries == {HEARTBEAT_ENTRY}
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.NOTHING


def test_held_path_removes_entries_of_earlier_connections_and_runs(plan: ForwardingPlan) -> None:
    plan.inherit({FLOOD})
    plan.start_forwarding(1)
    plan.add(neighbour(2, TWO, "10.0.0.2"))
    plan.stop_forwarding(2)
    assert plan.wanted().entries == {HEARTBEAT_ENTRY}
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.NOTHING
    plan.start_forwarding(2)
    assert plan.vxlan_modes().get("10.0.0.2", VxlanMode.NOTHING) is VxlanMode.EVERYTHING


def test_hosts_that_share_an_address_have_separate_paths(plan: ForwardingPlan) -> None:
    plan.add(neighbour(2, ONE, "10.0.0.2"))
    plan.start_forwarding(1)
    plan.stop_forwarding(2)
    assert FLOOD in plan.wanted().entries
    assert plan.connection_modes() == {1: VxlanMode.EVERYTHING, 2: VxlanMode.NOTHING}
    plan.end(1)
    plan.add(neighbour(3, TWO, "10.0.0.2"))
    assert plan.connection_modes() == {2: VxlanMode.NOTHING, 3: VxlanMode.EVERYTHING}


def test_host_that_returns_under_another_name_takes_over_its_address(plan: ForwardingPlan) -> None:
    plan.start_forwarding(1)
    plan.end(1)
    plan.add(neighbour(2, ONE, "10.0.0.2"))
    plan.start_forwarding(2)
    assert plan.connection_modes() == {2: VxlanMode.EVERYTHING}
    plan.stop_forwarding(2)
    assert FLOOD not in plan.wanted().entries


def test_disconnected_peer_that_is_reachable_through_others_loses_its_entries(plan: ForwardingPlan) -> None:
    plan.start_forwarding(1)
    assert not plan.has_lingering_peers(frozenset({TWO})), "it is connected"
    plan.drop_lingering_peers(frozenset({TWO}))
    assert plan.wanted().entries == {HEARTBEAT_ENTRY, FLOOD}
    plan.end(1)
    assert plan.has_lingering_peers(frozenset({TWO})) and not plan.has_lingering_peers(frozenset({ONE}))
    plan.drop_lingering_peers(frozenset({ONE}))
    assert plan.wanted().entries == {HEARTBEAT_ENTRY, FLOOD}
    plan.drop_lingering_peers(frozenset({TWO}))
    assert plan.wanted() == Forwarding() and not plan.has_lingering_peers(frozenset({TWO}))


def test_inherited_peer_that_is_reachable_through_others_loses_its_entries() -> None:
    plan = ForwardingPlan()
    other = FdbEntry(FLOOD_MAC, "10.0.0.3")
    plan.inherit({HEARTBEAT_ENTRY, FLOOD, other})
    assert plan.has_lingering_peers(frozenset({TWO}))
    plan.drop_lingering_peers(frozenset({TWO}))
    assert plan.wanted().entries == {other}


def test_bridge_mac_is_the_peer_name() -> None:
    assert bridge_mac(ONE) == "7a:00:00:00:00:01"


@given(st.integers(0, (1 << 48) - 1))
@settings(max_examples=200)
def test_every_name_gives_valid_device_addresses(name: int) -> None:
    macs = [derive(PeerName(name)) for derive in (bridge_mac, overlay_mac, heartbeat_mac)]
    for mac in macs:
        first = int(mac[:2], 16)
        assert first & 1 == 0 and mac != FLOOD_MAC and len(mac) == 17
    assert len(set(macs)) == 3


def test_heartbeat_wire_format() -> None:
    to, source = (mac.replace(":", "") for mac in (overlay_mac(TWO), heartbeat_mac(ONE)))
    assert encode_heartbeat(HEARTBEAT).hex() == (
        to + source + "88b5" + "01" + "00" + "0102030405060708" + "7a0000000001" + "7a0000000002" + "00000009"
    )


def test_padding_does_not_matter() -> None:
    frame = encode_heartbeat(HEARTBEAT, 1464)
    assert len(frame) == 1464 and decode_heartbeat(frame) == HEARTBEAT


def test_other_frames_with_the_ethertype_are_not_heartbeats() -> None:
    frame = bytearray(encode_heartbeat(HEARTBEAT))
    assert all(decode_heartbeat(bytes(frame[:size])) is None for size in range(len(frame)))
    for position, byte in ((14, 2), (15, 3)):
        other = bytearray(frame)
        other[position] = byte
        assert decode_heartbeat(bytes(other)) is None


def test_acknowledgement_has_kind_and_number() -> None:
    assert encode_acknowledgement(HEARTBEAT).hex() == "0000000009"
    assert decode_acknowledgement(bytes.fromhex("0100000007ffff")) == (1, 7)
    assert decode_acknowledgement(b"\0\0\0\0") is None


def test_common_overlays_come_in_one_order_at_both_ends() -> None:
    assert negotiate(("sleeve", "vxlan"), ("x", "fastdp", "sleeve", "vxlan")) == ("vxlan", "sleeve")
    assert negotiate(("vxlan",), ("fastdp", "sleeve")) == ()


@given(
    st.lists(st.sampled_from(["vxlan", "fastdp", "sleeve", "y"])),
    st.lists(st.sampled_from(["vxlan", "sleeve"])),
)
@settings(max_examples=50)
def test_negotiation_is_symmetric(ours: list[str], theirs: list[str]) -> None:
    assert negotiate(ours, theirs) == negotiate(theirs, ours)
