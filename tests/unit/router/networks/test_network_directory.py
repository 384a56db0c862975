from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from tests.fakes.directory import FakeDirectory
from tests.unit.router.networks.test_networks import US, A, Heard, news
from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.networks import derive_isolated_network
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import MAX_NETWORKS, Definition, network_key
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.placement import SubnetSurvey

RANGE = parse_cidr("10.32.0.0/12")


class Memory:
    """Texts that outlive the router."""

    def __init__(self) -> None:
        self.texts: dict[str, str] = {}

    def find_text(self, key: str) -> str | None:
        return self.texts.get(key)

    def save_text(self, key: str, text: str) -> None:
        self.texts[key] = text


class Router:
    """The networks of one router, and its channel."""

    def __init__(
        self,
        memory: Memory | None = None,
        whole: Cidr | None = RANGE,
        default: Cidr | None = None,
        free: Sequence[str] | None = None,
        earlier: Sequence[str] = (),
    ) -> None:
        """free: blocks beside the range that all hosts have free; earlier: hosts with an earlier release."""
        around = SubnetSurvey(free_blocks=tuple(map(parse_cidr, free or ())), earlier=tuple(earlier))
        self.memory = memory or Memory()
        self.peers = FakeDirectory({US: "host1", A: "host2"})
        self.channel = NetworkChannel(US, self.peers, on_defined=lambda: self.directory.save())
        self.channel.channel = Heard()
        self.directory = NetworkDirectory(
            self.channel,
            cast(Any, self.memory),
            whole=whole,
            default=default or whole,
            nickname_of=self.peers.nickname_of,
            clock=lambda: 1000.0,
            pump=lambda: None,
            survey=None if free is None else AsyncMock(return_value=around),
        )
        self.directory.recall()

    def create(self, name: str, subnet: str = "") -> str:
        made = self.directory.create(name, parse_cidr(subnet) if subnet else None, {}, is_internal=False)
        return asyncio.run(made)

    def living(self) -> Sequence[tuple[str, str]]:
        return [(row["name"], row["subnet"]) for row in self.directory.networks() if not row["removed"]]


@pytest.fixture
def router() -> Router:
    return Router()


def test_a_subnet_is_chosen_that_nobody_has(router: Router) -> None:
    for number in range(30):
        router.create(f"n{number}")
    subnets = {parse_cidr(subnet) for _, subnet in router.living()}
    assert len(subnets) == 30
    assert all(one.prefix_len == 24 and one.address in RANGE.network for one in subnets)


def test_the_only_free_subnet_is_found() -> None:
    router = Router(whole=parse_cidr("10.32.0.0/22"))
    for number in range(4):
        router.create(f"n{number}")
    with pytest.raises(UsageError, match="no free subnet is left"):
        router.create("fifth")


def test_a_subnet_is_chosen_outside_the_default_one_while_there_is_room() -> None:
    router = Router(whole=parse_cidr("10.32.0.0/22"), default=parse_cidr("10.32.0.0/23"))
    for number in range(4):
        router.create(f"n{number}")
    chosen = [parse_cidr(subnet) for _, subnet in router.living()]
    default = parse_cidr("10.32.0.0/23").network
    assert [one.address in default for one in chosen] == [False, False, True, True]


@pytest.mark.parametrize(
    ("name", "subnet", "says"),
    [
        ("shop", "10.33.2.0/24", "exists already, with subnet 10.33.1.0/24"),
        ("other", "10.33.1.128/25", "overlaps with 10.33.1.0/24"),
        ("other", "10.33.0.0/16", "overlaps with 10.33.1.0/24"),
        ("other", "10.99.0.0/16", "not inside the range 10.32.0.0/12"),
        ("other", "10.0.0.0/8", "not inside the range"),
        ("two words", "", "invalid name of a network"),
    ],
)
def test_what_cannot_be_is_refused(router: Router, name: str, subnet: str, says: str) -> None:
    router.create("shop", "10.33.1.0/24")
    with pytest.raises(UsageError, match=says):
        router.create(name, subnet)
    assert router.living() == [("shop", "10.33.1.0/24")]


def test_without_allocator_or_room_there_are_none() -> None:
    with pytest.raises(UsageError, match="switched off"):
        Router(whole=None).create("shop")
    with pytest.raises(UsageError, match="too small"):
        Router(whole=parse_cidr("10.32.0.0/24")).create("shop")


