from __future__ import annotations

import pytest

from tests.advice import decided
from weave_cli.deploy.address_pools import find_conflict, list_next_subnets


@pytest.mark.parametrize(
    ("bases", "address_range", "routes", "suggested"),
    [
        (["10.32.0.0/16"], "10.32.0.0/12", ["172.17.0.0/16"], "172.18.0.0/16"),
        (["fd00::/16", "10.32.0.1/16", "10.99.0.0/16"], "10.32.0.0/12", [], "10.99.0.0/24"),
        (["10.0.0.0/8"], "10.32.0.0/12", ["10.0.0.0/24"], None),
        (["10.0.0.0/8"], "10.32.0.0/12", ["10.0.0.0/11"], "10.48.0.0/24"),
        (["10.99.0.0/24"], "10.32.0.0/12", ["10.99.0.0/24"], None),
        ([], "10.32.0.0/12", ["172.17.0.0/16"], None),
        ([], "172.18.0.0/16", ["172.17.0.0/16"], "172.19.0.0/16"),
    ],
)
def test_only_dockers_next_subnet_conflicts(
    bases: list[str], address_range: str, routes: list[str], suggested: str | None
) -> None:
    info = {"DefaultAddressPools": [{"Base": base, "Size": 24} for base in bases]}
    conflict = find_conflict(info, address_range, routes, by_weave=lambda: True)
    assert (conflict and decided(conflict.fix).partition("--subnet=")[2].split()[0]) == suggested


@pytest.mark.parametrize(("by_weave", "icc"), [(True, "true"), (False, "false")])
def test_docker_isolates_the_suggested_bridge_only_if_weave_cannot(by_weave: bool, icc: str) -> None:
    info = {"DefaultAddressPools": [{"Base": "10.32.0.0/16", "Size": 24}]}
    conflict = find_conflict(info, "10.32.0.0/12", [], by_weave=lambda: by_weave)
    assert conflict and f"enable_icc={icc}" in decided(conflict.fix)
    assert ("can cut off guests" in str(conflict.fix)) is not by_weave


def test_a_pool_without_a_base_is_skipped() -> None:
    rows = [{"Base": "", "Size": 24}, {"Base": "10.32.0.0/16", "Size": 24}]
    assert find_conflict({"DefaultAddressPools": rows[:1]}, "10.32.0.0/12", [], by_weave=lambda: True) is None
    assert find_conflict({"DefaultAddressPools": rows}, "10.32.0.0/12", [], by_weave=lambda: True)


@pytest.mark.parametrize("odd", [{}, {"Base": None, "Size": None}, {"Base": "10.9.0.0/16", "Size": 64}])
def test_an_odd_pool_does_not_hide_the_others(odd: dict[str, object]) -> None:
    info = {"DefaultAddressPools": [odd, {"Base": "10.8.0.0/24", "Size": 24}]}
    assert list(map(str, list_next_subnets(info, []))) == ["10.8.0.0/24"]
