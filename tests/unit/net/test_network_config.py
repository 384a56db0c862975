"""Parsing and validation of network options."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.net.network_config import NetworkConfig, default_config, parse_config, unknown_options


@pytest.mark.parametrize(
    ("value", "is_on"),
    [(None, False), ("", True), ("true", True), ("1", True), ("T", True), ("false", False), ("0", False)],
)
def test_multicast_option_accepts_go_booleans_and_empty(value: str | None, is_on: bool) -> None:
    options = {} if value is None else {"works.weave.multicast": value}
    assert parse_config("weavemesh", "n1", options).has_multicast is is_on


def test_weave_networks_are_isolated_by_default() -> None:
    assert parse_config("weave", "n1", {}).isolated_network == "n1"
    assert parse_config("weave", "n1", {"works.weave.isolated": ""}).isolated_network == "n1"
    assert parse_config("weave", "n1", {"works.weave.isolated": "false"}).isolated_network == ""
    assert default_config("weave", "n1") == NetworkConfig(
        driver="weave", isolated_network="n1", is_guess=True
    )


def test_networks_with_the_same_name_option_are_one() -> None:
    assert parse_config("weave", "n1", {"works.weave.network": "shop"}).isolated_network == "shop"


def test_weavemesh_networks_are_never_isolated() -> None:
    assert parse_config("weavemesh", "n1", {"works.weave.isolated": "false"}).isolated_network == ""
    assert default_config("weavemesh", "n1").isolated_network == ""


def test_mtu_option_is_parsed() -> None:
    assert parse_config("weave", "n1", {"com.docker.network.driver.mtu": "1300"}).mtu == 1300
    assert parse_config("weavemesh", "n1", {}).mtu == 0


@pytest.mark.parametrize(
    ("driver", "option", "value"),
    [
        ("weave", "works.weave.multicast", "yes"),
        ("weave", "works.weave.isolated", "no"),
        ("weave", "works.weave.network", "two words"),
        ("weavemesh", "works.weave.isolated", "true"),
        ("weavemesh", "works.weave.network", "shop"),
        ("weave", "com.docker.network.driver.mtu", "67"),
        ("weave", "com.docker.network.driver.mtu", "65536"),
        ("weave", "com.docker.network.driver.mtu", "-1"),
        ("weave", "com.docker.network.driver.mtu", "0655359"),
        ("weave", "com.docker.network.driver.mtu", "1" * 5000),
    ],
)
def test_invalid_option_values_are_refused(driver: str, option: str, value: str) -> None:
    with pytest.raises(UsageError):
        parse_config(driver, "n1", {option: value})


def test_unknown_options_are_listed() -> None:
    assert unknown_options({"my.opt": "1", "works.weave.multicast": "", "a": "b"}) == ("a", "my.opt")
    assert parse_config("weave", "n1", {"my.opt": 3}) == NetworkConfig(driver="weave", isolated_network="n1")
