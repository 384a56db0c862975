"""MAC addresses of endpoints."""

from __future__ import annotations

from weave_cli.net.addresses import parse_address
from weave_cli.plugin.network_config import NetworkConfig
from weave_cli.plugin.network_driver import endpoint_mac

SHARED = NetworkConfig(driver="weavemesh")
ADDRESS = parse_address("10.32.0.7")


def test_mac_address_does_not_depend_on_the_host() -> None:
    """Each host has a network `weave` with an id of its own."""
    mac = endpoint_mac(ADDRESS, "n1", SHARED, is_ours=True)
    assert mac == endpoint_mac(ADDRESS, "n2", SHARED, is_ours=True)
    assert mac != endpoint_mac(ADDRESS + 1, "n1", SHARED, is_ours=True)


def test_mac_address_is_local_unicast_and_ends_with_the_ipv4_address() -> None:
    for network in map(str, range(100)):
        mac = bytes.fromhex(endpoint_mac(ADDRESS, network, None, is_ours=False).replace(":", ""))
        assert mac[0] & 0b11 == 0b10
        assert mac[2:] == bytes((10, 32, 0, 7))


def test_mac_addresses_differ_between_isolated_networks() -> None:
    red, blue = (NetworkConfig(driver="weave", isolated_network=key) for key in ("red", "blue"))
    assert endpoint_mac(ADDRESS, "n1", red, is_ours=True) != endpoint_mac(ADDRESS, "n2", blue, is_ours=True)


def test_mac_addresses_differ_for_addresses_that_docker_chose() -> None:
    assert endpoint_mac(ADDRESS, "n1", SHARED, is_ours=False) != endpoint_mac(
        ADDRESS, "n2", SHARED, is_ours=False
    )
