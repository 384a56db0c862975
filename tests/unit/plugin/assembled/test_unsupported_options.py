"""A new network cannot have a restriction that would be ignored. Stored networks keep working."""

from unittest.mock import patch

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.base.errors import WeaveError

_BRIDGE = "com.docker.network.bridge"
_LOOPBACK = {f"{_BRIDGE}.host_binding_ipv4": "127.0.0.1"}
_RESTRICTIONS = {
    **_LOOPBACK,
    f"{_BRIDGE}.enable_icc": "false",
    f"{_BRIDGE}.enable_ip_masquerade": "0",
    f"{_BRIDGE}.inhibit_ipv4": "true",
    f"{_BRIDGE}.gateway_mode_ipv4": "routed",
    f"{_BRIDGE}.gateway_mode_ipv6": "isolated",
    "com.docker.network.host_ipv4": "192.0.2.1",
    "com.docker.network.host_ipv6": "2001:db8::1",
    "encrypted": "",
}


def test_each_restriction_is_refused_by_the_router_and_by_both_drivers(host):
    host.launch()
    for name, value in _RESTRICTIONS.items():
        with pytest.raises(WeaveError, match=f"do not support option {name}"):
            host.create_network("shop", options={name: value})
        for driver in ("weave", "weavemesh"):
            with pytest.raises(RefusedError, match=f"do not support option {name}. Remove the option"):
                host.docker.create_network("shop", driver, "10.90.0.0/24", Options={name: value})
    host.wait(1)
    assert host.docker.list_networks("shop") == []


def test_options_that_lose_nothing_are_accepted(host):
    host.launch()
    defaults = {f"{_BRIDGE}.host_binding_ipv4": "0.0.0.0", f"{_BRIDGE}.enable_icc": "true", "other": "x"}
    host.create_network("shop", options=defaults)
    host.docker.create_network("closed", "weave", "10.90.0.0/24", Options=_LOOPBACK, Internal=True)
    with pytest.raises(WeaveError, match="enable_icc"):
        host.create_network("blog", options={f"{_BRIDGE}.enable_icc": "false"}, is_internal=True)
    host.wait(1)
    assert [len(host.docker.list_networks(name)) for name in ("shop", "closed", "blog")] == [1, 1, 0]


def test_a_stored_network_with_a_restriction_is_recreated(host):
    host.launch()
    with patch("weave_cli.router.networks.directory.check_supported"):  # as in earlier releases
        host.create_network("shop", options=_LOOPBACK)
    host.wait(1)
    (first,) = host.docker.list_networks("shop")
    host.docker.prune_networks()
    host.wait(1)
    (second,) = host.docker.list_networks("shop")
    assert second["Id"] != first["Id"] and _LOOPBACK.items() <= second["Options"].items()
    with pytest.raises(RefusedError, match="do not support"):
        options = {**_LOOPBACK, "works.weave.network": "own"}
        host.docker.create_network("own", "weave", "10.90.0.0/24", Options=options)
