"""While a container that weave has kept from starting is wanted, the plugin keeps trying, and reports it."""

import asyncio
import socket

import pytest

from tests.fakes.docker_commands import RefusedError
from tests.unit.plugin.assembled.test_placements import peer
from tests.unit.plugin.assembled.test_recovery import fail_to_start, list_running
from weave_cli.base.secret_files import RESTORED_FILE
from weave_cli.diagnosis.daemons import describe_waiting
from weave_cli.engine.restarts.failed_starts import STARTS_LATER, WAS_RESTARTED
from weave_cli.plugin import wiring

__all__ = ["peer"]


def read_verdict(host):
    return describe_waiting(host.report().get("PluginProblems", {}))


def fail_without_plugin(host, **policies):
    for name, policy in policies.items():
        host.docker.run(name, restart=policy)
    host.docker.stop(*policies)
    host.plugin.stop()
    fail_to_start(host, *policies)


def record_starts(host, errors=()):
    """Return the list that gets each attempt. errors: those with which starts fail, by container."""
    start, attempts = host.engine.start, []

    async def recording(container):
        attempts.append(container.name)
        if container.name in errors:
            container.error = errors[container.name]
            raise RefusedError(500, container.error)
        await start(container)

    host.engine.start = recording
    return attempts


def test_a_restored_host_starts_its_containers_when_its_peer_returns(host, peer):
    host.launch()
    peer.join()
    host.docker.run("stopped", restart="always")
    host.docker.stop("stopped")
    fail_without_plugin(host, web="always", job="no", retired="always", removed="always")
    host.complete(peer.stop())
    host.stop_router()
    (host.router_host.directory / RESTORED_FILE).touch()
    host.start_router()
    attempts = record_starts(host)
    host.start_plugin()
    host.wait(150)
    assert read_verdict(host) == "the plugin has yet to start 4 containers: job, removed, retired, web"
    assert attempts == ["web", "job", "retired", "removed"]

    host.docker.remove("removed")
    assert "removed" not in read_verdict(host)
    host.engine.containers["retired"].host_config["RestartPolicy"] = {"Name": "no"}
    host.wait(21)
    assert read_verdict(host).endswith(": job, web")

    peer.join()
    host.wait(3)
    assert list_running(host) == ["job", "web"] and not read_verdict(host)


def test_a_container_does_not_wait_for_an_allocator_that_waits_for_its_first_request(host):
    host.launch()
    host.docker.create("web", restart="always")
    host.plugin.stop()
    web = host.engine.containers["web"]
    web.status, web.error = "exited", "IpamDriver.RequestAddress: allocator status: awaiting consensus"
    assert not host.report()["IPAM"]["Entries"]
    host.start_plugin()
    host.wait(5)
    assert list_running(host) == ["web"]


def test_attempts_become_rare_and_end_with_a_refusal_that_lasts(host):
    host.launch()
    fail_without_plugin(host, web="always", placed="always")
    errors = {
        "web": f"NetworkDriver.CreateEndpoint: {WAS_RESTARTED}",
        "placed": "NetworkDriver.CreateEndpoint: service db of project shop has its data on another host",
    }
    attempts = record_starts(host, errors)
    host.start_plugin()
    host.wait(240)
    assert read_verdict(host).endswith(": web")
    assert attempts.count("placed") == 1 and attempts.count("web") < 10
    errors.clear()
    host.wait(61)
    assert list_running(host) == ["web"] and not read_verdict(host)


def test_a_container_waits_for_a_gateway_bridge_that_is_half_made(host):
    host.launch()
    host.docker.run("web", restart="always")
    host.docker.stop("web")
    host.docker.remove_network("docker_gwbridge")
    host.wait(75)  # the checks after the plugin's start have ended
    create = host.engine.create_network

    async def create_slowly(body):
        if body["Name"] == "docker_gwbridge":
            host.kernel.add_link("docker_gwbridge")
            await asyncio.sleep(25)
            host.kernel.remove_link("docker_gwbridge")
        return await create(body)

    host.engine.create_network = create_slowly
    with pytest.raises(RefusedError, match=STARTS_LATER):
        host.docker.start("web")
    host.wait(5)
    assert read_verdict(host).endswith(": web")
    host.wait(16)
    assert list_running(host) == ["web"] and len(host.docker.list_networks("docker_gwbridge")) == 1


