"""The plugin starts containers that failed without it, and repairs what crashes leave behind."""

import asyncio
import json

import pytest

from tests.fakes.docker_commands import RefusedError, send_request
from tests.fakes.docker_daemon import MAX_EVENTS
from weave_cli.base.constants import LEAKS_CALL, host_link
from weave_cli.engine.restarts.reconnection import list_stranded, reconnect, start_if_due
from weave_cli.router_api import endpoints


@pytest.fixture
def short_interval(monkeypatch):
    """As in the lab, compare with Docker every two seconds, which also limits the grace periods."""
    monkeypatch.setattr("weave_cli.plugin.wiring.RECONCILE_INTERVAL_S", 2.0)


def fail_to_start(host, *names):
    for name in names:
        with pytest.raises(RefusedError):
            host.docker.start(name)


def list_running(host):
    return sorted(name for name, container in host.engine.containers.items() if container.is_running)


@pytest.mark.acts("start a container", "start a dependent container")
@pytest.mark.refrains("start a container", "start a dependent container")
def test_containers_that_failed_without_the_plugin_are_started_with_their_sidecars(host):
    host.launch()
    for name in ("failed", "stopped"):
        host.docker.run(name, restart="always")
        host.docker.run(f"{name}-sidecar", f"container:{name}", restart="always")
        host.docker.stop(f"{name}-sidecar", name)
    host.docker.create("new")
    host.plugin.stop()
    fail_to_start(host, "failed", "failed-sidecar", "stopped-sidecar", "new")
    host.start_plugin()
    assert list_running(host) == ["failed", "failed-sidecar"]


@pytest.mark.acts("start a container")
def test_a_container_that_failed_without_the_router_is_started_when_that_returns(host):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.stop_router()
    fail_to_start(host, "web")
    host.start_router()
    host.wait(1)
    assert list_running(host) == ["web"]


def test_the_oldest_container_is_started_first(host):
    names = ["db", "app", "web"]
    host.launch()
    for name in names:
        host.docker.run(name, restart="always")
    host.docker.stop(*names)
    host.plugin.stop()
    fail_to_start(host, *reversed(names))
    started = []
    host.engine.on_start = lambda container: started.append(container.name)
    host.start_plugin()
    assert started == names


def test_a_slow_start_delays_no_other_on_docker_29(host):
    names = ["db", "app", "web"]
    host.engine.info["ServerVersion"] = "29.0.0"
    host.launch()
    for name in names:
        host.docker.run(name, restart="always")
    addresses = [host.docker.address(name) for name in names]
    host.docker.stop(*names)
    host.plugin.stop()
    fail_to_start(host, *names)
    start = host.engine.start

    async def start_slowly(container):
        await asyncio.sleep(5 if container.name == "app" else 0)
        await start(container)

    host.engine.start = start_slowly
    host.start_plugin()
    host.wait(1)
    assert list_running(host) == ["db", "web"]
    host.wait(10)
    assert [host.docker.address(name) for name in names] == addresses


@pytest.mark.acts("restart a container on a recreated network")
@pytest.mark.refrains("restart a container on a recreated network")
def test_a_container_whose_start_failed_without_its_network_is_started_on_the_new_one(host):
    host.launch()
    for name, policy in {"failed": "always", "stopped": "always", "once": "no", "retired": "always"}.items():
        host.docker.run(name, restart=policy)
        host.docker.stop(name)
    host.docker.remove_network("weave")
    host.engine.containers["retired"].finished_at = "2020-01-01T00:00:00.123456789Z"
    fail_to_start(host, "failed", "once", "retired")
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == ["failed"]


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        ("could not find a network matching network mode weave: network weave not found", ["web"]),
        ('exec: "serve": executable file not found in $PATH', []),
        ('volume plugin: plugin "network" not found', []),
    ],
)
def test_only_an_error_about_a_missing_network_gets_a_reconnected_container_started(host, error, expected):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.engine.containers["web"].error = error
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == expected


