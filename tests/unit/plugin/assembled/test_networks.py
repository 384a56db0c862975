"""The plugin keeps the default network and the mesh's shared networks in Docker."""

import secrets
import signal
from unittest.mock import patch

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.base.constants import ISOLATED_OPTION
from weave_cli.base.errors import WeaveError
from weave_cli.net.container_isolation import ISOLATE_CONTAINERS
from weave_cli.router_api import network_calls
from weave_cli.router_api.endpoints import ensure_isolated_network


@pytest.fixture
def harmless_sighup():
    previous = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    yield
    signal.signal(signal.SIGHUP, previous)


def list_subnets(host, name):
    return [row["IPAM"]["Config"][0]["Subnet"] for row in host.docker.list_networks(name)]


def add_duplicate(host, name):
    """Docker before 25 creates one if two requests overlap."""
    (row,) = host.docker.list_networks(name)
    host.engine.network_rows.append({**row, "Id": secrets.token_hex(32)})


@pytest.mark.acts("create the network `weave`")
@pytest.mark.parametrize(
    ("options", "expected"), [((), {"works.weave.multicast": "true"}), (("--no-multicast-route",), {})]
)
def test_the_default_network_is_created_once_the_router_runs(host, options, expected):
    host.start_plugin(*options)
    assert host.docker.list_networks("weave") == []
    host.start_router()
    host.wait(2)
    (row,) = host.docker.list_networks("weave")
    assert (row["Driver"], row["IPAM"]["Driver"], row["Options"]) == ("weavemesh", "weavemesh", expected)
    assert list_subnets(host, "weave") == ["10.32.0.0/12"]


def test_a_new_subnet_avoids_the_address_pools_that_docker_has_now(host):
    host.launch()
    host.create_network("shop")
    with host.docker_restarting():
        host.engine.info["DefaultAddressPools"] = [{"Base": "172.17.0.0/12", "Size": 20}]
    host.wait(10)
    host.create_network("blog")
    host.wait(2)
    assert list_subnets(host, "shop")[0].startswith("172.16.")
    assert list_subnets(host, "blog")[0].startswith("10.")


def test_the_default_network_is_created_after_an_internal_error(host, caplog):
    with patch("weave_cli.plugin.docker_networks.create_network", side_effect=KeyError):
        host.launch()
    assert host.docker.list_networks("weave") == []
    caplog.clear()
    host.wait(0.6)
    assert list_subnets(host, "weave") == ["10.32.0.0/12"]


@pytest.mark.refrains("create the network `weave`")
@pytest.mark.usefixtures("harmless_sighup")
def test_a_removed_default_network_returns_only_with_sighup_or_with_docker(host):
    host.launch()
    host.docker.remove_network("weave")
    host.wait(31)  # past the search for duplicates
    assert host.docker.list_networks("weave") == []

    signal.raise_signal(signal.SIGHUP)
    host.wait(0.1)
    host.docker.remove_network("weave")
    with host.docker_restarting():
        pass
    assert list_subnets(host, "weave") == ["10.32.0.0/12"]


@pytest.mark.refrains("create the network `weave`", "remove a duplicate network")
def test_networks_of_another_driver_keep_the_default_name(host, caplog):
    host.docker.create_network("weave", "bridge", "192.0.2.0/24", address_driver="default")
    add_duplicate(host, "weave")
    host.launch()
    assert list_subnets(host, "weave") == ["192.0.2.0/24"] * 2
    assert "its driver is bridge, not weavemesh" in caplog.text


@pytest.mark.acts("reconnect a stopped container")
@pytest.mark.refrains("reconnect a stopped container")
def test_stopped_containers_follow_a_pruned_network_unless_they_were_disconnected(host):
    host.launch()
    host.docker.run("web", ip="10.32.0.7")
    host.docker.run("left")
    host.docker.disconnect("weave", "left")
    host.docker.stop("web", "left")
    host.docker.prune_networks()
    host.docker.start("web")
    assert host.docker.address("web") == "10.32.0.7"
    assert host.docker.inspect("left")["NetworkSettings"]["Networks"] == {}


def test_the_next_plugin_reconnects_containers_if_a_shutdown_follows_a_prune(host):
    host.launch()
    host.create_network("shop")
    host.docker.run("web", "shop")
    host.docker.stop("web")
    with patch("weave_cli.plugin.docker_networks.list_disconnected", return_value=[]):
        host.docker.prune_networks()
        host.wait(1)
        host.plugin.stop()
    (shop,) = host.docker.list_networks("shop")
    assert host.docker.endpoint("web", "shop")["NetworkID"] != shop["Id"]
    host.start_plugin()
    host.wait(1)
    host.docker.start("web")
    assert host.docker.endpoint("web", "shop")["NetworkID"] == shop["Id"]


@pytest.mark.acts("remove a duplicate network")
@pytest.mark.refrains("remove a duplicate network")
def test_only_a_duplicate_without_containers_is_removed(host):
    host.launch()
    host.create_network("shop")
    host.docker.run("web")
    host.plugin.stop()
    for name in ("weave", "shop"):
        add_duplicate(host, name)
    host.engine.network_rows.reverse()  # the one in use is tried first
    host.start_plugin()
    assert [row["Id"] for row in host.docker.list_networks("weave")] == [
        host.docker.endpoint("web")["NetworkID"]
    ]
    assert len(host.docker.list_networks("shop")) == 1


