"""A subnet keeps its counterpart in the address range while a host may still use it."""

from __future__ import annotations

import asyncio
from typing import Any, cast
from unittest.mock import AsyncMock

import pytest

from tests.fakes.directory import FakeDirectory
from tests.fakes.router_disk import MemoryStore
from tests.unit.router.networks.updates import US, A, RecordingChannel
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import Held
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.hazards import AddressHazards
from weave_cli.router.networks.placement import SubnetOffsets, SubnetSurvey
from weave_cli.router_api.shared_networks import NetworkRequest

RANGE = parse_cidr("10.32.0.0/12")
OURS = parse_cidr("10.32.0.0/16")
THEIRS = parse_cidr("10.40.0.0/16")
SUBNET = "10.60.1.0/24"


class Router:
    """One of two hosts. New subnets are placed in the other's addresses while it is reachable."""

    def __init__(self, store=None):
        self.store = store or MemoryStore()
        self.now = 1000.0
        self.is_alone = False
        self.owners = {A}
        self.remote_addresses = set()
        self.is_other_outdated = False
        self.theirs = THEIRS
        self.channel = NetworkChannel(
            US,
            FakeDirectory({US: "host1", A: "host2"}),
            on_change=lambda: None,
            on_defined=lambda: self.directory.save(),
            is_owner_away=lambda: self.is_alone,
        )
        self.channel.channel = RecordingChannel()
        former = FormerBlocks(lambda: self.owners, lambda peer: not self.is_alone)
        self.directory = NetworkDirectory(
            self.channel,
            cast(Any, self.store),
            former,
            whole=RANGE,
            default=RANGE,
            nickname_of=str,
            clock=lambda: self.now,
            pump=lambda: None,
            survey=AsyncMock(return_value=SubnetSurvey(free_blocks=(parse_cidr("10.48.0.0/12"),))),
            find_mtu=lambda: None,
            list_available=lambda: [(OURS if self.is_alone else self.theirs).network],
        )
        self.directory.restore()
        self.hazards = AddressHazards(
            self.channel,
            former,
            list_users=lambda address: [A] if address in self.remote_addresses else [],
            uses_latest=lambda peer: not self.is_other_outdated,
            label=lambda peer: "host2",
            clock=lambda: self.now,
        )

    def create(self, name, subnet=""):
        asyncio.run(self.directory.create(name, NetworkRequest(subnet=subnet or "")))
        return self.channel.latest[name]

    def wait(self, seconds):
        self.directory.review_former()
        self.now += seconds
        self.directory.review_former()

    def find_offset(self, address):
        return SubnetOffsets.of(self.channel.networks.values()).find(parse_cidr(f"{address}/32").network)

    def find_reason(self, address):
        hazard = self.hazards.find(parse_address(address), self.find_offset(address))
        return hazard and hazard.reason


def remove_while_apart(block=THEIRS):
    router = Router()
    router.theirs = block
    router.create("shop", SUBNET)
    offset = router.find_offset("10.60.1.200")
    router.is_alone = True
    router.directory.remove("shop")
    router.wait(100)
    return router, offset


@pytest.mark.parametrize("name", ["shop", "blog"])
@pytest.mark.parametrize("subnet", [SUBNET, "10.60.1.128/25", "10.60.0.0/23"])
def test_addresses_keep_their_counterparts_while_a_host_is_away(name, subnet):
    router, offset = remove_while_apart(parse_cidr("10.40.1.0/24"))
    router.create(name, subnet)
    assert router.find_offset("10.60.1.200") == offset
    assert not router.find_reason("10.60.1.200")


def test_the_block_outlasts_the_tombstone_and_a_restart():
    router, offset = remove_while_apart()
    router.create("shop", "10.61.0.0/24")
    router = Router(router.store)
    router.is_alone = True
    router.create("blog", SUBNET)
    assert router.find_offset("10.60.1.200") == offset


def test_tombstones_of_an_earlier_release_count():
    router, offset = remove_while_apart()
    router.store.save_text("networksFormer", "")
    router = Router(router.store)
    router.is_alone = True
    router.create("shop", SUBNET)
    assert router.find_offset("10.60.1.200") == offset


def test_the_block_is_forgotten_once_all_hosts_have_followed():
    router, _ = remove_while_apart()
    router.is_alone = False
    router.wait(30)
    router = Router(router.store)
    router.is_alone = True
    assert router.create("shop", SUBNET).reserved.address in OURS.network


def test_a_host_that_was_only_briefly_reachable_has_not_followed():
    router, offset = remove_while_apart()
    router.is_alone = False
    router.wait(5)
    router.is_alone = True
    router.wait(30)
    router.create("shop", SUBNET)
    assert router.find_offset("10.60.1.200") == offset


@pytest.mark.parametrize("change", ["returns", "is removed"])
def test_a_larger_subnet_that_cannot_keep_the_block_avoids_its_addresses(change):
    router, _ = remove_while_apart(parse_cidr("10.40.2.0/24"))
    router.create("shop", "10.60.0.0/23")
    assert router.find_reason("10.60.1.7") == f"may be in use on host2, which still has the subnet {SUBNET}"
    assert not router.find_reason("10.60.0.7")
    if change == "returns":
        router.is_alone = False
        assert "has only just returned; try again" in router.find_reason("10.60.1.7")
        router.now += 5
    else:
        router.owners.clear()
    assert not router.find_reason("10.60.1.7")


def test_a_chosen_subnet_avoids_a_former_one_with_another_counterpart():
    other = Router()
    other.is_alone = True
    usual = other.create("blog").subnet
    router = Router()
    router.create("shop", usual)
    router.is_alone = True
    router.directory.remove("shop")
    assert router.create("blog").subnet != usual


def test_addresses_of_a_host_with_another_definition_are_avoided():
    router = Router()
    router.create("shop", SUBNET)
    router.remote_addresses.add(parse_address("10.60.1.7"))
    assert not router.find_reason("10.60.1.7"), "the allocator decides"
    router.is_other_outdated = True
    assert router.find_reason("10.60.1.7") == "is in use on host2"


def test_addresses_without_a_counterpart_are_refused():
    router = Router()
    other = Router()
    other.now += 1
    router.create("shop", SUBNET)
    router.channel.restore({**router.channel.latest, "blog": other.create("blog", "10.60.0.0/23")})
    assert router.find_reason("10.60.0.7") == "is on network blog, which overlaps another network"
    assert not router.find_reason("10.70.0.7")


def test_a_held_definition_does_not_allocate_the_addresses_of_another_network():
    router = Router()
    router.create("shop", "10.60.1.128/25")
    router.channel.held["back"] = Held(Definition(version=1, subnet=SUBNET, allocated_from="10.33.0.0/24"))
    assert "overlaps an outdated network" in router.find_reason("10.60.1.200")
    assert not router.find_reason("10.60.1.7")


def test_a_block_from_before_a_host_left_takes_precedence_over_a_later_one():
    router, offset = remove_while_apart(parse_cidr("10.40.2.0/24"))
    router.create("shop", "10.60.0.0/23")
    router.directory.remove("shop")
    router.create("shop", SUBNET)
    assert router.find_offset("10.60.1.200") == offset
