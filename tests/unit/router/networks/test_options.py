"""The router validates a new network's options, whichever client sends them."""

import asyncio

import pytest

from tests.unit.router.networks.directories import Router
from weave_cli.base.errors import UsageError
from weave_cli.router_api.shared_networks import NetworkRequest

RANGE = "works.weave.ip-range"
SUBNET6 = "works.weave.ipv6-subnet"


def create(router, options, subnet="10.33.1.0/24"):
    asyncio.run(router.directory.create("shop", NetworkRequest(subnet=subnet or "", options=options)))
    return dict(router.channel.latest["shop"].options)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"a": "x" * 65}, "value of option 'a' has 65 characters, but the limit is 64"),
        ({"a" * 65: "x"}, "name of option 'a+' has 65 characters"),
        ({"a": "x\ny"}, "not printable"),
        (dict.fromkeys("abcdefghi", "x"), "too many options: 9, but a network can have at most 8"),
        ({"com.docker.network.driver.mtu": "abc"}, "invalid value of option com.docker.network.driver.mtu"),
        ({"works.weave.multicast": "maybe"}, "invalid value of option works.weave.multicast"),
        ({RANGE: ""}, "invalid IP range"),
        ({RANGE: "10.33.1.5/25"}, "invalid IP range: .* not all zero"),
        ({RANGE: "10.33.1.4/31"}, "invalid IP range: .* minimum size 4"),
        ({RANGE: "10.33.2.0/25"}, "10.33.2.0/25 is not within subnet 10.33.1.0/24"),
        ({RANGE: "10.33.0.0/16"}, "not within subnet"),
        ({RANGE: "10.33.1.0/25,10.33.1.128/25"}, "has two IP ranges"),
        ({RANGE: "fd00::/80", SUBNET6: ""}, "fd00::/80 needs a subnet"),
        ({RANGE: "fd00::/112", SUBNET6: "fd00::/64"}, "the longest prefix is /80"),
    ],
)
def test_invalid_options_are_refused_with_the_reason(options, message):
    router = Router()
    with pytest.raises(UsageError, match=message):
        create(router, options)
    assert router.active() == []


def test_range_needs_a_given_subnet():
    with pytest.raises(UsageError, match="needs a subnet"):
        create(Router(), {RANGE: "10.33.1.0/25"}, subnet=None)


@pytest.mark.parametrize(
    "options", [dict.fromkeys("abcdefgh", "x" * 64), {"works.weave.isolated": "containers"}]
)
def test_valid_options_are_stored(options):
    assert create(Router(), options) == options


def test_equal_ranges_make_equal_definitions():
    options = create(Router(), {RANGE: "FD00:0:0:0:1::/80,10.33.1.0/25", SUBNET6: "fd00::/64"})
    assert options[RANGE] == "10.33.1.0/25,fd00::1:0:0:0/80"
