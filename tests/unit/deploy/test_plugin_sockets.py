"""The plugin's sockets: removing dead ones, and the fallback server."""

from __future__ import annotations

import http.client
import socket
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from weave_cli.deploy import plugin_sockets
from weave_cli.deploy.plugin_fallback import serve_fallback
from weave_cli.deploy.plugin_sockets import (
    find_socket_state,
    is_plugin_listening,
    read_leaks,
    remove_dead_sockets,
)


def _leave_dead_socket(path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(path))


def _call(path: Path, method: str, body: str, accept: str = "*/*") -> tuple[int, str]:
    connection = http.client.HTTPConnection("plugin")
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        connection.sock = client
        # Docker sends an empty Host.
        connection.request("POST", method, body=body, headers={"Host": "", "Accept": accept})
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_only_dead_sockets_are_removed(tmp_path: Path) -> None:
    for name in ("weave", "weavemesh", "other"):
        _leave_dead_socket(tmp_path / f"{name}.sock")
    remove_dead_sockets(directory=tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["other.sock"]


def test_dead_and_missing_sockets_do_not_respond(tmp_path: Path) -> None:
    assert not is_plugin_listening(directory=tmp_path)
    _leave_dead_socket(tmp_path / "weavemesh.sock")
    assert not is_plugin_listening(directory=tmp_path)


@pytest.mark.parametrize("driver", ["weave", "weavemesh"])
def test_fallback_server_accepts_every_deletion(tmp_path: Path, driver: str) -> None:
    path = tmp_path / f"{driver}.sock"
    with serve_fallback(directory=tmp_path):
        assert _call(path, "/NetworkDriver.DeleteEndpoint", '{"EndpointID":"x"}') == (200, "{}")
        assert _call(path, "/IpamDriver.ReleaseAddress", '{"PoolID":"p"}') == (200, "{}")
        status, text = _call(path, "/Plugin.Activate", "")
        assert (status, "NetworkDriver" in text) == (200, True)


def test_fallback_server_replaces_dead_sockets_and_removes_its_own(tmp_path: Path) -> None:
    _leave_dead_socket(tmp_path / "weavemesh.sock")
    with serve_fallback(directory=tmp_path):
        assert is_plugin_listening(directory=tmp_path)
        assert read_leaks(directory=tmp_path) is None  # it has no leak counters
        remove_dead_sockets(directory=tmp_path)  # they are not dead
        assert is_plugin_listening(directory=tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_fallback_server_completes_a_handshake_and_begins_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weave_cli.deploy.plugin_fallback.read_steady", lambda: 0.0)
    path = tmp_path / "weave.sock"

    def continue_during_the_stop() -> list[int]:
        while _call(path, "/Plugin.Activate", "")[0] == 200:
            pass
        calls = ("/NetworkDriver.GetCapabilities", "/IpamDriver.GetDefaultAddressSpaces")
        return [_call(path, call, "")[0] for call in calls]

    with ThreadPoolExecutor() as executor, serve_fallback(directory=tmp_path):
        _call(path, "/Plugin.Activate", "", "application/vnd.docker.plugins.v1.2+json")
        statuses = executor.submit(continue_during_the_stop)
    assert statuses.result() == [200, 200]


def test_fallback_server_leaves_a_running_plugin_alone(tmp_path: Path) -> None:
    with serve_fallback(directory=tmp_path):
        with serve_fallback(directory=tmp_path):
            pass
        assert is_plugin_listening(directory=tmp_path)


def test_link_to_a_dead_process_is_removed(tmp_path: Path) -> None:
    (tmp_path / "weave.sock").symlink_to("/proc/0/root/run/weave.sock")
    remove_dead_sockets(directory=tmp_path)
    assert list(tmp_path.iterdir()) == []


def test_link_to_a_running_process_is_followed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    docker, container_root, processes = (
        tmp_path / name for name in ("docker", "container_root", "processes")
    )
    docker.mkdir()
    (docker / "weavemesh.sock").symlink_to("/proc/0/root/weavemesh.sock")
    (processes / "0").mkdir(parents=True)
    (processes / "0" / "root").symlink_to(container_root)
    with serve_fallback(directory=container_root):
        assert not is_plugin_listening(directory=docker)
        monkeypatch.setattr(plugin_sockets, "HOST_PROC_MOUNT", str(processes))
        assert is_plugin_listening(directory=docker)
        assert find_socket_state(docker / "weavemesh.sock") == "responds"