@pytest.mark.parametrize(("first", "second"), [("weave", "shop"), ("shop", "weave")])
def test_a_container_is_started_when_both_of_its_networks_return_at_once(host, first, second):
    host.launch()
    host.create_network("shop")
    host.docker.run("web", first, restart="always")
    host.docker.connect(second, "web")
    # Both networks take a while to reconnect their containers, and the second one takes longer.
    for number, network in enumerate([first] * 4 + [second] * 10):
        host.docker.run(f"other{number}", network)
    host.docker.stop(*host.engine.containers)
    host.plugin.stop()
    host.docker.prune_networks()
    fail_to_start(host, "web")
    host.start_plugin()
    host.wait(5)
    assert list_running(host) == ["web"]
    assert host.docker.address("web", first) and host.docker.address("web", second)


@pytest.mark.refrains("restart a container on a recreated network")
def test_a_job_that_has_run_since_its_reconnection_is_not_started_again(host, monkeypatch):
    def reconnect_and_start(client, container, network):
        reconnect(client, container, network)
        client.api.start(container.id)  # as the keeper of another network would

    host.launch()
    host.docker.run("job", restart="on-failure")
    host.docker.stop("job")
    host.docker.remove_network("weave")
    fail_to_start(host, "job")
    starts = []
    host.engine.on_start = starts.append
    host.engine.exits_at_once["job"] = 0
    monkeypatch.setattr("weave_cli.engine.restarts.recreated_networks.reconnect", reconnect_and_start)
    host.docker.prune_networks()
    host.wait(5)
    assert len(starts) == 1


@pytest.mark.parametrize(
    ("mode", "error", "expected"),
    [("shop", "network shop not found", ["web"]), ("shop", "", []), ("own", "network own not found", [])],
)
def test_a_container_that_has_left_its_first_network_is_started_when_that_returns(
    host, mode, error, expected
):
    host.launch()
    host.create_network("shop")
    host.docker.run("other")
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.engine.containers["web"].host_config["NetworkMode"] = mode
    host.engine.containers["web"].error = error
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == ["other", *expected]


@pytest.mark.refrains("restart a container on a recreated network")
def test_a_container_that_was_disconnected_from_its_only_network_stays_down(host):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.docker.disconnect("weave", "web")
    host.engine.containers["web"].error = "network weave not found"
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == []


def test_a_container_that_has_not_run_between_two_prunes_is_started(host):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.docker.prune_networks()
    host.wait(5)
    host.docker.remove_network("weave")
    fail_to_start(host, "web")
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == ["web"]


def test_a_start_that_fails_after_the_container_was_listed_is_repeated(host, monkeypatch):
    def fail_and_reconnect(client, container, network):
        host.engine.containers["web"].error = f"network {network} not found"
        reconnect(client, container, network)

    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")  # as the keeper of another network does to end a restart loop
    monkeypatch.setattr("weave_cli.engine.restarts.recreated_networks.reconnect", fail_and_reconnect)
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == ["web"]


@pytest.mark.refrains("restart a container on a recreated network")
def test_a_container_that_loses_its_restart_policy_during_its_reconnection_stays_down(host, monkeypatch):
    def reconnect_and_update(client, container, network):
        reconnect(client, container, network)
        host.engine.containers["web"].host_config["RestartPolicy"] = {"Name": "no"}

    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.docker.remove_network("weave")
    fail_to_start(host, "web")
    monkeypatch.setattr("weave_cli.engine.restarts.recreated_networks.reconnect", reconnect_and_update)
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == []
    host.docker.start("web")


