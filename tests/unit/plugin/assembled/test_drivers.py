"""What each driver tells Docker about itself."""

import json
import socket

import pytest

from tests.fakes.docker_commands import RefusedError, send_request
from weave_cli.base.constants import SWARM_SOCKET

BOTH = ["NetworkDriver", "IpamDriver"]
CLUSTER_STORE = {"ClusterStore": "etcd://192.0.2.1:2379"}


def call(host, name, method):
    """Call the driver without a body."""
    path = host.engine.plugin_directory / name
    return json.loads(host.complete(send_request(path, "POST", f"/{method}"))[1])


def describe(host, name):
    return call(host, name, "Plugin.Activate")["Implements"], read_scope(host, name)


def read_scope(host, name="weave.sock"):
    return call(host, name, "NetworkDriver.GetCapabilities")["Scope"]


@pytest.mark.parametrize(
    ("info", "scope"), [(CLUSTER_STORE, "global"), ({"Swarm": {"LocalNodeState": "active"}}, "local")]
)
def test_only_a_cluster_store_makes_a_driver_global(host, caplog, info, scope):
    host.engine.info |= info
    host.start_plugin()
    assert describe(host, "weave.sock") == (BOTH, scope)
    assert describe(host, "weavemesh.sock") == (BOTH, "local")
    assert ("networks of driver weave are local to this host" in caplog.text) == (scope == "local")


def test_the_managed_plugin_only_serves_the_swarm(host):
    host.launch("--managed")
    assert [path.name for path in host.engine.plugin_directory.iterdir()] == [SWARM_SOCKET]
    assert describe(host, SWARM_SOCKET) == (["NetworkDriver"], "global")
    assert host.docker.list_networks("weave") == []
    assert "Plugin" not in host.report()


def test_only_listed_networks_can_be_created_and_joined(host):
    host.launch()
    host.create_network("edge")
    host.plugin.stop()
    host.start_plugin("--only-networks=edge")
    host.docker.run("web", "edge")
    refusal = "not available on a host with --only-networks edge"
    with pytest.raises(RefusedError, match=refusal):
        host.docker.run("db")
    for driver in ("weave", "weavemesh"):
        with pytest.raises(RefusedError, match=refusal):
            host.docker.create_network("local", driver, "192.0.2.0/24", address_driver="default")


def test_a_call_that_has_lost_its_body_is_refused(host):
    host.start_plugin()
    for method in ("IpamDriver.RequestPool", "NetworkDriver.DeleteEndpoint"):
        assert "Docker repeated it without parameters" in call(host, "weavemesh.sock", method)["Err"]


def test_a_new_cluster_store_takes_effect_at_the_next_start_even_without_docker(host, caplog):
    host.start_plugin()
    with host.docker_restarting():
        host.engine.info |= CLUSTER_STORE
    assert "Docker can share networks between hosts now: restart the plugin" in caplog.text
    assert read_scope(host) == "local"

    host.plugin.stop()
    host.server.is_ready.clear()
    host.start_plugin()
    host.wait(1.5)
    assert "cannot find out whether Docker shares networks" in caplog.text
    assert read_scope(host) == "global"


def test_the_scope_is_recorded_from_whichever_request_docker_answers(host, caplog):
    api = host.server.api
    api.responses["/info"], api.statuses["/info"] = {"message": "denied"}, 403
    host.start_plugin()
    assert "cannot query the Docker engine: denied" in caplog.messages
    assert read_scope(host) == "local"
    host.plugin.stop()

    api.responses["/events"], api.statuses["/events"] = api.responses.pop("/info"), 403
    host.engine.info |= CLUSTER_STORE
    host.start_plugin()
    host.plugin.stop()
    host.stop_docker()
    host.start_plugin()
    assert read_scope(host) == "global"


def test_sockets_from_systemd_are_served_without_waiting_for_docker_and_stay(host, monkeypatch, caplog):
    host.engine.info |= CLUSTER_STORE
    host.start_plugin()
    host.plugin.stop()
    paths = [host.engine.plugin_directory / name for name in ("weave.sock", "weavemesh.sock")]
    sockets = {str(path): socket.create_server(str(path), family=socket.AF_UNIX) for path in paths}
    monkeypatch.setattr("weave_cli.plugin.program.take_systemd_sockets", lambda: sockets)
    host.server.is_ready.clear()
    host.start_plugin()
    assert read_scope(host) == "global"
    assert "cannot find out" not in caplog.text
    host.plugin.stop()
    assert all(path.is_socket() for path in paths)
