from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.unit.plugin.network_rows import row
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.plugin.network_comparison import Action, Comparison, compare, to_docker_network
from weave_cli.router_api.shared_networks import decode_entries


def spec(**changes: Any) -> DockerNetwork:
    (entry,) = decode_entries([row("shop", **changes)])
    result = to_docker_network(entry, has_ipv6=True)
    assert result
    return result


@pytest.mark.parametrize(
    ("wanted", "actual", "state"),
    [
        (spec(internal=True), spec(), "blocked"),
        (spec(), spec(internal=True), "conflict"),
        (spec(options={"works.weave.isolated": "containers"}), spec(), "blocked"),
        (spec(), spec(options={"works.weave.isolated": "false"}), "blocked"),
        (spec(options={}), spec(), "conflict"),
        (spec(options={"works.weave.ipv6-subnet": "fd00::/64"}), spec(options={}), "conflict"),
        (spec(subnet="10.33.9.0/24"), spec(), "conflict"),
        (spec(subnet="10.33.0.0/23"), spec(), "blocked"),
    ],
)
def test_a_different_copy_is_replaced_unless_it_is_in_use(
    wanted: DockerNetwork, actual: DockerNetwork, state: str
) -> None:
    assert compare("shop", wanted, actual, is_in_use=False).action is Action.REPLACE
    result = compare("shop", wanted, actual, is_in_use=True)
    assert (result.action, result.state, result.refuses_starts) == (Action.NONE, state, state == "blocked")
    assert result.differences


def test_options_that_the_engine_adds_are_no_difference() -> None:
    wanted = spec()
    with_defaults = replace(wanted, options={**wanted.options, "com.docker.network.driver.mtu": "1300"})
    of_earlier_release = replace(
        wanted,
        options={**wanted.options, "com.docker.network.enable_ipv4": "true"},
        labels={"works.weave.network": "shop"},
    )
    for actual in (with_defaults, of_earlier_release):
        assert compare("shop", wanted, actual, is_in_use=False) == Comparison()
