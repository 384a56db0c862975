"""Shell completion, in a real bash and through the protocol for other shells."""

from __future__ import annotations

import json
import os
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import serving
from tests.lab.harness.terminal import Terminal
from weave_cli.cli.registry import COMMANDS
from weave_cli.router_api.report.dns import DnsEntry
from weave_cli.router_api.report.reports import Report

_ROOT = Path(__file__).parents[2]

#: A busy machine would exceed the time after which completion gives up.
_WITHOUT_TIMEOUT = (
    "-c",
    "import runpy, signal; signal.setitimer = lambda *_: None;"
    " runpy.run_module('weave_cli', run_name='__main__', alter_sys=True)",
)
_BREAKS = " \t\n\"'><=;|&(:"


def _container(name: str, state: str, network: str = "default") -> dict[str, object]:
    return {
        "Names": [f"/{name}", "/other/link"],
        "State": state,
        "Image": "busybox",
        "Status": f"{state}, since",
        "HostConfig": {"NetworkMode": network},
    }


_DOCKER = {
    "GET /v1.44/containers/json?all=1": (
        200,
        json.dumps(
            [
                _container("web-1", "running"),
                _container("wiki", "exited"),
                _container("db", "running"),
                _container("weave", "running", "host"),
            ]
        ),
    ),
    "GET /v1.44/networks": (
        200,
        json.dumps([{"Name": "weave", "Driver": "weavemesh"}, {"Name": "bridge", "Driver": "bridge"}]),
    ),
}


def _dns_entry(hostname: str, tombstone: int = 0) -> DnsEntry:
    return {
        "Hostname": hostname,
        "Origin": "7a:42:00:00:00:01",
        "ContainerID": "c",
        "Address": "10.32.0.1",
        "Version": 1,
        "Tombstone": tombstone,
    }


def _report() -> Report:
    report = mesh_report(3, gone=["host9"])
    report["Router"]["Targets"] = ["10.0.0.2", "gateway:7000"]
    report["DNS"] = {
        "Domain": "weave.local.",
        "Upstream": [],
        "Address": "",
        "TTL": 1,
        "Entries": [
            _dns_entry("db.weave.local."),
            _dns_entry("a.b.weave.local."),
            _dns_entry("old.weave.local.", 1),
        ],
    }
    return report