@pytest.mark.acts("create, replace or remove a shared network")
def test_dockers_copy_follows_the_definition(host):
    host.launch()
    host.create_network("shop", subnet="10.40.1.0/24")
    assert list_subnets(host, "shop") == ["10.40.1.0/24"]

    host.plugin.stop()
    host.ask_router(network_calls.remove_network("shop"))
    host.create_network("shop", subnet="10.40.2.0/24")
    host.start_plugin()
    assert list_subnets(host, "shop") == ["10.40.2.0/24"]

    host.docker.remove_network("shop")
    assert list_subnets(host, "shop") == ["10.40.2.0/24"]
    with host.docker_restarting():
        host.complete(host.engine.remove_network("shop"))
    assert list_subnets(host, "shop") == ["10.40.2.0/24"]

    host.ask_router(network_calls.remove_network("shop"))
    assert list_subnets(host, "shop") == []


@pytest.mark.refrains("create, replace or remove a shared network")
def test_an_outdated_copy_takes_no_new_containers_and_is_replaced_after_its_last_one(host):
    host.launch()
    host.create_network("shop", subnet="10.40.1.0/24")
    host.docker.run("web", "shop")
    host.plugin.stop()
    host.replace_router()
    host.create_network("shop", subnet="10.40.1.0/24", is_internal=True)
    host.start_plugin()
    with pytest.raises(RefusedError, match="outdated definition of network shop"):
        host.docker.run("new", "shop")
    assert not host.docker.list_networks("shop")[0]["Internal"]

    host.docker.stop("web")
    host.wait(3)
    assert host.docker.list_networks("shop")[0]["Internal"]


def test_an_isolated_network_has_its_bridge_until_soon_after_its_last_container(host, caplog):
    host.launch()
    host.create_network("shop", options={ISOLATED_OPTION: ISOLATE_CONTAINERS})
    host.docker.run("web", "shop")
    (link,) = map(host.kernel.links.get, host.kernel.list_ports())
    bridge = link.bridge
    assert link.has_role_filters and bridge != "weave"
    host.docker.stop("web")
    assert bridge in host.kernel.links  # the container may be restarting
    host.wait(4)
    assert bridge not in host.kernel.links

    host.docker.start("web")
    host.stop_router()
    host.docker.stop("web")
    host.wait(4)
    assert "could not remove the devices of network isolate-containers:shop yet" in caplog.text


def stop_last_container_without_router(host):
    """Return the bridge of the network `shop`, which the plugin could not have removed."""
    host.launch()
    host.create_network("shop")
    host.docker.run("web", "shop")
    (link,) = map(host.kernel.links.get, host.kernel.list_ports())
    bridge = link.bridge
    host.stop_router()
    host.docker.stop("web")
    host.wait(10)
    assert bridge in host.kernel.links
    return bridge


def test_a_network_is_removable_if_its_last_container_stopped_while_the_router_was_down(host):
    bridge = stop_last_container_without_router(host)
    host.start_router()
    host.wait(5)
    assert bridge not in host.kernel.links
    host.ask_router(network_calls.remove_network("shop"))


def test_a_bridge_stays_if_a_container_has_started_before_the_repeated_removal(host):
    bridge = stop_last_container_without_router(host)
    host.start_router()
    host.docker.start("web")
    host.wait(10)
    assert bridge in host.kernel.links


def test_a_removal_that_has_succeeded_is_not_repeated(host):
    bridge = stop_last_container_without_router(host)
    host.start_router()
    host.wait(5)
    host.stop_router()
    host.wait(5)
    host.start_router()
    (shop,) = host.ask_router(network_calls.list_networks())
    host.ask_router(ensure_isolated_network(shop.key))
    host.wait(10)
    assert bridge in host.kernel.links


def count_creations(host):
    return patch.object(host.engine, "create_network", wraps=host.engine.create_network)


def test_a_default_network_named_container_works_until_docker_refuses_it(host, caplog):
    host.start_router()
    host.start_plugin("--mesh-network-name=container")
    host.wait(2)
    host.engine.info["ServerVersion"] = "29.8.0"
    assert host.docker.list_networks("container") and not host.report().get("FailingTasks")
    with count_creations(host) as creations:
        host.docker.prune_networks()
        host.wait(300)
    assert creations.call_count == 1
    (task,) = (row for row in host.report()["FailingTasks"] if row["Daemon"] == "plugin")
    assert "reserves the network name container" in task["Error"] and "--mesh-network-name" in task["Error"]
    caplog.clear()


def test_a_shared_network_named_container_works_until_docker_refuses_it(host):
    host.launch()
    with pytest.raises(WeaveError, match="reserves the network name"):
        host.create_network("container")
    with patch("weave_cli.router.networks.directory.check_new_name"):  # as in an earlier release
        host.create_network("container")
    host.wait(2)
    host.engine.info["ServerVersion"] = "29.8.0"
    assert host.docker.list_networks("container") and not host.report().get("NetworkProblems")
    host.docker.remove_network("container")
    host.create_network("shop")
    host.wait(60)
    with count_creations(host) as creations:
        host.wait(300)
    assert creations.call_count == 0 and host.docker.list_networks("shop")
    assert [row["State"] for row in host.report()["NetworkProblems"]] == ["name-reserved"]


def test_a_new_subnet_avoids_the_preferred_range_while_docker_hides_its_pools(host):
    host.engine.info["DefaultAddressPools"] = [{"Base": "", "Size": 24}]
    host.launch()
    host.create_network("shop")
    host.wait(2)
    assert list_subnets(host, "shop")[0].startswith("10.")
