"""Parsing of Docker's requests, and the format of the replies."""

from __future__ import annotations

from typing import Any

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin import protocol
from weave_cli.plugin.protocol import BadRequestError, Pool

ENDPOINT = "ebe371eb1fb8ef217f89fbbaf3252e701dcc6a5df871ad7bf96dfcd6aa84b68d"


def test_pool_reply_has_the_network_address_as_gateway() -> None:
    pool = Pool(subnet=parse_cidr("10.40.0.0/16"), ip_range=parse_cidr("10.40.3.0/24"))
    assert protocol.pool_reply(pool) == {
        "PoolID": "weave-10.40.0.0/16-10.40.3.0/24",
        "Pool": "10.40.0.0/16",
        "Data": {"com.docker.network.gateway": "10.40.0.0/16"},
    }
    assert protocol.parse_pool_id(pool.id) == pool


@pytest.mark.parametrize("text", ["", "weave-", "stubpool-10.40.0.0_16", "weave-10.40.0.0/16", "weave-x-y"])
def test_unknown_pool_ids_are_refused(text: str) -> None:
    with pytest.raises(UsageError):
        protocol.parse_pool_id(text)


@pytest.mark.parametrize(
    ("body", "message"),
    [
        ({"Pool": "10.40.0.1/16"}, "bits after network prefix"),
        ({"Pool": "10.40.0.0/31"}, "smaller than minimum size"),
        ({"Pool": "fd00::/112"}, "too small"),
        ({"Pool": "fd00::/64", "SubPool": "fd01::/80", "V6": True}, "not within subnet"),
        ({"Pool": "", "SubPool": "10.40.0.0/24"}, "10.40.0.0/24 without a subnet"),
        ({"Pool": "10.40.0.0/16", "SubPool": "10.41.0.0/24"}, "not within subnet"),
        ({"Pool": "10.40.0.0/24", "SubPool": "10.40.0.0/16"}, "not within subnet"),
    ],
)
def test_invalid_pools_are_refused(body: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError, match=message):
        protocol.parse_pool_request(body)


def test_create_network_contains_the_users_options() -> None:
    request = protocol.parse_create_network(
        {
            "NetworkID": "n1",
            "Options": {
                "com.docker.network.enable_ipv6": False,
                "com.docker.network.generic": {"my.opt": "1", "works.weave.multicast": "true"},
            },
            "IPv4Data": [{"AddressSpace": "LocalDefault", "Pool": "10.50.0.0/24"}],
            "IPv6Data": [],
        }
    )
    assert request.options == {"my.opt": "1", "works.weave.multicast": "true"}
    assert request.address_spaces == ("LocalDefault",)


def test_join_reply_has_the_route_only_on_request() -> None:
    with_route = protocol.join_reply(ENDPOINT, multicast_route="224.0.0.0/4")
    assert with_route["StaticRoutes"] == [{"Destination": "224.0.0.0/4", "RouteType": 1, "NextHop": ""}]
    assert protocol.join_reply(ENDPOINT, multicast_route=None) == {
        "InterfaceName": {"SrcName": "vethwgebe371eb1", "DstPrefix": "ethwe"},
        "StaticRoutes": [],
        "Gateway": "",
        "GatewayIPv6": "",
        "DisableGatewayService": False,
    }


@pytest.mark.parametrize(
    ("name", "prefix", "is_obeyed"),
    [("lan10", "lan1", True), ("lan", "ethwe", False), ("0", "ethwe", False)],
)
def test_an_interface_has_the_users_name(name: str, prefix: str, is_obeyed: bool) -> None:
    """Before Docker 29.8 it has a prefix and a number, most often 0."""
    body = {
        "EndpointID": ENDPOINT,
        "Interface": {"Address": "10.32.0.1/12"},
        "Options": {"com.docker.network.endpoint.ifname": name},
    }
    assert protocol.parse_create_endpoint(body).interface_name == name
    reply = protocol.join_reply(ENDPOINT, multicast_route=None)
    assert protocol.choose_name(reply, name) == is_obeyed
    assert reply["InterfaceName"] == {"SrcName": "vethwgebe371eb1", "DstPrefix": prefix, "DstName": name}


@pytest.mark.parametrize("prefix", ["eth", "ethwe"])
def test_a_usual_name_is_only_a_preference_because_another_network_may_have_it(prefix: str) -> None:
    reply = protocol.join_reply(ENDPOINT, multicast_route=None)
    assert protocol.choose_name(reply, f"{prefix}0")
    assert reply["InterfaceName"] == {"SrcName": "vethwgebe371eb1", "DstPrefix": prefix}


@pytest.mark.parametrize("name", ["a/b", "a b", "..", ".", "a:1", "%d", "sixteen_letters0", "\u00e9"])
def test_interface_names_that_the_kernel_refuses_are_refused(name: str) -> None:
    body = {
        "EndpointID": ENDPOINT,
        "Interface": {"Address": "10.32.0.1/12"},
        "Options": {"com.docker.network.endpoint.ifname": name},
    }
    with pytest.raises(UsageError, match="invalid interface name"):
        protocol.parse_create_endpoint(body)


@pytest.mark.parametrize("body", [{}, {"EndpointID": ""}, {"EndpointID": 7}, {"EndpointID": ["x"]}])
def test_missing_fields_are_refused(body: dict[str, Any]) -> None:
    with pytest.raises(BadRequestError):
        protocol.parse_join(body)


@pytest.mark.parametrize("endpoint", ["%d", "..", "a/b", "a b", "a\0b", "\ud800", "x" * 50 + "é"])
def test_endpoint_ids_unfit_for_interface_names_are_refused(endpoint: str) -> None:
    body = {"EndpointID": endpoint, "Interface": {"Address": "10.32.0.1/12"}}
    for read in (protocol.parse_create_endpoint, protocol.parse_join, protocol.read_endpoint_id):
        with pytest.raises(BadRequestError, match="EndpointID"):
            read(body)


@pytest.mark.parametrize("network", ["%d", "..", "a/b", "a b", "x" * 129])
def test_invalid_network_ids_are_refused(network: str) -> None:
    body = {"NetworkID": network, "EndpointID": "e", "Interface": {"Address": "10.32.0.1/12"}}
    reads = (protocol.parse_create_network, protocol.read_network_id, protocol.parse_create_endpoint)
    for read in (*reads, protocol.parse_join):
        with pytest.raises(BadRequestError, match="invalid NetworkID"):
            read(body)


@pytest.mark.parametrize("mac", [" ", "02:00", "zz:zz:zz:zz:zz:zz", "02:00:00:00:00:01:02", "020000000001"])
def test_invalid_mac_addresses_are_refused(mac: str) -> None:
    body = {"EndpointID": ENDPOINT, "Interface": {"Address": "10.32.0.1/12", "MacAddress": mac}}
    with pytest.raises(BadRequestError, match="MacAddress"):
        protocol.parse_create_endpoint(body)


@pytest.mark.parametrize("text", ["\ud800", "a\0b", "a\nb"])
def test_unprintable_text_is_refused(text: str) -> None:
    with pytest.raises(BadRequestError, match="NetworkID"):
        protocol.read_network_id({"NetworkID": text})
