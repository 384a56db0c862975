"""A container that Docker has locked delays no other, and keeps its names and addresses."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.engine import lookup
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.restarts import reconnection
from weave_cli.net.addresses import format_address
from weave_cli.plugin import docker_networks
from weave_cli.router_api import container_calls, endpoints


def read_records(host):
    return {record.name: record for record in host.ask_router(container_calls.list_containers())}


def read_owned(host, container_id):
    cidrs = host.ask_router(endpoints.list_owned()).get(container_id, ())
    return [format_address(cidr.address) for cidr in cidrs]


def run_with_names(host, name):
    """Start a container with names that Docker's list does not show."""
    networks = {"EndpointsConfig": {"weave": {"Aliases": ["www.weave.local", "alias"]}}}
    host.docker.run(name, Hostname="inner", Domainname="weave.local", NetworkingConfig=networks)


@pytest.mark.parametrize("network", ["weave", "none"])
def test_containers_that_are_locked_from_their_start_delay_no_other(host, network):
    host.launch()
    host.docker.run("old")
    host.wait(1)
    names = [f"busy{number}" for number in range(20)]
    host.engine.on_start = lambda container: container.name in names and host.engine.lock(container.name)
    for name in names:
        host.docker.run(name, network)
    host.wait(1)
    host.docker.run("new")
    host.docker.remove("old")
    host.wait(0.2)
    resolved = host.resolve("old"), host.resolve("new")
    for name in names:
        host.engine.unlock(name)
    assert resolved == ([], [host.docker.address("new")])
    host.wait(1)
    assert all(host.resolve(name) for name in names) == (network == "weave")


def hide_saved_state(host, name):
    """The proxy's container and the managed plugin do not see Docker's files."""
    (host.engine.containers_directory / host.engine.get_container(name).id / "config.v2.json").unlink()


def test_names_return_after_a_crash_of_both_daemons(host):
    host.launch()
    run_with_names(host, "busy")
    host.wait(1)
    before = read_records(host)
    with host.engine.locked("busy"):
        host.plugin.abort()
        host.replace_router()
        host.start_plugin()
        host.wait(3)
        assert host.resolve("inner") == host.resolve("www") == host.resolve("busy") == ["10.32.0.1"]
        assert read_records(host) == before


@pytest.mark.parametrize("restarts_plugin", [False, True])
def test_names_and_records_survive_restarts_of_the_router(host, restarts_plugin):
    host.launch()
    run_with_names(host, "busy")
    hide_saved_state(host, "busy")
    host.docker.run("other")
    host.wait(1)

    def read_state():
        return read_records(host), [host.resolve(name) for name in ("busy", "inner", "www", "other")]

    before = read_state()
    assert all(before[1])
    assert "alias" in before[0]["busy"].endpoints[0].names
    with host.engine.locked("busy"):
        for _ in range(2):
            if restarts_plugin:
                host.plugin.abort()
            host.stop_router()
            host.start_router()
            if restarts_plugin:
                host.start_plugin()
            host.wait(30)
            assert read_state() == before
        assert len(host.engine.waiting) == 1 + restarts_plugin  # one from each process
    host.wait(1)
    assert read_state() == before


def test_a_busy_container_loses_the_names_of_a_network_that_it_has_left(host):
    host.launch()
    host.docker.run("busy")
    other = host.docker.run("other")
    host.wait(20)
    host.server.api.requests.clear()

    async def disconnect_and_lock():
        await host.engine.disconnect("weave", host.engine.get_container("busy"))
        host.engine.lock("busy")

    host.complete(disconnect_and_lock())
    with host.engine.locked("busy"):
        host.wait(2)
        assert (host.resolve("busy"), list(read_records(host))) == ([], ["other"])
        # In a restart loop of many containers, full comparisons would hold up all records.
        assert not [request for request in host.server.api.requests if other in request]
    host.wait(2)
    assert (host.resolve("busy"), host.resolve("other")) == ([], [host.docker.address("other")])


def test_a_late_inspection_does_not_undo_an_exit(host, monkeypatch):
    call = AsyncDockerClient.call

    async def respond_late(client, function, *arguments, **options):
        result = await call(client, function, *arguments, **options)
        if function is lookup.inspect_when_unlocked:
            await asyncio.sleep(1)
        return result

    host.launch()
    host.docker.run("web")
    host.wait(100)
    monkeypatch.setattr(AsyncDockerClient, "call", respond_late)
    host.docker.run("sidecar", f"container:{host.engine.get_container('web').id}")
    host.wait(0.6)
    host.docker.stop("sidecar")
    host.wait(3)
    assert list(read_records(host)) == ["web"]


