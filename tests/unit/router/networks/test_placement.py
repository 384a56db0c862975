"""New subnets come from the ranges of reachable hosts."""

from __future__ import annotations

import pytest

from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.networks.placement import SubnetOffsets, find_free_parts, list_blocks, place_at_offset


def choose(name: str, *available: str) -> str:
    ranges = [parse_cidr(text).network for text in available]
    return str(next(find_free_parts(parse_cidr("10.32.0.0/12"), 24, name, [], ranges)))


def test_name_keeps_its_subnet_while_the_owner_is_reachable() -> None:
    assert choose("shop") == choose("shop", "10.32.0.0/12") == choose("shop", "10.32.0.0/14")
    assert choose("shop") == "10.33.211.0/24"


def test_displaced_names_are_spread_over_the_available_ranges() -> None:
    chosen = {choose(f"net{number}", "10.44.0.0/16") for number in range(8)}
    assert len(chosen) == 8
    assert all(subnet.startswith("10.44.") for subnet in chosen)


def test_without_a_whole_subnet_the_most_available_one_is_chosen() -> None:
    assert choose("shop", "10.40.1.16/28", "10.40.2.64/26") == "10.40.2.0/24"


def test_name_keeps_its_subnet_while_half_of_it_is_available() -> None:
    assert choose("shop", "10.33.211.128/25", "10.44.0.0/24") == "10.33.211.0/24"
    assert choose("shop", "10.33.211.128/26", "10.33.211.192/27", "10.44.0.0/24") == "10.44.0.0/24"


@pytest.mark.parametrize(("prefix_len", "parts"), [(22, []), (23, []), (24, ["10.32.0.0/24"])])
def test_a_taken_part_is_never_offered(prefix_len: int, parts: list[str]) -> None:
    whole = parse_cidr("10.32.0.0/23")
    for name in ("shop", "blog", "wiki"):
        found = find_free_parts(whole, prefix_len, name, [parse_cidr("10.32.1.0/25")], [whole.network])
        assert sorted({*map(str, found)}) == parts


@pytest.mark.parametrize(
    ("whole", "first", "count"),
    [
        ("10.32.0.0/12", ["10.48.0.0/12", "10.64.0.0/12"], 15),
        ("10.255.0.0/16", ["10.0.0.0/16", "10.1.0.0/16"], 16),
        ("172.30.0.0/16", ["10.48.0.0/16", "10.49.0.0/16"], 16),
        ("11.0.0.0/8", ["10.0.0.0/8"], 1),
        ("10.0.0.0/7", [], 0),
    ],
)
def test_blocks_follow_the_range_within_the_private_addresses(
    whole: str, first: list[str], count: int
) -> None:
    blocks = list(map(str, list_blocks(parse_cidr(whole))))
    assert (blocks[:2], len(blocks)) == (first, count)


@pytest.mark.parametrize(
    ("start", "fits"), [(-256, False), (0, True), (128, False), (768, True), (1024, False)]
)
def test_a_counterpart_is_aligned_and_inside_the_range(start: int, fits: bool) -> None:
    whole, subnet = parse_cidr("10.32.0.0/22"), parse_cidr("10.48.0.0/24")
    assert (place_at_offset(whole, subnet, subnet.address - whole.address - start) is not None) == fits


def test_overlapping_subnets_are_mapped_as_the_oldest_active_or_the_newest_removed_one() -> None:
    # The third octets of the subnet and of its counterpart, in the order of their versions.
    removed, active = [(1, 0), (4, 0), (4, 1)], [(1, 2), (1, 3), (0, 4), (2, 5)]
    offsets = SubnetOffsets.of(
        Definition(
            version=version,
            subnet=f"10.48.{subnet}.0/24",
            allocated_from=f"10.32.{counterpart}.0/24",
            is_removed=version < len(removed),
        )
        for version, (subnet, counterpart) in reversed(list(enumerate(removed + active)))
    )
    subnets = [parse_cidr(f"10.48.{octet}.0/24").network for octet in range(5)]
    counterparts = [(subnet.start - offsets.find(subnet)) >> 8 & 0xFFFF for subnet in subnets]
    assert [divmod(counterpart, 256) for counterpart in counterparts] == [
        (32, 4),
        (32, 2),
        (32, 5),
        (48, 3),
        (32, 1),
    ]
    assert offsets.find(parse_cidr("10.48.0.0/23").network) == 0
