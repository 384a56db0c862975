"""The names that a project's networks get in the mesh, and the networks that weave cannot replace."""

from contextlib import nullcontext

import pytest

from tests.unit.cli.place.helpers import cases, make_config
from weave_cli.base.constants import ISOLATED_OPTION, MTU_OPTION, SHARED_LABEL
from weave_cli.base.errors import UsageError
from weave_cli.cli.place import networks
from weave_cli.cli.place.networks import Network, check_networks, list_networks, select_shared
from weave_cli.net.container_isolation import ISOLATE_CONTAINERS
from weave_cli.net.network_definition import Definition

_SUBNET = {"ipam": {"config": [{"subnet": "172.20.0.0/24"}]}}
_GATEWAY = {"ipam": {"config": [{"subnet": "172.20.0.0/24", "gateway": "172.20.0.1"}]}}
_OVERLAP = {"IPAM": {"Config": [{"Subnet": "172.20.0.0/16"}]}}
_ISOLATED = ((ISOLATED_OPTION, ISOLATE_CONTAINERS),)
_UNNAMED = {"name": "shop_front"}
_CHOSEN = {"name": "mine", "external": True}


def list_names(network, web=None, base=None, shared=(), *, key="front", is_copy=False):
    config, base = (
        make_config({"web": web or {}}, networks={key: each}) for each in (network, base or network)
    )
    return [each.name for each in list_networks(config, base, dict.fromkeys(shared), is_copy=is_copy)]


@cases(
    ("case", "names"),
    {
        "default": ({"network": {"name": "shop_default"}, "key": "default"}, ["shop"]),
        "unnamed": ({"network": _UNNAMED}, ["shop-front"]),
        "named": ({"network": {"name": "front"}}, ["front"]),
        "renamed by 0.11.0": ({"network": {"name": "front"}, "shared": ["shop-front"]}, ["shop-front"]),
        "named like the automatic one": ({"network": {"name": "weave"}}, ["shop-front"]),
        "external": ({"network": _CHOSEN, "shared": ["mine"]}, []),
        "chosen by hand": ({"network": _CHOSEN, "base": _UNNAMED, "shared": ["mine"]}, ["mine"]),
        "a bridge chosen by hand": ({"network": _CHOSEN, "base": _UNNAMED}, []),
        "in a copy": (
            {"network": _CHOSEN, "base": _UNNAMED, "shared": ["mine"], "is_copy": True},
            ["shop-front"],
        ),
    },
)
def test_names(case, names):
    assert list_names(**case) == names


@pytest.mark.parametrize(
    ("web", "name"),
    [
        ({"labels": {"traefik.docker.network": "shop_front"}}, "shop_front"),
        ({"command": ["--providers.docker.network=shop_front"]}, "shop_front"),
        ({"command": ["--network", "shop_front"]}, "shop_front"),
        ({"environment": {"DOCKER_NETWORK": "shop_front"}}, "shop_front"),
        ({"environment": {"DOCKER_NETWORK": "shop_front2"}}, "shop-front"),
        ({"environment": {"DATABASE": "shop_front"}}, "shop-front"),
    ],
)
def test_a_network_keeps_a_name_that_a_service_is_told(web, name):
    assert list_names(_UNNAMED, web) == [name]


def select(settings, here=("web",), **web):
    config = make_config({"web": {"networks": ["front"], **web}, "db": {"networks": ["front"]}})
    return list(select_shared(config, [Network("front", "shop-front", {**_UNNAMED, **settings})], set(here)))


def test_a_network_that_the_hosts_share_keeps_its_name_and_a_setting_with_another_is_refused():
    web = {"labels": {"traefik.docker.network": "shop_front"}}
    assert list_names(_UNNAMED, web, shared=["shop-front"]) == ["shop-front"]
    with pytest.raises(UsageError, match="service web names network shop_front, which is now shop-front"):
        select({}, **web)