def test_an_engine_that_is_slow_for_all_containers_loses_no_names(host, monkeypatch):
    holding = host.engine.holding

    @asynccontextmanager
    async def holding_slowly(container):
        await asyncio.sleep(8)
        async with holding(container):
            yield

    host.launch()
    monkeypatch.setattr(host.engine, "holding", holding_slowly)
    run_with_names(host, "web")
    host.replace_router()
    host.wait(40)
    assert host.resolve("inner") == host.resolve("web") == [host.docker.address("web")]
    assert "alias" in read_records(host)["web"].endpoints[0].names


@pytest.mark.parametrize("restarts_proxy", [False, True])
def test_an_attached_address_returns_to_its_container_after_the_router_lost_its_data(host, restarts_proxy):
    host.start_router()
    host.start_proxy()
    container_id = host.proxied.run("busy", "none")
    host.wait(70)
    hide_saved_state(host, "busy")
    with host.engine.locked("busy"):
        if restarts_proxy:
            host.proxy.stop()
        host.replace_router()
        if restarts_proxy:
            host.start_proxy()
        host.wait(70)
        if not restarts_proxy:
            assert read_owned(host, container_id) == host.resolve("busy") == ["10.32.0.1"]
    host.wait(2)
    assert read_owned(host, container_id) == host.resolve("busy") == ["10.32.0.1"]


def test_a_failed_container_is_started_when_its_lock_ends(host):
    host.launch()
    for name in ("busy", "other"):
        host.docker.run(name, restart="always")
        host.docker.stop(name)
    host.plugin.stop()
    for name in ("busy", "other"):
        with pytest.raises(RefusedError):
            host.docker.start(name)
    with host.engine.locked("busy"):
        host.start_plugin()
        host.wait(100)
        assert host.docker.is_running("other")
    host.wait(1)
    assert host.docker.is_running("busy")


def test_a_stopped_container_returns_to_a_pruned_network_when_its_lock_ends(host):
    host.launch()
    for name in ("first", "busy", "last"):
        host.docker.run(name)
        host.docker.stop(name)
    (pruned,) = host.docker.list_networks("weave")
    with host.engine.locked("busy"):
        host.docker.prune_networks()
        host.wait(100)
        assert pruned["Id"] not in (host.docker.endpoint(name)["NetworkID"] for name in ("first", "last"))
    host.wait(1)
    assert host.docker.endpoint("busy")["NetworkID"] != pruned["Id"]


def test_repeated_reconnects_do_not_multiply_as_locks_end(host, monkeypatch):
    reads = []

    def list_disconnected(client, network):
        reads.append(network)
        return reconnection.list_disconnected(client, network)

    host.launch()
    names = [f"busy{number}" for number in range(5)]
    for name in names:
        host.docker.run(name)
        host.docker.stop(name)
    host.wait(100)
    with host.engine.locked(*names):
        host.docker.prune_networks()
        host.wait(100)
        monkeypatch.setattr(docker_networks, "list_disconnected", list_disconnected)
        for name in names:
            host.engine.unlock(name)
            host.wait(1)
    # A container has up to two inspections: one is sent, and one waits for it.
    assert len(names) <= len(reads) <= 2 * len(names)


def test_a_failed_sidecar_follows_its_owner_when_its_lock_ends(host):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.run("busy", "container:web", restart="always")
    host.docker.stop("busy", "web")
    host.plugin.stop()
    for name in ("web", "busy"):
        with pytest.raises(RefusedError):
            host.docker.start(name)
    with host.engine.locked("busy"):
        host.start_plugin()
        host.wait(100)
        assert host.docker.is_running("web")
    host.wait(1)
    assert host.docker.is_running("busy")


def test_the_proxy_leaves_the_plugins_record_of_a_busy_container(host):
    host.launch()
    host.start_proxy()
    host.docker.create_network("local", "bridge", "10.99.0.0/24", address_driver="default")
    host.docker.run("busy", "local")
    host.wait(70)  # the proxy has inspected it without the network
    connection = {"Container": "busy", "EndpointConfig": {"Aliases": ["alias"]}}
    host.docker.call("POST", "/networks/weave/connect", connection)
    hide_saved_state(host, "busy")
    host.wait(2)
    before = read_records(host)
    assert "alias" in before["busy"].endpoints[0].names
    with host.engine.locked("busy"):
        with host.docker_restarting():  # makes the proxy compare all records
            host.plugin.abort()
        host.wait(30)
        assert read_records(host) == before
