from __future__ import annotations

import json
import os
import pty
import re
import select
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.fixes import allow_traffic
from weave_cli.cli import root
from weave_cli.cli.doctor import firewall_facts
from weave_cli.cli.status import pages
from weave_cli.diagnosis.findings import warning

Output = pytest.CaptureFixture[str]


@pytest.fixture
def api(api: CannedRouterApi) -> CannedRouterApi:
    api.answers = {
        "GET /report": (200, json.dumps(mesh_report(3, by_sleeve={3}))),
        "GET /status/connections": (200, "-> 10.0.0.2:6783 established\n"),
        "GET /status": (200, "        Version: 0.1.0\n"),
    }
    return api


def test_topology_is_drawn(api: CannedRouterApi, capsys: Output, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "70")
    assert root.run(["status", "topology"]) == 0
    output = capsys.readouterr()
    assert output.err == ""
    assert output.out.startswith("3 hosts as seen from host1: 3 of 3 links established.\n\nhost1 (")
    assert "host3  sleeve   0.30 ms  10.0.0.3:6783" in output.out
    assert "\x1b" not in output.out


def test_topology_as_json(api: CannedRouterApi, capsys: Output) -> None:
    assert root.run(["status", "topology", "-o", "json"]) == 0
    document = json.loads(capsys.readouterr().out)
    assert (document["kind"], len(document["data"]["links"])) == ("Topology", 3)


@pytest.mark.parametrize(("dead_targets", "is_warned"), [(["10.0.0.9:6783"], True), ([], False)])
def test_connections_warn_about_a_blocking_firewall(
    api: CannedRouterApi,
    capsys: Output,
    monkeypatch: pytest.MonkeyPatch,
    dead_targets: list[str],
    is_warned: bool,
) -> None:
    finding = warning(
        "firewall.policy", "ufw blocks 6784/udp from other hosts", why="-", fix="ufw allow 6784/udp"
    )
    monkeypatch.setattr(firewall_facts, "find_firewall_problems", lambda *_: (finding,))
    api.answers["GET /report"] = (200, json.dumps(mesh_report(3, dead_targets=dead_targets)))
    assert root.run(["status", "connections"]) == 0
    output = capsys.readouterr()
    assert output.out == "-> 10.0.0.2:6783 established\n"
    assert ("ufw allow 6784/udp" in output.err) == is_warned
    assert root.run(["status", "connections", "-o", "json"]) == 0
    assert json.loads(capsys.readouterr().out)["noticeCodes"] == ["firewall"] * is_warned


def test_svg_and_dot_are_written_to_file_or_stdout(
    api: CannedRouterApi, capsys: Output, tmp_path: Path
) -> None:
    path = tmp_path / "mesh.svg"
    assert root.run(["status", "topology", "--svg", str(path)]) == 0
    assert capsys.readouterr() == ("", "")
    assert path.read_text().startswith("<svg ")
    assert root.run(["status", "topology", "--svg=-"]) == 0
    assert capsys.readouterr().out == path.read_text()
    assert root.run(["status", "topology", "--dot"]) == 0
    assert capsys.readouterr().out.startswith("graph weave {\n")


def test_unwritable_file_is_reported(api: CannedRouterApi, capsys: Output, tmp_path: Path) -> None:
    path = tmp_path / "none" / "mesh.svg"
    assert root.run(["status", "topology", "--svg", str(path)]) == 1
    assert f"cannot write {path}: No such file or directory" in capsys.readouterr().err


def test_watch_restores_signal_handlers(api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch) -> None:
    before = [signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGHUP)]
    monkeypatch.setattr(time, "sleep", lambda _: signal.raise_signal(signal.SIGTERM))
    with pytest.raises(SystemExit, match="143"):
        root.run(["status", "connections", "--watch"])
    assert [signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGHUP)] == before


def test_watch_repeats_until_interrupted(api: CannedRouterApi) -> None:
    with subprocess.Popen(
        [sys.executable, "-m", "weave_cli", "status", "--watch", "100ms", "connections"],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler),
    ) as process:
        assert process.stdout is not None and process.stderr is not None
        lines = [process.stdout.readline() for _ in range(6)]
        api.answers["GET /status/connections"] = (500, "out of order")
        while "out of order" not in (line := process.stdout.readline()):
            assert line, process.stderr.read()
        process.send_signal(signal.SIGINT)
        process.stdout.read()
        assert (process.stderr.read(), process.wait(timeout=20)) == ("", 0)
    assert [line.startswith("# 2") for line in lines] == [True, False] * 3
    assert lines[1] == "-> 10.0.0.2:6783 established\n"


def test_watch_on_a_terminal_keeps_the_last_page(api: CannedRouterApi) -> None:
    ours, theirs = pty.openpty()
    environment = {**os.environ, "TERM": "xterm-256color", "COLUMNS": "80", "LINES": "24"}
    with subprocess.Popen(
        [sys.executable, "-m", "weave_cli", "status", "topology", "--watch=100ms"],
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
        env=environment,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.default_int_handler),
    ) as process:
        os.close(theirs)
        output = _read_until(ours, r"Ctrl-C quits(.|\n)*Ctrl-C quits")
        process.send_signal(signal.SIGINT)
        output += _read_until(ours, None)
        assert process.wait(timeout=20) == 0
    os.close(ours)
    alternate, _, last = output.partition("\x1b[?1049l")
    assert alternate.startswith("\x1b[?1049h")
    assert "weave status topology, every 0.1s" in alternate
    assert "3 of 3 links established" in last
    assert "interrupted" not in last and "Traceback" not in last


def _read_until(terminal: int, pattern: str | None) -> str:
    """Read until the pattern appears or, without a pattern, until the other end is closed."""
    output = ""
    deadline = time.monotonic() + 30
    while time.monotonic() < deadline:
        if pattern is not None and re.search(pattern, output):
            return output
        if select.select([terminal], [], [], 0.5)[0]:
            try:
                data = os.read(terminal, 65536)
            except OSError:  # Linux reports a closed other end as an error
                return output
            output += data.decode()
    raise AssertionError(f"{pattern!r} was not seen in {output!r}")


@pytest.mark.parametrize("host", [None, "NAS"])
@pytest.mark.parametrize("program", ["iptables-nft", "ip6tables-nft"])
def test_a_terminal_gets_the_firewall_fix_on_one_line(
    api: CannedRouterApi, capsys: Output, monkeypatch: pytest.MonkeyPatch, host: str | None, program: str
) -> None:
    fix = "; ".join(f"{program} -I INPUT -s peer -p {name} --dport 6783 -j ACCEPT" for name in ("tcp", "udp"))
    finding = warning(
        "firewall.policy", "the ports are blocked", why="-", fix=allow_traffic(*fix.split("; "))
    )
    monkeypatch.setattr(firewall_facts, "find_firewall_problems", lambda *_: (finding,))
    monkeypatch.setattr(pages, "find_remote_host", lambda _: host)
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    api.answers["GET /report"] = (200, json.dumps(mesh_report(3, dead_targets=["10.0.0.9:6783"])))
    assert root.run(["status", "connections"]) == 0
    warned = capsys.readouterr().err
    assert fix in warned
    assert ("on NAS" in warned) == bool(host)
