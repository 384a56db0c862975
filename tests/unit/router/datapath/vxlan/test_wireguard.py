"""WireGuard: tunnel addresses, ports, key offers, and which peers may use the tunnel."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, TunnelPeer, choose_ports
from weave_cli.router.datapath.overlay.device_macs import overlay_mac
from weave_cli.router.datapath.overlay.interface import Neighbour, negotiate
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.vxlan.forwarding import ForwardingPlan
from weave_cli.router.datapath.vxlan.wireguard import (
    KeyOffer,
    decode_offer,
    derive_preshared_key,
    encode_offer,
    is_tunnel_address,
    tunnel_address,
)

ONE, TWO = PeerName(0x7A0000000001), PeerName(0x7A0000000002)
TUNNEL_ADDRESS = tunnel_address(TWO)


def peer(key: int, host: str = "10.0.0.2") -> TunnelPeer:
    return TunnelPeer(public_key=bytes([key] * 32), preshared_key=bytes(32), endpoint=(host, 6784))


def plan_with(*conn_ids: int) -> ForwardingPlan:
    plan = ForwardingPlan()
    for conn_id in conn_ids:
        plan.add(
            Neighbour(
                conn_id=conn_id, uid=conn_id, name=TWO, nickname="", address=TUNNEL_ADDRESS, udp_port=6785
            )
        )
    return plan


@given(st.integers(1, (1 << 48) - 1))
def test_tunnel_addresses_are_in_the_reserved_range(name: int) -> None:
    address = tunnel_address(PeerName(name))
    assert 240 <= int(address.partition(".")[0]) <= 255
    assert address != "255.255.255.255"
    assert is_tunnel_address(address)


def test_tunnel_address_is_the_same_in_all_releases() -> None:
    assert tunnel_address(ONE) == "245.71.152.98"
    assert not is_tunnel_address("10.0.0.1")


@pytest.mark.parametrize(
    ("clear_sources", "vxlan", "wireguard"),
    [(None, 6784, None), ((), 6785, 6784), ((parse_cidr("10.0.0.0/8"),), 6784, 6785)],
    ids=["no password", "password", "trusted subnets"],
)
def test_wireguard_uses_the_data_port_unless_unencrypted_vxlan_needs_it(
    clear_sources: tuple[Cidr, ...] | None, vxlan: int, wireguard: int | None
) -> None:
    ports = choose_ports(6783, clear_sources)
    assert (ports.vxlan, ports.wireguard) == (vxlan, wireguard)


def test_offer_round_trips_and_extra_bytes_are_ignored() -> None:
    offer = KeyOffer(6784, bytes(range(32)))
    assert decode_offer(encode_offer(offer) + b"more") == offer


@pytest.mark.parametrize("body", [b"", bytes(33), bytes(34)], ids=["empty", "short", "without port"])
def test_malformed_offer_is_none(body: bytes) -> None:
    assert decode_offer(body) is None


def test_preshared_key_depends_on_the_session_and_is_not_in_the_repr() -> None:
    keys = {derive_preshared_key(bytes([byte] * 32)) for byte in range(3)}
    assert len(keys) == 3
    assert all(len(key) == 32 for key in keys)
    assert "preshared" not in repr(peer(1))


def test_wireguard_is_negotiated_only_if_both_ends_offer_it() -> None:
    ours = ("vxlan", "wireguard", "sleeve")
    assert negotiate(ours, ours) == ours
    assert negotiate(ours, ("vxlan", "sleeve")) == ("vxlan", "sleeve")
    assert negotiate(ours, ("fastdp", "sleeve")) == ("sleeve",)


def test_only_peers_that_sent_their_key_may_use_the_tunnel() -> None:
    plan = plan_with(1)
    assert plan.wanted_peers() == {}
    plan.admit(9, peer(9))
    plan.admit(1, peer(1))
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(1)}
    plan.remove(1)
    assert plan.wanted_peers() == {}


def test_peer_of_an_ended_connection_stays_until_it_is_removed() -> None:
    plan = plan_with(1)
    plan.admit(1, peer(1))
    plan.end(1)
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(1)}


@pytest.mark.parametrize(("ended", "key"), [(1, 2), (2, 1)])
def test_live_connection_provides_the_key(ended: int, key: int) -> None:
    plan = plan_with(1, 2)
    plan.admit(1, peer(1))
    plan.admit(2, peer(2))
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(2)}
    plan.end(ended)
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(key)}


def test_peers_of_the_previous_run_are_left_unchanged() -> None:
    plan = plan_with()
    plan.inherit([FdbEntry(FLOOD_MAC, TUNNEL_ADDRESS), FdbEntry(FLOOD_MAC, "10.0.0.9")])
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: None}
    plan.inherit(())
    assert plan.wanted_peers() == {}


def test_expelled_host_loses_the_access_of_its_ended_connections() -> None:
    plan = plan_with(1, 2)
    plan.admit(1, peer(1))
    plan.end(1)
    plan.revoke_tunnel_access("10.0.0.3")
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(1)}
    plan.revoke_tunnel_access("10.0.0.2")
    assert plan.wanted_peers() == {}
    plan.admit(2, peer(2))
    plan.revoke_tunnel_access("10.0.0.2")
    assert plan.wanted_peers() == {TUNNEL_ADDRESS: peer(2)}, (
        "another host may have the same address, behind NAT"
    )


def test_expelled_host_loses_its_access_from_other_addresses() -> None:
    plan = plan_with(1, 2)
    plan.admit(1, peer(1, "10.0.0.3"))
    plan.admit(2, peer(1, "10.0.0.2"))
    plan.end(1)
    plan.end(2)
    plan.revoke_tunnel_access("10.0.0.2")
    assert plan.wanted_peers() == {}


def test_expelled_host_loses_its_inherited_entries() -> None:
    plan = plan_with()
    entries = [FdbEntry(overlay_mac(TWO), TUNNEL_ADDRESS), FdbEntry(FLOOD_MAC, TUNNEL_ADDRESS)]
    plan.inherit(entries, {TUNNEL_ADDRESS: "10.0.0.2"})
    plan.revoke_tunnel_access("10.0.0.2")
    assert plan.wanted().entries == frozenset()


def test_the_routing_rule_follows_the_mesh_port() -> None:
    tunnel = DataPathSettings(name=ONE, mesh_port=7000, clear_sources=(parse_cidr("10.0.0.0/8"),)).tunnel
    assert tunnel is not None
    assert (tunnel.vxlan_port, tunnel.udp_port) == (7001, 7002)
