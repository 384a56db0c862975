"""No Join fails, because Docker 29 would delete the network from the container. The fixture checks that."""

import asyncio
from contextlib import closing

import pytest

from tests.advice import decided
from tests.fakes.docker_commands import RefusedError, send_request
from weave_cli.base.errors import HostError, StoreError
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.lost_networks import check_lost_networks
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.restarts.failed_starts import STARTS_LATER
from weave_cli.plugin.journal import Journal


@pytest.fixture(autouse=True)
def on_docker_29(host):
    host.engine.info["ServerVersion"] = "29.7.2"


def refuse(error):
    def call(*_, **__):
        raise error

    return call


def start_during_boot(host, name):
    """Docker starts containers before it serves its API."""
    host.complete(host.engine.start(host.engine.containers[name]))


def test_a_container_keeps_its_network_through_a_boot_without_the_bridge(host):
    host.launch()
    host.docker.run("web", ip="10.32.0.77", restart="always")
    host.docker.stop("web")
    host.docker.remove_network("docker_gwbridge")
    with host.docker_restarting(), pytest.raises(RefusedError, match=f"CreateEndpoint: {STARTS_LATER}"):
        start_during_boot(host, "web")
    assert host.docker.address("web") == "10.32.0.77"
    assert len(host.kernel.list_ports()) == 1


@pytest.mark.parametrize("is_upgraded", [False, True])
def test_an_internal_network_needs_no_bridge(host, is_upgraded):
    host.launch()
    host.create_network("private", is_internal=True)
    if is_upgraded:
        host.plugin.stop()
        with closing(Journal(host.root / "state/plugin.db")) as journal:
            for network_id, config in journal.list_networks():
                journal.save_network(network_id, config._replace(is_internal=False))
        host.start_plugin()
    host.docker.create("db", "private")
    with host.docker_restarting():
        start_during_boot(host, "db")
    host.docker.run("cache", "private")
    assert host.docker.list_networks("docker_gwbridge") == []


def test_a_container_that_cannot_be_isolated_is_refused_early(host, monkeypatch):
    host.launch()
    host.docker.run("first")
    monkeypatch.setattr("weave_cli.plugin.gateway_keeper.ensure_isolation", refuse(HostError("no rules")))
    with pytest.raises(RefusedError, match="CreateEndpoint: no rules"):
        host.docker.run("second")
    assert len(host.kernel.list_ports()) == 1


def test_a_disk_that_fills_up_after_create_endpoint_costs_only_the_route(host, monkeypatch):
    host.launch()
    monkeypatch.setattr(Journal, "save_join", refuse(StoreError("disk is full")))
    host.docker.run("web")
    assert [host.kernel.links[port].routes for port in host.kernel.list_ports()] == [()]


def test_an_endpoint_with_a_malformed_address_causes_no_internal_error(host):
    host.launch()
    body = {"NetworkID": "n1", "EndpointID": "e1", "Interface": {"Address": "nonsense"}}
    path = host.engine.plugin_directory / "weavemesh.sock"
    assert (
        b"internal error"
        not in host.complete(send_request(path, "POST", "/NetworkDriver.CreateEndpoint", body))[1]
    )


def delay_joins(host, monkeypatch, delay_s):
    call = host.engine._call

    async def delayed(plugin, method, body):
        await asyncio.sleep(delay_s if method == "NetworkDriver.Join" else 0)
        return await call(plugin, method, body)

    monkeypatch.setattr(host.engine, "_call", delayed)


def test_the_plugin_does_not_stop_between_create_endpoint_and_join(host, monkeypatch):
    host.launch()
    host.docker.create("web")
    delay_joins(host, monkeypatch, 6)  # the stop first waits 4 s for the container's fingerprint
    starting = host.loop.create_task(host.docker.send("POST", "/containers/web/start"))
    host.wait(0.1)
    host.plugin.terminate()
    host.complete(starting)
    host.wait(0.1)
    assert host.docker.is_running("web") and not host.plugin.is_running


def test_a_join_that_never_comes_does_not_keep_the_plugin_running(host, monkeypatch):
    host.launch()
    host.docker.create("web")
    delay_joins(host, monkeypatch, 3600)
    starting = host.loop.create_task(host.engine.start(host.engine.containers["web"]))
    host.wait(0.1)
    host.plugin.terminate()
    host.wait(9)
    assert not host.plugin.is_running
    starting.cancel()


def diagnose(host):
    def check():
        with closing(open_docker(read_settings())) as client:
            return {finding.message: decided(finding.fix) for finding in check_lost_networks(client)}

    return host.complete(in_thread(check, "docker"))


def fail_in_join(host, monkeypatch, name):
    with monkeypatch.context() as patch, pytest.raises(RefusedError, match=r"\.Join: "):
        patch.setattr("weave_cli.plugin.joins.Joins._assign_route", refuse(HostError("refused")))
        host.docker.start(name)
    host.engine.failed_joins.clear()


def test_doctor_names_a_container_that_has_lost_its_first_network(host, monkeypatch):
    host.launch()
    labels = {f"com.docker.compose.{key}": "app" for key in ("project", "service", "oneoff")}
    host.docker.run("healthy")
    host.docker.create("web", Labels=labels)
    fail_in_join(host, monkeypatch, "web")
    seen = "container web is no longer on network weave, on which it was created"
    assert diagnose(host)[seen] == "docker network connect --alias=app weave web && docker start web"
    host.docker.start("web")
    assert diagnose(host)[seen] == "docker network connect --alias=app weave web"
    host.docker.connect("weave", "web")
    assert diagnose(host) == {}


def test_doctor_names_a_container_that_has_lost_another_network(host, monkeypatch):
    host.launch()
    host.docker.create_network("private", "bridge", "192.0.2.0/24", address_driver="default")
    for name in ("web", "db"):
        host.docker.create(name, "private")
    host.docker.connect("weave", "web")
    fail_in_join(host, monkeypatch, "web")
    ((seen, fix),) = diagnose(host).items()
    assert seen == "container web has lost a network at its last start"
    assert fix == "docker network connect NETWORK web && docker start web"
    host.docker.connect("weave", "web")
    assert list(diagnose(host)) == [seen], "another weave network proves nothing"
    host.docker.start("web")
    assert diagnose(host) == {}


def test_doctor_suspects_no_loss_on_an_older_engine(host):
    host.engine.info["ServerVersion"] = "28.5.2"
    host.launch()
    host.docker.run("web")
    host.docker.disconnect("weave", "web")
    assert diagnose(host) == {}


def test_on_docker_29_10_doctor_names_only_what_an_earlier_engine_has_lost(host, monkeypatch):
    host.launch()
    for name, version in {"lost": "29.9.3", "kept": "29.10.0"}.items():
        host.engine.info["ServerVersion"] = version
        host.docker.create(name)
        fail_in_join(host, monkeypatch, name)
    assert list(diagnose(host).values()) == ["docker network connect weave lost && docker start lost"]