@pytest.mark.parametrize(
    "settings",
    [
        _GATEWAY,
        {"driver": "overlay", "ipam": {"driver": "default"}},
        {"driver_opts": {MTU_OPTION: "1300", "com.docker.network.bridge.enable_icc": "true"}},
        {"ipam": {"config": [{"subnet": "172.20.0.0/24"}, {"subnet": "fd00::/64"}]}},
    ],
)
def test_usual_settings_are_shared(settings):
    assert select(settings, environment={"PEER": "172.20.0.10", "TRUSTED": "172.20.0.1/24"})


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        (_GATEWAY, "gateway 172.20.0.1, which service web uses"),
        ({"driver_opts": {"com.docker.network.bridge.name": "br0"}}, "bridge.name"),
        ({"enable_ipv4": False}, "enable_ipv4"),
        ({"ipam": {"driver": "dhcp"}}, "ipam driver"),
        ({"ipam": {"config": [{"aux_addresses": {"a": "172.20.0.2"}}]}}, "aux_addresses"),
        ({"ipam": {"config": [{"subnet": "172.20.0.0/24"}, {"subnet": "172.21.0.0/24"}]}}, "several subnets"),
    ],
)
def test_an_unsupported_network_stays_local_unless_it_must_span_hosts(settings, reason):
    web = {"environment": {"SMTP": "172.20.0.1:25"}}
    assert select(settings, ["web", "db"], **web) == select(settings, [], **web) == []
    with pytest.raises(UsageError, match=reason):
        select(settings, **web)


def test_a_macvlan_network_stays_local_on_each_host():
    assert select({"driver": "macvlan"}) == []


def check(config, definition=None, local=(), name="shop", listed=()):
    shared = {} if definition is None else {name: Definition(version=1, subnet="10.48.0.0/24", **definition)}
    check_networks([Network("default", name, {"name": "shop_default", **config})], shared, local, listed)


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (({"internal": True}, {}), "internal"),
        (({"internal": True, "external": True, "name": "shop"}, {}), "internal"),
        (({}, {"is_internal": True}), "internal"),
        (({}, {"options": _ISOLATED}), "isolate-containers"),
        (({"enable_ipv6": True}, {}), "IPv6"),
        ((_SUBNET, {}), "its subnet"),
        (({"ipam": {"config": [{"subnet": "172.20"}]}}, {}), "invalid subnet"),
        (({}, None, [{"Name": "shop"}]), "local network shop"),
        ((_SUBNET, None, [{"Name": "old", **_OVERLAP}]), "local network old"),
        (({}, None, (), "weave"), "cannot be named"),
        (({}, None, (), "container"), "Docker reserves"),
        (({}, None, (), "shop", ["blog"]), "does not list shop"),
    ],
)
def test_a_network_is_refused_rather_than_changed(arguments, reason):
    with pytest.raises(UsageError, match=reason):
        check(*arguments)


def test_what_is_no_conflict():
    check({}, {}, [{"Name": "shop", "Labels": {SHARED_LABEL: "shop"}}], listed=["shop"])
    check(_SUBNET, None, [{"Name": "weave", **_OVERLAP}])
    check({"external": True, "name": "shop"}, {"is_internal": True, "options": _ISOLATED})


@pytest.mark.parametrize("is_shared_meanwhile", [True, False])
def test_two_hosts_may_create_a_network_at_once(mocker, is_shared_meanwhile):
    mocker.patch.object(networks, "runs_remotely", return_value=False)
    mocker.patch.object(networks, "read_shared", return_value={"shop": None} if is_shared_meanwhile else {})
    mocker.patch.object(networks.network_actions, "create", side_effect=UsageError("failed"))
    wait = mocker.patch.object(networks.network_hosts, "wait")
    with nullcontext() if is_shared_meanwhile else pytest.raises(UsageError, match="failed"):
        networks.provide(Network("default", "shop", {}), None, exists=False)
    assert wait.called == is_shared_meanwhile


def test_a_project_keeps_its_shared_network_named_container():
    check({}, {}, name="container")
