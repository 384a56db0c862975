"""Who created docker_gwbridge, and which of the host's settings it lacks."""

import pytest

from weave_cli.engine.gateway_settings import (
    BINDING_OPTION,
    Creator,
    HostSettings,
    choose_options,
    find_creator,
    is_isolated_by_docker,
    is_isolated_by_weave,
    list_differences,
)

MTU = "com.docker.network.driver.mtu"
ICC = "com.docker.network.bridge.enable_icc"
MASQUERADE = "com.docker.network.bridge.enable_ip_masquerade"
OPTIONS = {"com.docker.network.bridge.name": "docker_gwbridge", ICC: "false", MASQUERADE: "true"}
OF_DOCKER = {"Options": OPTIONS, "Labels": {}, "IPAM": {"Options": None}}


def of_weave(options):
    return {"Options": options, "Labels": {"works.weave": "0.7.0"}}


@pytest.mark.parametrize(
    ("changes", "creator"),
    [
        ({}, Creator.DOCKER),
        ({"Options": {**OPTIONS, "com.docker.network.enable_ipv4": "true"}}, Creator.DOCKER),
        ({"IPAM": {"Options": {}}}, Creator.OPERATOR),
        ({"Options": {**OPTIONS, MTU: "1400"}}, Creator.OPERATOR),
        ({"Labels": {"owner": "ops"}}, Creator.OPERATOR),
        ({"EnableIPv6": True}, Creator.OPERATOR),
        ({"Labels": {"works.weave": "0.6.0"}}, Creator.WEAVE),
        ({"Labels": {"works.weave": "0.6.0", "works.weave.replaced": "true"}}, Creator.OPERATOR),
    ],
)
def test_creator(changes, creator):
    assert find_creator(OF_DOCKER | changes) is creator


@pytest.mark.parametrize(
    ("bridge", "defaults", "uplink_mtu", "wanted"),
    [
        (OF_DOCKER, {}, 9000, {}),
        (OF_DOCKER, {BINDING_OPTION: "0.0.0.0", ICC: "true", MTU: "1500", "unknown": "1"}, 1500, {}),
        (OF_DOCKER, {BINDING_OPTION: "127.0.0.1"}, 1450, {BINDING_OPTION: "127.0.0.1", MTU: "1450"}),
        (OF_DOCKER, {MASQUERADE: "false", MTU: "9000"}, 1450, {MASQUERADE: "false", MTU: "9000"}),
        (
            OF_DOCKER,
            {"com.docker.network.enable_ipv6": "true"},
            1500,
            {"com.docker.network.enable_ipv6": "true"},
        ),
        (of_weave({BINDING_OPTION: "127.0.0.1", MTU: "1400"}), {}, 1500, {BINDING_OPTION: "0.0.0.0"}),
        (of_weave({}) | {"EnableIPv6": True}, {}, 1500, {}),
        ({"Options": {BINDING_OPTION: "0.0.0.0"}}, {BINDING_OPTION: "127.0.0.1"}, 1500, {}),
        ({"Options": {MTU: "0"}}, {BINDING_OPTION: "127.0.0.1"}, 1500, {BINDING_OPTION: "127.0.0.1"}),
        ({"Options": {MTU: "1500"}}, {}, 1450, {MTU: "1450"}),
    ],
)
def test_differences(bridge, defaults, uplink_mtu, wanted):
    differences = list_differences(bridge, HostSettings(defaults, uplink_mtu))
    assert {difference.option: difference.wanted for difference in differences} == wanted


@pytest.mark.parametrize("defaults", [{}, {MTU: "1400"}, {MASQUERADE: "false", ICC: "true"}])
@pytest.mark.parametrize("uplink_mtu", [1450, 1500, 9000])
@pytest.mark.parametrize("by_weave", [False, True])
def test_a_new_bridge_isolates_its_containers_and_is_not_replaced_again(defaults, uplink_mtu, by_weave):
    settings = HostSettings(defaults, uplink_mtu)
    options = defaults | choose_options(settings, by_weave=by_weave)
    assert is_isolated_by_weave(of_weave(options)) == by_weave
    assert is_isolated_by_docker(of_weave(options)) != by_weave
    assert list_differences(of_weave(options), settings) == []


def test_weave_does_not_isolate_the_operators_bridge():
    assert not is_isolated_by_weave({"Options": {ICC: "true"}, "Labels": {}})
