"""The plugin sets up docker_gwbridge, and keeps its containers isolated."""

import pytest

from weave_cli.deploy import gateway_ipv6
from weave_cli.engine.connection.errors import QueryError

GATEWAY = "docker_gwbridge"
BINDING = "com.docker.network.bridge.host_binding_ipv4"


@pytest.mark.acts("add rules for `docker_gwbridge`")
def test_flushed_rules_are_restored(host):
    host.launch()
    host.docker.run("web")
    assert host.kernel.is_gateway_isolated
    host.kernel.flush_rules()
    host.wait(0.01)
    assert host.kernel.is_gateway_isolated


@pytest.mark.refrains("add rules for `docker_gwbridge`")
def test_the_operators_bridge_gets_no_rules(host):
    host.launch()
    host.docker.run("web")
    host.docker.stop("web")
    host.docker.remove_network(GATEWAY)
    options = {"com.docker.network.bridge.name": GATEWAY}
    own = host.docker.create_network(
        GATEWAY, "bridge", "192.0.2.0/24", address_driver="default", Options=options
    )
    assert not host.kernel.is_gateway_isolated
    host.docker.start("web")
    assert not host.kernel.is_gateway_isolated
    assert host.docker.list_networks(GATEWAY)[0]["Id"] == own


def test_the_bridge_follows_dockers_new_settings_once_it_is_unused(host, caplog):
    host.launch()
    host.docker.run("web")
    with host.docker_restarting():
        host.engine.bridge_defaults = {BINDING: "127.0.0.1"}
    assert f"{GATEWAY} lacks settings of this host" in caplog.text
    host.docker.stop("web")
    host.docker.start("web")
    assert host.docker.list_networks(GATEWAY)[0]["Options"][BINDING] == "127.0.0.1"


def add_ipv6_network(host, **fields):
    host.docker.create_network("mail", "weave", "10.40.0.0/24", EnableIPv6=True, **fields)
    host.wait(0.1)


def has_ipv6(host):
    return host.docker.list_networks(GATEWAY)[0]["EnableIPv6"]


def restart(host):
    """Start a container on the network with IPv6 while no other one uses the bridge."""
    host.docker.stop("web")
    host.docker.run("smtp", "mail")
    host.docker.remove("smtp")
    host.docker.start("web")


@pytest.mark.acts("create or replace `docker_gwbridge`")
def test_the_bridge_gets_ipv6_once_it_is_unused_and_the_host_has_ipv6(host, caplog):
    host.launch()
    host.docker.run("web")
    add_ipv6_network(host)
    restart(host)
    assert not has_ipv6(host)
    host.kernel.ipv6_addresses.append("2001:db8::1")
    host.docker.run("other", "mail")
    assert not has_ipv6(host)
    assert f"{GATEWAY} lacks settings of this host" in caplog.text, "the next boot replaces it"
    host.docker.stop("other")
    restart(host)
    assert has_ipv6(host)
    assert host.kernel.is_gateway_isolated


@pytest.mark.refrains("create or replace `docker_gwbridge`")
def test_the_bridge_gets_no_ipv6_while_that_could_do_harm(host, monkeypatch):
    obstacles = {
        "list_autoconfigured_interfaces": lambda: ["eth0"],
        "has_ipv6_default_route": lambda: False,
        "docker_manages_ipv6": lambda: False,
        "has_docker_rules": lambda: False,
        "find_creator": lambda _: gateway_ipv6.Creator.OPERATOR,
    }
    host.kernel.ipv6_addresses.append("2001:db8::1")
    host.launch()
    host.docker.run("web")
    add_ipv6_network(host, Internal=True)
    restart(host)
    assert not has_ipv6(host)
    for name, replacement in obstacles.items():
        with monkeypatch.context() as patch:
            patch.setattr(gateway_ipv6, name, replacement)
            host.docker.remove_network("mail")
            add_ipv6_network(host)
            restart(host)
            assert not has_ipv6(host), name
    host.docker.remove_network("mail")
    add_ipv6_network(host)
    restart(host)
    assert has_ipv6(host)


def test_a_network_without_containers_on_this_host_leaves_the_bridge_alone(host, caplog):
    host.kernel.ipv6_addresses.append("2001:db8::1")
    host.launch()
    add_ipv6_network(host)
    host.docker.run("web")
    host.docker.stop("web")
    host.docker.start("web")
    assert not has_ipv6(host)
    assert f"{GATEWAY} lacks settings of this host" not in caplog.text, "a boot leaves it alone too"
    restart(host)
    assert has_ipv6(host)


def test_containers_start_if_docker_refuses_ipv6(host, monkeypatch, caplog):
    def recreate(*arguments, with_ipv6):
        if with_ipv6:
            raise QueryError("create the bridge", 500, "no IPv6")
        original(*arguments, with_ipv6=False)

    original = gateway_ipv6.recreate_gateway
    monkeypatch.setattr(gateway_ipv6, "recreate_gateway", recreate)
    host.kernel.ipv6_addresses.append("2001:db8::1")
    host.launch()
    add_ipv6_network(host)
    host.docker.run("web")
    restart(host)
    assert not has_ipv6(host)
    assert caplog.text.count(f"cannot give {GATEWAY} IPv6") == 1
