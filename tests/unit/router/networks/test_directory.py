from __future__ import annotations

import json

import pytest

from tests.unit.router.networks.directories import RANGE, Router
from tests.unit.router.networks.updates import encode_update
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_definition import MAX_NETWORKS, Definition
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.definitions import network_key
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError


@pytest.fixture
def router() -> Router:
    return Router()  # no block outside the range is free


def test_chosen_subnets_are_distinct(router: Router) -> None:
    for number in range(30):
        router.create(f"n{number}")
    subnets = {parse_cidr(subnet) for _, subnet in router.active()}
    assert len(subnets) == 30
    assert all(subnet.prefix_len == 24 and subnet.address in RANGE.network for subnet in subnets)


def test_the_only_free_subnet_is_found() -> None:
    router = Router(whole=parse_cidr("10.32.0.0/22"))
    for number in range(4):
        router.create(f"n{number}")
    with pytest.raises(UsageError, match="no free subnet is left"):
        router.create("fifth")


def test_subnets_outside_the_default_subnet_are_preferred() -> None:
    router = Router(whole=parse_cidr("10.32.0.0/22"), default=parse_cidr("10.32.0.0/23"))
    for number in range(4):
        router.create(f"n{number}")
    chosen = [parse_cidr(subnet) for _, subnet in router.active()]
    default = parse_cidr("10.32.0.0/23").network
    assert [subnet.address in default for subnet in chosen] == [False, False, True, True]


@pytest.mark.parametrize(
    ("name", "subnet", "message"),
    [
        ("shop", "10.33.2.0/24", "already exists, with subnet 10.33.1.0/24"),
        ("other", "10.33.1.128/25", "overlaps with 10.33.1.0/24"),
        ("other", "10.33.0.0/16", "overlaps with 10.33.1.0/24"),
        ("other", "10.0.0.0/8", "not inside the range"),
        ("two words", "", "invalid network name"),
    ],
)
def test_invalid_networks_are_rejected(router: Router, name: str, subnet: str, message: str) -> None:
    router.create("shop", "10.33.1.0/24")
    with pytest.raises(UsageError, match=message):
        router.create(name, subnet)
    assert router.active() == [("shop", "10.33.1.0/24")]


def test_creation_fails_without_an_allocator_or_with_a_small_range() -> None:
    with pytest.raises(UsageError, match="allocator is disabled"):
        Router(whole=None).create("shop")
    with pytest.raises(UsageError, match="too small"):
        Router(whole=parse_cidr("10.32.0.0/24")).create("shop")


def test_a_network_with_containers_is_not_removed_and_the_hosts_are_named(router: Router) -> None:
    router.create("shop")
    vni = derive_isolated_network(network_key("shop", None)).vni
    router.channel.set_ours([vni], 1000.0)
    router.channel.on_gossip(encode_update(a=(1, {vni})), 1000.0)
    with pytest.raises(RequestRefusedError, match="network shop has containers on host1, host2") as caught:
        router.directory.remove("shop")
    assert caught.value.reason is Reason.NETWORK_IN_USE
    router.channel.set_ours([], 1000.0)
    router.channel.on_gossip(encode_update(a=(2, set())), 1000.0)
    router.directory.remove("shop")
    assert router.active() == []
    with pytest.raises(UsageError, match="there is no network shop"):
        router.directory.remove("shop")
    router.create("shop")
    assert len(router.active()) == 1


def test_networks_and_tombstones_outlive_the_router() -> None:
    first = Router()
    first.create("shop", "10.33.1.0/24")
    first.create("gone")
    first.directory.remove("gone")
    second = Router(first.store)
    assert second.directory.networks() == first.directory.networks()
    first.store.texts["networks"] = "garbage"
    assert Router(first.store).directory.networks() == []


def test_creation_fails_when_all_names_are_in_use(router: Router) -> None:
    gone = Definition(version=1_000_000, subnet="10.32.8.0/24", is_removed=True)
    router.channel.restore({f"job-{number}": gone for number in range(MAX_NETWORKS)})
    with pytest.raises(UsageError, match="cannot create network new: 1024 names are in use"):
        router.create("new")
    router.create("job-7")
    assert [name for name, _ in router.active()] == ["job-7"]


def test_a_container_can_be_on_the_automatic_network_too() -> None:
    router = Router(free=("10.64.0.0/12", "10.80.0.0/12"))
    for number in range(30):
        assert router.create(f"n{number}") == ""
    subnets = {parse_cidr(subnet) for _, subnet in router.active()}
    assert len(subnets) == 30
    assert all(subnet.address in parse_cidr("10.64.0.0/12").network for subnet in subnets)
    inside = {parse_cidr(entry.definition.allocated_from) for entry in router.directory.networks()}
    assert len(inside) == 30 and all(subnet.address in RANGE.network for subnet in inside)


def test_concurrent_creation_yields_distinct_subnets() -> None:
    """This holds even if the hosts have different routes."""
    first, second = Router(free=("10.64.0.0/12",)), Router(free=("10.48.0.0/12", "10.64.0.0/12"))
    for number in range(10):
        first.create(f"one{number}")
        second.create(f"other{number}")
    assert len({subnet for _, subnet in (*first.active(), *second.active())}) == 20


def test_subnet_is_inside_the_range_if_no_block_outside_is_free() -> None:
    router = Router(free=())
    assert "Choose one with --subnet" in router.create("shop")
    assert router.create("other", "192.168.77.0/24") == ""
    assert router.active()[0] == ("other", "192.168.77.0/24")


def test_a_chosen_subnet_may_be_outside_the_range() -> None:
    router = Router(free=())
    router.create("shop", "192.168.64.0/20")
    reserved = parse_cidr(router.directory.networks()[0].definition.allocated_from)
    assert reserved.prefix_len == 20 and reserved.address in RANGE.network
    for subnet, message in (
        ("192.168.70.0/24", "overlaps with 192.168.64.0/20 of another network"),
        (str(reserved), f"overlaps with {reserved}, which is reserved"),
        ("10.0.0.0/8", "not inside the range"),
        ("172.0.0.0/11", "has no free block of 2097152 addresses"),
        ("127.0.1.0/24", "is a loopback address"),
        ("224.1.0.0/16", "is a multicast address"),
    ):
        with pytest.raises(UsageError, match=message):
            router.create("other", subnet)


def test_subnets_outside_the_range_are_in_a_separate_table() -> None:
    router = Router(free=("10.48.0.0/12",))
    router.create("shop")
    router.create("inside", "10.33.1.0/24")
    for tables in (
        json.loads(router.channel.complete_state(1000.0).encode(1000.0)),  # type: ignore[union-attr]
        {key: json.loads(text) for key, text in router.store.texts.items()},
    ):
        assert tables["networks"].keys() == {"inside"}
        assert tables["networksOutside"].keys() == {"shop"}