@pytest.mark.parametrize("is_owner_stopped", [False, True])
def test_a_sidecar_is_started_by_the_next_process_if_the_plugin_is_killed(host, is_owner_stopped):
    host.launch()
    for name in ("owner", "other"):
        host.docker.run(name, restart="always")
        host.docker.run(f"{name}-sidecar", f"container:{name}", restart="always")
        host.docker.stop(f"{name}-sidecar", name)
    fail_to_start(host, "other-sidecar")  # weave is not the cause
    host.docker.start("other")
    host.plugin.stop()
    fail_to_start(host, "owner", "owner-sidecar")
    errors = {"owner-sidecar": host.engine.containers["owner-sidecar"].error}  # as if its turn never came
    attempts = record_starts(host, errors)
    host.start_plugin()
    host.plugin.abort()
    errors.clear()
    attempts.clear()
    assert list_running(host) == ["other", "owner"]
    if is_owner_stopped:
        host.docker.stop("owner")
    host.start_plugin()
    host.wait(3)
    assert attempts == ([] if is_owner_stopped else ["owner-sidecar"]) and not read_verdict(host)


@pytest.mark.parametrize("command", ["stop", "kill"])
def test_a_sidecar_stays_down_if_it_fails_after_a_user_has_stopped_the_started_owner(host, command):
    host.launch()
    host.docker.run("owner", restart="always")
    host.docker.run("sidecar", "container:owner", restart="always")
    host.docker.stop("sidecar", "owner")
    host.plugin.stop()
    fail_to_start(host, "owner")
    host.start_plugin()
    host.wait(3)
    assert list_running(host) == ["owner"]
    getattr(host.docker, command)("owner")
    fail_to_start(host, "sidecar")
    host.docker.start("owner")
    host.wait(90)
    assert list_running(host) == ["owner"]


@pytest.mark.parametrize(("action", "details"), [("kill", {"signal": "1"}), ("die", {"exitCode": "1"})])
def test_a_sidecar_keeps_waiting_while_its_owner_reloads_or_crashes(host, action, details):
    host.launch()
    host.docker.run("owner", restart="always")
    host.docker.run("sidecar", "container:owner", restart="always")
    host.docker.stop("sidecar", "owner")
    host.plugin.stop()
    fail_to_start(host, "owner", "sidecar")
    errors = {"sidecar": host.engine.containers["sidecar"].error}
    record_starts(host, errors)
    host.start_plugin()
    host.wait(3)
    assert list_running(host) == ["owner"]
    host.engine.report("container", action, host.engine.containers["owner"].id, **details)
    host.wait(3)
    errors.clear()
    host.wait(90)
    assert list_running(host) == ["owner", "sidecar"]


def test_a_failed_docker_run_is_completed_only_with_a_restart_policy_and_a_name(host):
    policies = {"web": "always", "job": "no", "eager_turing": "always", "leftover": "always"}
    host.launch()
    host.plugin.stop()
    for name, policy in policies.items():
        host.docker.create(name, restart=policy)
    host.docker.create("unused", restart="always")
    host.engine.containers["leftover"].created_at -= 3600
    fail_to_start(host, *policies)
    host.start_plugin()
    assert list_running(host) == ["web"]


def test_both_sockets_accept_connections_before_the_plugin_is_loaded(host, monkeypatch):
    def connect_and_load(*arguments):
        for name in ("weave.sock", "weavemesh.sock"):
            with socket.socket(socket.AF_UNIX) as client:
                client.connect(str(host.engine.plugin_directory / name))
        return plugin(*arguments)

    plugin = wiring.Plugin
    monkeypatch.setattr(wiring, "Plugin", connect_and_load)
    host.launch()
    assert host.plugin.is_running
