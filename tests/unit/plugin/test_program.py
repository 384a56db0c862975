"""The plugin's command line, and how its process exits."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from weave_cli import __version__
from weave_cli.base.settings import read_settings
from weave_cli.plugin.options import read_options

SETTINGS = read_settings({"WEAVE_HTTP_ADDR": "127.0.0.1:7784"})


def test_defaults_match_the_original_plugin() -> None:
    options = read_options([], SETTINGS)
    assert options.mesh_socket == "/run/docker/plugins/weavemesh.sock"
    assert options.global_socket == "/run/docker/plugins/weave.sock"
    assert options.mesh_network_name == "weave"
    assert options.wants_multicast_route
    assert options.http_address == "127.0.0.1:7784"
    assert options.log_level == "info"


def test_empty_values_disable_parts() -> None:
    options = read_options(["--socket=", "--meshsocket=", "--mesh-network-name="], SETTINGS)
    assert (options.global_socket, options.mesh_socket, options.mesh_network_name) == ("", "", "")


@pytest.mark.parametrize(
    "arguments", [["--log-level=loud"], ["--unknown"], ["peer"], ["--log"], ["--socket"]]
)
def test_invalid_options_exit_with_status_2(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        read_options(arguments, SETTINGS)
    assert caught.value.code == 2
    assert arguments[0].partition("=")[0] in capsys.readouterr().err


def test_prints_its_version(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        read_options(["--version"], SETTINGS)
    assert caught.value.code == 0
    assert capsys.readouterr().out == f"weave plugin {__version__}\n"


class Process:
    """A plugin without Docker and without router."""

    def __init__(self, directory: Path) -> None:
        self.sockets = directory / "plugins"
        self.arguments = [
            f"--socket={self.sockets}/weave.sock",
            f"--meshsocket={self.sockets}/weavemesh.sock",
            f"--journal={directory}/plugin.db",
            "--http-addr=127.0.0.1:9",
        ]
        self._environment = {**os.environ, "DOCKER_HOST": f"unix://{directory}/docker.sock"}
        self.process: subprocess.Popen[bytes] | None = None

    def start(self, *extra: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "weave_cli.plugin", *self.arguments, *extra]
        self.process = subprocess.Popen(command, stderr=subprocess.PIPE, env=self._environment)
        return self.process

    def wait_for_sockets(self) -> None:
        while not self.files() == ["weave.sock", "weavemesh.sock"]:
            assert self.process is not None
            assert self.process.poll() is None, self.process.communicate()[1].decode()
            time.sleep(0.01)

    def files(self) -> list[str]:
        return sorted(os.listdir(self.sockets)) if self.sockets.exists() else []


@pytest.fixture
def plugin(tmp_path: Path) -> Iterator[Process]:
    plugin = Process(tmp_path)
    yield plugin
    if plugin.process is not None:
        plugin.process.kill()
        plugin.process.communicate()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_signals_remove_the_sockets(plugin: Process, number: signal.Signals) -> None:
    process = plugin.start()
    plugin.wait_for_sockets()
    process.send_signal(number)
    assert process.wait(timeout=20) == 0
    assert plugin.files() == []


def test_sockets_of_a_killed_plugin_are_replaced(plugin: Process) -> None:
    process = plugin.start()
    plugin.wait_for_sockets()
    process.kill()
    process.communicate()
    assert plugin.files() == ["weave.sock", "weavemesh.sock"]
    process = plugin.start("--socket=")
    assert process.stderr is not None
    while b"Listening on" not in process.stderr.readline():
        assert process.poll() is None
    process.terminate()
    assert process.wait(timeout=20) == 0
    assert plugin.files() == ["weave.sock"]


def test_unusable_journal_is_reported(plugin: Process) -> None:
    process = plugin.start("--journal=/proc/nowhere/plugin.db")
    _, stderr = process.communicate(timeout=20)
    assert process.returncode == 1
    assert b"cannot open /proc/nowhere/plugin.db" in stderr
    assert plugin.files() == []


def test_docker_sdk_is_imported_after_the_first_socket_opens(plugin: Process) -> None:
    process = plugin.start("--log-level=debug")
    plugin.wait_for_sockets()
    process.terminate()
    _, stderr = process.communicate(timeout=20)
    assert b"Traceback" not in stderr
    assert b"cannot reach Docker at unix://" in stderr


def test_modules_needed_for_the_first_socket_do_not_import_the_sdk() -> None:
    code = "import sys, weave_cli.plugin.program as p; sys.exit('docker' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
