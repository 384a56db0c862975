"""New subnets come from the ranges of reachable hosts."""

from __future__ import annotations

from weave_cli.net.addresses import parse_cidr
from weave_cli.router.networks.placement import find_free_parts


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