def test_a_container_that_is_locked_after_its_reconnection_delays_no_start(host, monkeypatch):
    def reconnect_and_lock(client, container, network):
        reconnect(client, container, network)
        if container.name == "busy":
            host.engine.lock("busy")

    host.launch()
    host.docker.run("busy")
    host.docker.run("web", restart="always")
    host.docker.stop("busy", "web")
    host.docker.remove_network("weave")
    fail_to_start(host, "web")
    monkeypatch.setattr("weave_cli.engine.restarts.recreated_networks.reconnect", reconnect_and_lock)
    host.docker.prune_networks()
    host.wait(5)
    running = list_running(host)
    host.engine.unlock("busy")
    assert running == ["web"]


def test_a_locked_container_whose_start_has_not_failed_delays_no_start(host, monkeypatch):
    def list_and_lock(client, network):
        stranded = list(list_stranded(client, network))
        host.engine.lock("idle")
        return stranded

    host.launch()
    for name in ("idle", "web"):
        host.docker.run(name, restart="always")
        host.docker.stop(name)
    host.docker.prune_networks()
    host.wait(5)
    host.docker.remove_network("weave")
    fail_to_start(host, "web")
    monkeypatch.setattr("weave_cli.plugin.docker_networks.list_stranded", list_and_lock)
    host.docker.prune_networks()
    host.wait(5)
    running = list_running(host)
    host.engine.unlock("idle")
    assert running == ["web"]


def test_a_restart_loop_that_a_command_has_reconnected_meanwhile_is_not_stopped(host, monkeypatch):
    def reconnect_twice(client, container, network):
        reconnect(client, container, network)
        start_if_due(client, container)
        reconnect(client, container._replace(is_restarting=True), network)

    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.docker.remove_network("weave")
    fail_to_start(host, "web")
    monkeypatch.setattr("weave_cli.engine.restarts.recreated_networks.reconnect", reconnect_twice)
    host.docker.prune_networks()
    host.wait(5)
    assert list_running(host) == ["web"]


def test_many_containers_get_their_last_addresses_without_probes_of_those_that_wait(host, monkeypatch):
    monkeypatch.setattr("weave_cli.plugin.ipam.last_address._BULK_START_THRESHOLD", 0)
    names = ("a", "b")
    host.launch()
    for name in names:
        host.docker.run(name, restart="always")
    addresses = [host.docker.address(name) for name in names]
    host.docker.stop(*names)
    host.plugin.stop()
    fail_to_start(host, *names)
    host.server.api.requests.clear()
    host.start_plugin()
    assert [host.docker.address(name) for name in names] == addresses
    assert f"probe {host.engine.containers['b'].id}" not in host.server.api.requests


@pytest.mark.acts("start a container")
@pytest.mark.refrains("start a container")
def test_without_a_restart_policy_only_an_unchanged_container_is_started(host):
    host.launch()
    for name in ("unchanged", "changed"):
        host.docker.run(name)
        host.docker.stop(name)
    host.plugin.stop()
    fail_to_start(host, "unchanged", "changed")
    host.docker.call("POST", "/containers/changed/rename?name=renamed")
    for _ in range(MAX_EVENTS):  # health checks push the evidence out of Docker's log
        host.engine.report("container", "exec_die", "other")
    host.start_plugin()
    assert list_running(host) == ["unchanged"]


@pytest.mark.acts("reconnect a running container")
@pytest.mark.refrains("reconnect a running container")
@pytest.mark.usefixtures("short_interval")
def test_a_container_that_lost_its_interface_is_reconnected_unless_its_address_is_fixed(host):
    host.launch()
    host.docker.run("web")
    host.docker.run("fixed", ip="10.32.0.7")
    fixed = host.docker.endpoint("fixed")
    for port in host.kernel.list_ports():
        host.kernel.remove_link(port)
    host.wait(3)
    assert host.kernel.list_ports() == [host_link(host.docker.endpoint("web")["EndpointID"])]
    assert host.docker.endpoint("fixed") == fixed