@pytest.fixture(autouse=True)
def weave_without_timeout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Provide the `weave` that shells call."""
    program = tmp_path / "weave"
    program.write_text(f'#!/bin/sh\nexec {shlex.join((sys.executable, *_WITHOUT_TIMEOUT))} "$@"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)


@pytest.fixture
def environment() -> Iterator[dict[str, str]]:
    """An environment with a fake Docker engine and a fake router."""
    with serving(_DOCKER) as docker, serving({"GET /report": (200, json.dumps(_report()))}) as router:
        yield _environment(docker.address, router.address)


def _environment(docker: str, router: str) -> dict[str, str]:
    kept = {
        key: value for key, value in os.environ.items() if not key.startswith(("WEAVE_", "DOCKER_", "COMP_"))
    }
    return {
        **kept,
        "DOCKER_HOST": f"tcp://{docker}",
        "WEAVE_HTTP_ADDR": router,
        "TERM": "xterm",
    }


def _complete(
    line: str, environment: dict[str, str], *, program: tuple[str, str] = _WITHOUT_TIMEOUT
) -> list[str]:
    """Return the completions for bash; fails on any output on stderr."""
    request = {"COMP_LINE": line, "COMP_POINT": str(len(line)), "COMP_WORDBREAKS": _BREAKS}
    process = subprocess.run(
        [sys.executable, *program],
        env={**environment, **request, "_WEAVE_COMPLETE": "bash_complete"},
        capture_output=True,
        text=True,
        timeout=30,
        check=True,
    )
    assert process.stderr == ""
    return [
        value
        for kind, _, value in (row.partition(",") for row in process.stdout.splitlines())
        if kind == "plain"
    ]


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("weave exp", ["expose"]),
        ("weave attach ", ["web-1", "db"]),
        ("weave attach 10.2.1.1/24 w", ["web-1"]),
        ("weave attach net:def", ["default"]),
        ("weave attach web-1 ", []),
        ("weave detach d", ["db"]),
        ("weave start ", ["wiki"]),
        ("weave start net:default w", ["wiki"]),
        ("weave restart w", ["web-1"]),
        ("weave ps ", ["weave:expose", "web-1", "db"]),
        ("weave ps db ", ["weave:expose", "web-1"]),
        ("weave ps weave:e", ["expose"]),
        ("weave run -d --net ", ["weave"]),
        ("weave run -d --name ", []),
        ("weave launch --mesh-network-name=", ["weave"]),
        ("weave launch --log-level=w", ["warning"]),
        ("weave launch --log-level i", ["info"]),
        ("weave forget ", ["10.0.0.2", "gateway:7000"]),
        ("weave forget gateway:", ["7000"]),
        ("weave forget 10.0.0.2 ", ["gateway:7000"]),
        ("weave connect ", ["10.0.0.3"]),
        ("weave rmpeer ", ["host9"]),
        ("weave dns-lookup d", ["db.weave.local", "db"]),
        ("weave dns-remove -h ", ["db.weave.local", "a.b.weave.local"]),
        ("weave dns-add 10.9.9.9 d", ["db"]),
        ("weave dns-add db ", []),
        (
            "weave status ",
            ["services", "targets", "connections", "peers", "members", "dns", "ipam", "topology", "config"],
        ),
        ("weave status --watch top", ["topology"]),
        ("weave status peers ", []),
        ("weave help dns-l", ["dns-lookup"]),
        ("weave --lo", []),
        ("weave launch -iprange 10.2.0.0/16 --no-di", ["--no-discovery"]),
    ],
)
def test_completions(line: str, offered: list[str], environment: dict[str, str]) -> None:
    assert _complete(line, environment) == offered


def test_every_command_can_be_completed(environment: dict[str, str]) -> None:
    for name in COMMANDS:
        assert "--help" in _complete(f"weave {name} --he", environment)


@pytest.mark.parametrize("line", ["weave attach ", "weave forget ", "weave dns-lookup ", "weave run --net "])
def test_completion_is_empty_without_docker_and_router(line: str) -> None:
    assert _complete(line, _environment("127.0.0.1:9", "127.0.0.1:9")) == []


@pytest.mark.parametrize(
    ("variable", "value"), [("WEAVE_PORT", "x"), ("WEAVE_HTTP_ADDR", "x"), ("DOCKER_HOST", "npipe://x")]
)
def test_completion_ignores_invalid_variables(variable: str, value: str, environment: dict[str, str]) -> None:
    assert _complete("weave attach ", {**environment, variable: value}) in ([], ["web-1", "db"])


@pytest.mark.parametrize("line", ["weave attach ", "weave forget "])
def test_completion_does_not_wait_for_silent_servers(line: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        address = f"127.0.0.1:{silent.getsockname()[1]}"
        # The Docker client would wait a minute, but the subprocess is killed after 30 s.
        assert _complete(line, _environment(address, address), program=("-m", "weave_cli")) == []


def test_option_is_included_for_zsh_and_fish(environment: dict[str, str]) -> None:
    request = {
        "COMP_WORDS": "weave launch --log-level=w",
        "COMP_CWORD": "2",
        "_WEAVE_COMPLETE": "zsh_complete",
    }
    process = subprocess.run(
        [sys.executable, *_WITHOUT_TIMEOUT],
        env={**environment, **request},
        capture_output=True,
        text=True,
        check=True,
    )
    assert process.stdout.splitlines() == ["plain", "--log-level=warning", "_"]


@contextmanager
def _bash(environment: dict[str, str]) -> Iterator[Terminal]:
    with Terminal(["bash", "--norc", "--noprofile", "-i"], environment) as bash:
        bash.type("PS1='ready> '")
        bash.type(
            f"bind 'set show-all-if-ambiguous on'; source {_ROOT}/completions/weave.bash; echo sour''ced"
        )
        bash.wait_for("sourced\n.*ready> ")
        yield bash


def test_bash_completes_on_tab(environment: dict[str, str]) -> None:
    with _bash(environment) as bash:
        for typed, expected in [
            ("weave att\t", "weave attach "),
            ("we\t", "web-1 "),
            ("\x15weave forget gate\t", "gateway:7000 "),
            ("\x15weave launch --log-level=w\t", "--log-level=warning "),
            ("\x15weave start \t", "wiki "),
        ]:
            bash.press(typed)
            bash.wait_for(expected)
        bash.press("\x15weave ps \t")
        bash.wait_for("db +web-1 +weave:expose|weave:expose +web-1 +db")


def test_bash_completion_is_silent_without_docker() -> None:
    with _bash(_environment("127.0.0.1:9", "127.0.0.1:9")) as bash:
        bash.press("weave attach \t")
        bash.press("\x15echo qui''et\n")
        shown = bash.wait_for("quiet\n")
    assert "cannot" not in shown and "Traceback" not in shown and "Alarm" not in shown
