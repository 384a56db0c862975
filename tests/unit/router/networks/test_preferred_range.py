"""New networks get subnets in 172.16.0.0/16 for as long as that is safe."""

from unittest.mock import AsyncMock

import pytest

from tests.unit.router.networks.directories import RANGE, Router
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.chosen_ranges import PREFERRED_RANGE
from weave_cli.router.networks.placement import SubnetSurvey, find_preferred, list_blocks


def make_router(whole=RANGE):
    router = Router(whole=whole)
    survey = SubnetSurvey(free_blocks=list_blocks(whole), is_preferred_free=True)
    router.directory._run_survey = AsyncMock(return_value=survey)
    return router


def create(router, name):
    router.create(name)
    return parse_cidr(dict(router.active())[name])


@pytest.mark.parametrize(
    ("whole", "count"),
    [
        ("10.0.0.0/8", 192),
        ("10.32.0.0/12", 192),
        ("10.2.0.0/16", 192),
        ("10.2.0.0/23", 2),
        ("172.16.0.0/20", 0),
    ],
)
def test_each_subnet_has_one_part_of_the_range_whatever_the_name(whole, count):
    whole = parse_cidr(whole)
    blocks = set(find_preferred(whole, "shop", []))
    assert blocks == set(find_preferred(whole, "blog", []))
    assert len({block.subnet for block in blocks}) == len({block.allocated_from for block in blocks}) == count
    assert all(PREFERRED_RANGE.covers(subnet) and whole.covers(part) for subnet, part in blocks)


def test_a_block_follows_when_the_preferred_range_is_full():
    router = make_router()
    router.create("large", "172.16.0.0/16")
    assert parse_cidr("10.48.0.0/12").covers(create(router, "shop"))


@pytest.mark.parametrize("field", ["subnet", "allocated_from"])
def test_the_subnet_and_the_part_of_another_network_are_avoided(field):
    router = make_router()
    first, second, *_ = find_preferred(RANGE, "shop", [])
    router.create("other", str(getattr(first, field)))
    assert create(router, "shop") == second.subnet


def test_a_network_that_is_created_again_keeps_its_subnet():
    router = make_router()
    subnet = create(router, "shop")
    router.directory.remove("shop")
    assert create(router, "shop") == subnet


def test_a_subnet_that_an_absent_host_may_map_differently_is_avoided():
    router = make_router()
    first, second, *_ = find_preferred(RANGE, "shop", [])
    router.create("other", str(first.subnet))
    router.directory.remove("other")
    assert create(router, "shop") == second.subnet
