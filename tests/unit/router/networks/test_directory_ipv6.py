"""The IPv6 subnet of a new shared network."""

import asyncio

import pytest

from tests.unit.router.networks.directories import Router
from weave_cli.base.constants import IPV6_OPTION, MTU_OPTION
from weave_cli.base.errors import UsageError
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router_api.shared_networks import NetworkRequest


def create(router, name, subnet6="", **options):
    asyncio.run(router.directory.create(name, NetworkRequest(options={IPV6_OPTION: subnet6, **options})))
    return router.channel.latest[name].subnet6


def test_a_subnet_is_given_or_derived_and_overlaps_no_other():
    router = Router()
    assert not router.directory.has_ipv6()
    assert create(router, "given", "fd00:1::/64") == "fd00:1::/64"
    router.create("plain")
    assert router.directory.has_ipv6()
    assert create(router, "first") != create(router, "second")
    with pytest.raises(UsageError, match="overlaps with fd00:1::/64"):
        create(router, "again", "fd00:1::/64")


def test_the_mtu_of_the_network_and_of_the_host_must_suffice():
    router = Router()
    with pytest.raises(UsageError, match=MTU_OPTION):
        create(router, "shop", **{MTU_OPTION: str(MIN_IPV6_MTU - 1)})
    router.directory._find_mtu = lambda: MIN_IPV6_MTU - 1
    router.create("plain")
    with pytest.raises(UsageError, match="the MTU on this host"):
        create(router, "shop")
