from __future__ import annotations

import json
import subprocess
import sys

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.cli.output.console import format_list
from weave_cli.cli.output.rendering import make_long_table, make_table, render, styled
from weave_cli.cli.status.host_table import draw_hosts

_PEERS = """\
7a:00:00:00:00:01(host1)
   -> 10.0.0.2:6783         7a:00:00:00:00:02(host2)              established
"""


@pytest.fixture
def api(api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch) -> CannedRouterApi:
    api.answers["GET /status/peers"] = (200, _PEERS)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    return api


@pytest.mark.usefixtures("api")
@pytest.mark.parametrize(
    ("is_terminal", "variables", "is_colored"),
    [
        (True, {}, True),
        (False, {}, False),
        (True, {"NO_COLOR": "1"}, False),
        (True, {"TERM": "dumb"}, False),
    ],
)
def test_color_is_used_only_on_terminals_that_allow_it(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    is_terminal: bool,
    variables: dict[str, str],
    is_colored: bool,
) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    assert root.run(["status", "peers"]) == 0
    output = capsys.readouterr()
    assert ("\x1b[32mestablished\x1b[0m" in output.out) == is_colored
    assert is_colored or output.out == _PEERS


def test_cells_are_literal_and_never_cropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setenv("TERM", "dumb")
    monkeypatch.setenv("FORCE_COLOR", "1")
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert format_list(("HOST", "KEY"), [("[/b]:cat:", "k" * 200), ("主机", ""), ("\x1b[8m", "\n")]) == (
        f"HOST        KEY\n[/b]:cat:   {'k' * 200}\n主机        -\n\\x1b[8m     \\n\n"
    )


@pytest.mark.parametrize("page", [[], ["connections"], ["topology"]])
def test_nicknames_stay_literal_in_a_narrow_ascii_window(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], page: list[str]
) -> None:
    report = mesh_report(3, nicknames={1: "[/i]", 2: "[/b]:cat:"})
    api.answers |= {"GET /report": (200, json.dumps(report)), "GET /status": (200, "")}
    api.answers["GET /network"] = (200, "[]")
    monkeypatch.setenv("COLUMNS", "20")
    monkeypatch.setenv("LC_ALL", "C")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    assert root.run(["status", *page]) == 0
    shown = capsys.readouterr().out
    assert "[/b]:cat:" in shown and shown.isascii()


def test_command_in_a_problem_stays_on_one_line() -> None:
    report = mesh_report(2)
    report["IPAM"]["Refusal"] = "run 'weave reset --keep-config'"
    assert "'weave reset --keep-config'." in draw_hosts(report, width=20)


@pytest.mark.usefixtures("api")
def test_piped_page_does_not_import_rich() -> None:
    code = "import sys, weave_cli.cli.root as r; r.run(['status', 'peers']); print('rich' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == f"{_PEERS}False\n"


def test_long_tables_look_like_short_ones():
    rows = [("名前", styled("[red]up", "good"), "x"), ("a\x1b", "")]
    assert render(make_long_table(rows), colour=True) == render(make_table(rows), colour=True)