def test_a_network_with_containers_is_not_removed_and_the_hosts_are_named(router: Router) -> None:
    router.create("shop")
    vni = derive_isolated_network(network_key("shop")).vni
    router.channel.set_ours([vni], 1000.0)
    router.channel.on_gossip(news(a=(1, {vni})), 1000.0)
    with pytest.raises(UsageError, match="network shop has containers on host1, host2"):
        router.directory.remove("shop")
    router.channel.set_ours([], 1000.0)
    router.channel.on_gossip(news(a=(2, set())), 1000.0)
    router.directory.remove("shop")
    assert router.living() == []
    with pytest.raises(UsageError, match="there is no network shop"):
        router.directory.remove("shop")
    router.create("shop")
    assert len(router.living()) == 1


def test_networks_and_tombstones_outlive_the_router() -> None:
    first = Router()
    first.create("shop", "10.33.1.0/24")
    first.create("gone")
    first.directory.remove("gone")
    second = Router(first.memory)
    assert second.directory.networks() == first.directory.networks()
    first.memory.texts["networks"] = "garbage"
    assert Router(first.memory).directory.networks() == []


def test_network_without_room_is_refused_when_it_is_made(router: Router) -> None:
    gone = Definition(version=1_000_000, subnet="10.32.8.0/24", is_removed=True)
    router.channel.restore({f"job-{number}": gone for number in range(MAX_NETWORKS)})
    with pytest.raises(UsageError, match="cannot create network new: 1024 names are in use"):
        router.create("new")
    router.create("job-7")
    assert [name for name, _ in router.living()] == ["job-7"]


def test_a_container_can_be_on_the_automatic_network_too() -> None:
    router = Router(free=("10.64.0.0/12", "10.80.0.0/12"))
    for number in range(30):
        assert router.create(f"n{number}") == ""
    subnets = {parse_cidr(subnet) for _, subnet in router.living()}
    assert len(subnets) == 30
    assert all(one.address in parse_cidr("10.64.0.0/12").network for one in subnets)
    inside = {parse_cidr(row["allocatedFrom"]) for row in router.directory.networks()}
    assert len(inside) == 30 and all(one.address in RANGE.network for one in inside)


def test_hosts_that_create_at_the_same_time_choose_subnets_of_their_own() -> None:
    """Even if they do not know of the same routes."""
    one, other = Router(free=("10.64.0.0/12",)), Router(free=("10.48.0.0/12", "10.64.0.0/12"))
    for number in range(10):
        one.create(f"one{number}")
        other.create(f"other{number}")
    assert len({subnet for _, subnet in (*one.living(), *other.living())}) == 20


def test_an_earlier_release_in_the_mesh_needs_subnets_in_the_range() -> None:
    router = Router(free=("10.48.0.0/12",), earlier=("host2", "host3"))
    assert "need that: upgrade host2, host3, then create shop again" in router.create("shop")
    assert parse_cidr(router.living()[0][1]).address in RANGE.network
    with pytest.raises(UsageError, match=r"not inside the range .* earlier releases .*on host2, host3"):
        router.create("other", "10.99.0.0/16")


def test_without_room_beside_the_range_the_subnet_is_in_it() -> None:
    router = Router(free=())
    assert "Choose one with --subnet" in router.create("shop")
    assert router.create("other", "192.168.77.0/24") == ""
    assert router.living()[0] == ("other", "192.168.77.0/24")


def test_a_chosen_subnet_may_be_outside_the_range() -> None:
    router = Router(free=())
    router.create("shop", "192.168.64.0/20")
    reserved = parse_cidr(router.directory.networks()[0]["allocatedFrom"])
    assert reserved.prefix_len == 20 and reserved.address in RANGE.network
    for subnet, says in (
        ("192.168.70.0/24", "overlaps with 192.168.64.0/20 of another network"),
        (str(reserved), f"overlaps with {reserved}, which is reserved"),
        ("10.0.0.0/8", "not inside the range"),
        ("172.0.0.0/11", "has no free block of 2097152 addresses"),
        ("127.0.1.0/24", "is a loopback address"),
        ("224.1.0.0/16", "is a multicast address"),
    ):
        with pytest.raises(UsageError, match=says):
            router.create("other", subnet)


def test_earlier_releases_hear_and_read_nothing_of_subnets_outside_the_range() -> None:
    router = Router(free=("10.48.0.0/12",))
    router.create("shop")
    router.create("inside", "10.33.1.0/24")
    for tables in (
        json.loads(router.channel.complete_state(1000.0).encode(1000.0)),  # type: ignore[union-attr]
        {key: json.loads(text) for key, text in router.memory.texts.items()},
    ):
        assert tables["networks"].keys() == {"inside"}
        assert tables["networksOutside"].keys() == {"shop"}
