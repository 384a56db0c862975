"""The plugin sets up docker_gwbridge, and keeps its containers isolated."""

import pytest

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
