from __future__ import annotations

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.router.peers.other_addresses import OtherAddresses

HOME, OTHER = PeerName(2), PeerName(3)


def test_a_connection_replaces_only_the_addresses_of_its_family() -> None:
    addresses = OtherAddresses()
    addresses.record(HOME, "203.0.113.2", ["2001:db8::2"])
    addresses.record(HOME, "2001:db8::3", ["192.168.1.2"])
    assert addresses.find_peers("203.0.113.2") == addresses.find_peers("2001:db8::2") == {HOME}
    addresses.record(HOME, "10.0.0.2", [])
    assert addresses.by_peer == {HOME: {"ipv6": ("2001:db8::3",)}}


def test_hosts_behind_one_nat_are_forgotten_separately() -> None:
    addresses = OtherAddresses()
    for name in (HOME, OTHER):
        addresses.record(name, "203.0.113.2", [])
    assert addresses.find_peers("203.0.113.2") == {HOME, OTHER}
    addresses.retain({OTHER})
    assert addresses.find_peers("203.0.113.2") == {OTHER}


def test_only_public_addresses_are_stored() -> None:
    addresses = OtherAddresses()
    addresses.record(HOME, "10.0.0.2", ["", "0.0.0.0/0", "example.com", "fd00::2", "2001:db8::2%any text"])
    assert addresses.encode() == "{}"


@pytest.mark.parametrize("text", ["", "[]", '{"x": {}}', '{"7a:00:00:00:00:02": {"ipv4": [1]}}'])
def test_damaged_data_counts_as_empty(text: str) -> None:
    assert OtherAddresses.decode(text) == OtherAddresses()
