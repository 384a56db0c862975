"""When the plugin exits, and what it leaves."""

import asyncio
from contextlib import closing

import pytest

from tests.fakes.docker_commands import send_request
from weave_cli.base.errors import HostError
from weave_cli.plugin.failed_starts.fingerprints import read_fingerprints
from weave_cli.plugin.journal import Journal


def list_sockets(host):
    return sorted(path.name for path in host.engine.plugin_directory.iterdir())


@pytest.mark.parametrize("delay_s", [5, 70])
def test_the_plugin_waits_for_the_containers_while_docker_shuts_down(host, delay_s):
    host.launch()
    host.docker.run("web")
    host.stop_docker()
    host.plugin.terminate()
    host.wait(delay_s)
    assert host.plugin.is_running
    host.complete(host.engine.stop(host.engine.containers["web"]))
    host.wait(1)
    assert not host.plugin.is_running
    assert host.kernel.list_ports() == []


@pytest.mark.parametrize(
    ("change", "limit_s"),
    [
        pytest.param(lambda host: None, 76, id="the container never stops"),
        pytest.param(lambda host: host.engine.forget(host.engine.containers["web"]), 16, id="stale endpoint"),
        pytest.param(lambda host: host.start_docker(), 16, id="Docker was only slow"),
        pytest.param(lambda host: setattr(host, "has_docker_process", False), 16, id="live-restore"),
    ],
)
def test_the_wait_during_a_shutdown_is_limited(host, change, limit_s):
    host.launch()
    host.docker.run("web")
    host.stop_docker()
    host.plugin.terminate()
    change(host)
    host.wait(limit_s - 2)
    assert host.plugin.is_running
    host.wait(4)
    assert not host.plugin.is_running


def test_a_stale_endpoint_adds_no_wait_after_a_slow_container(host):
    host.launch()
    for name in ("db", "stale"):
        host.docker.run(name)
    host.engine.forget(host.engine.containers["stale"])
    host.stop_docker()
    host.plugin.terminate()
    host.wait(25)
    host.complete(host.engine.stop(host.engine.containers["db"]))
    host.wait(1)
    assert not host.plugin.is_running


def test_a_stale_endpoint_causes_no_wait_for_a_docker_whose_socket_stays_open(host, mocker):
    """Docker 29 keeps its event stream during a shutdown, and systemd keeps accepting connections."""
    host.launch()
    for name in ("web", "stale"):
        host.docker.run(name)
    host.engine.forget(host.engine.containers["stale"])
    host.server.is_ready.clear()
    mocker.patch("weave_cli.plugin.shutdown.is_docker_reachable", return_value=False)  # it uses real time
    host.engine.report("container", "kill", "the plugin's container")
    host.plugin.terminate()
    host.complete(host.engine.stop(host.engine.containers["web"]))
    host.wait(20)
    assert not host.plugin.is_running


def test_the_plugin_outlasts_a_container_that_is_stopped_with_it(host):
    host.launch()
    host.docker.run("web")
    host.engine.slow_to_stop.add("web")
    stopping = host.loop.create_task(host.docker.send("POST", "/containers/web/stop"))
    host.plugin.terminate()
    host.complete(stopping)
    host.wait(1)
    assert not host.plugin.is_running
    assert host.kernel.list_ports() == []


def test_fingerprints_are_saved_for_as_long_as_containers_are_stopping(host):
    host.launch()
    for name in ("web", "busy"):
        host.docker.run(name)
    host.engine.slow_to_stop.add("web")
    stopping = host.loop.create_task(host.docker.send("POST", "/containers/web/stop"))
    with host.engine.locked("busy"):
        host.plugin.terminate()
        host.wait(6)
    host.complete(stopping)
    host.plugin.stop()
    with closing(Journal(host.root / "state/plugin.db")) as journal:
        assert len(read_fingerprints(journal)) == 2


def test_a_locked_container_does_not_keep_the_plugin_running(host):
    host.launch()
    host.docker.run("busy")
    with host.engine.locked("busy"):
        host.plugin.terminate()
        host.wait(6)
        assert not host.plugin.is_running


def test_a_stopped_plugin_has_finished_its_work_and_does_no_more(host, caplog):
    host.launch()
    host.create_network("shop")
    host.docker.run("web", "shop")
    path = host.engine.plugin_directory / "weavemesh.sock"
    reader, writer = host.complete(asyncio.open_unix_connection(path))
    host.kernel.refuses_removals = True
    host.docker.remove("web")
    host.kernel.refuses_removals = False

    host.plugin.stop()
    assert "stopping" in caplog.messages
    assert host.kernel.list_ports() == list_sockets(host) == []
    assert host.complete(reader.read()) == b""
    writer.close()
    assert host.plugin.tasks == set()
    assert [file.name for file in host.root.glob("state/plugin.db*")] == ["plugin.db"]
    host.server.api.requests.clear()
    host.wait(61)
    assert host.server.api.requests == []


def test_all_sockets_disappear_before_a_call_in_progress_has_ended(host):
    host.start_plugin()
    path = host.engine.plugin_directory / "weavemesh.sock"
    request = send_request(path, "POST", "/IpamDriver.RequestAddress", {"PoolID": "weavepool"})
    waiting_for_the_router = host.loop.create_task(request)
    host.wait(0.01)
    host.plugin.terminate()
    assert host.plugin.is_running and list_sockets(host) == []
    with pytest.raises(ConnectionError):
        host.complete(waiting_for_the_router)


def test_a_failed_start_leaves_no_socket(host):
    with pytest.raises(HostError, match="another process is already listening"):
        host.start_plugin(f"--socket={host.engine.plugin_directory}/weavemesh.sock")
        host.plugin.stop()
    assert list_sockets(host) == []