@pytest.mark.acts("remove leftovers")
@pytest.mark.refrains("remove leftovers")
@pytest.mark.usefixtures("short_interval")
def test_only_what_docker_has_forgotten_is_removed(host):
    host.launch()
    host.docker.run("web")
    host.docker.run("lost")
    host.kernel.add_link(host_link("f" * 64), bridge="weave")
    host.kernel.add_link("veth-other", bridge="weave")
    host.wait(0.1)
    host.engine.forget(host.engine.containers["lost"])
    host.wait(7)

    web = host.docker.endpoint("web")
    assert host.kernel.list_ports() == [host_link(web["EndpointID"]), "veth-other"]
    assert host.list_allocated() == host.resolve("web") == [web["IPAddress"]]
    assert host.resolve("lost") == []
    path = host.engine.plugin_directory / "weavemesh.sock"
    _, leaks = host.complete(send_request(path, "POST", f"/{LEAKS_CALL}"))
    assert json.loads(leaks)["removed"] == {"endpoints": 1, "devices": 1, "names": 1, "addresses": 1}


def damage(host, name):
    path = f"/containers/{host.engine.containers[name].id}/json"
    host.server.api.responses[path] = {"message": "RWLayer is unexpectedly nil"}
    host.server.api.statuses[path] = 500


def test_a_container_that_docker_cannot_inspect_keeps_no_other_down(host):
    host.launch()
    for name in ("web", "damaged"):
        host.docker.run(name, restart="always")
    host.docker.stop("web", "damaged")
    damage(host, "damaged")
    host.plugin.stop()
    fail_to_start(host, "web")
    host.start_plugin()
    assert list_running(host) == ["web"]

    host.docker.stop("web")
    host.docker.prune_networks()
    host.docker.start("web")


@pytest.mark.usefixtures("short_interval")
def test_a_running_container_that_docker_cannot_inspect_prevents_no_reconnection(host):
    host.launch()
    for name in ("web", "damaged"):
        host.docker.run(name)
    damage(host, "damaged")
    host.kernel.remove_link(host_link(host.docker.endpoint("web")["EndpointID"]))
    host.wait(3)
    assert host_link(host.docker.endpoint("web")["EndpointID"]) in host.kernel.list_ports()


def test_a_container_that_docker_cannot_inspect_costs_no_container_its_name(host):
    host.launch()
    for name in ("damaged", "web"):
        host.docker.run(name)
    host.wait(1)
    damage(host, "damaged")
    host.replace_router()
    for name in ("damaged", "web"):
        assert host.resolve(name) == [host.docker.address(name)]


def test_a_running_container_that_docker_cannot_inspect_keeps_its_record_or_gets_it_later(host):
    def list_records():
        return [record["Name"] for record in host.report()["DNS"]["Containers"]]

    host.launch()
    host.docker.run("web")
    host.wait(15)
    damage(host, "web")
    host.docker.call("POST", "/containers/web/rename?name=shop")
    host.wait(15)
    assert list_records() == ["shop"]

    host.replace_router()
    host.wait(15)
    host.server.api.responses.clear()
    host.server.api.statuses.clear()
    host.wait(15)
    assert list_records() == ["shop"]


def test_a_container_that_docker_cannot_inspect_does_not_repeat_the_work_on_all_others(host):
    host.launch()
    for name in ("damaged", "web"):
        host.docker.run(name)
    damage(host, "damaged")
    host.replace_router()
    host.wait(30)
    host.server.api.requests.clear()
    host.wait(25)
    web = host.engine.containers["web"].id
    assert sum(f"/containers/{web}/json" in request for request in host.server.api.requests) < 2


def test_a_stopped_container_that_docker_cannot_inspect_loses_its_record(host):
    host.launch()
    host.docker.run("web")
    host.wait(15)
    host.plugin.stop()
    host.docker.stop("web")
    # Without names, as for a sidecar, only the record shows that it ran.
    host.ask_router(endpoints.remove_names(host.engine.containers["web"].id))
    damage(host, "web")
    assert host.report()["DNS"]["Containers"]
    host.start_plugin()
    host.wait(15)
    assert not host.report()["DNS"]["Containers"]
