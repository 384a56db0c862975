from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.fakes.router_http import CannedRouterApi
from weave_cli import __version__
from weave_cli.base.settings import read_settings, wants_ascii
from weave_cli.cli import root, versions
from weave_cli.cli.registry import ALIASES, COMMANDS, suggest_command
from weave_cli.engine import lookup
from weave_cli.net.addresses import parse_cidr

Output = pytest.CaptureFixture[str]


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("stauts", "weave status"),
        ("staus", "weave status"),
        ("lunch", "weave launch"),
        ("conect", "weave connect"),
        ("dns-lokup", "weave dns-lookup"),
        ("STAUTS", "weave status"),
        ("Up", "weave launch"),
        ("up", "weave launch"),
        ("down", "weave stop"),
        ("peers", "weave status peers"),
        ("hosts", "weave status"),
        ("services", "weave status services"),
        ("ping", "weave connectivity test"),
        ("logs", "docker logs weave"),
        ("frobnicate", None),
    ],
)
def test_typos_and_foreign_commands_get_a_suggestion(typed: str, expected: str | None) -> None:
    assert suggest_command(typed) == expected


@pytest.mark.parametrize(
    "line", ["STATUS", "Status PEERS", "NETWORK LS", "-o JSON Prime", "completion BASH", "PS -h", "STOP-DNS"]
)
def test_letter_case_of_commands_does_not_matter(api: CannedRouterApi, line: str, capsys: Output) -> None:
    api.answers |= {f"GET /{path}": (200, "[]") for path in ("status", "status/peers", "network", "ring")}
    assert root.run(line.lower().split()) == 0
    clean = capsys.readouterr()
    assert (root.run(line.split()), capsys.readouterr()) == (0, clean)


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("rm host2", ("weave reset", "weave revoke --dry-run HOST", "weave rmpeer --dry-run HOST")),
        ("Remove host2", ("weave revoke --dry-run HOST",)),
        ("backup", ("/var/lib/weave-config", "docs/guides/backup.md")),
    ],
)
def test_a_task_without_a_command_is_explained(line: str, advice: tuple[str, ...], capsys: Output) -> None:
    assert root.run(line.split()) == 1
    error = capsys.readouterr().err
    assert all(text in error for text in advice) and "Did you mean" not in error


def test_suggested_commands_exist() -> None:
    assert {line.split()[0] for line in ALIASES.values()} <= COMMANDS.keys()
    assert not ALIASES.keys() & COMMANDS.keys()


@pytest.mark.parametrize(
    "line",
    [
        "help",
        "help ps",
        "help -h",
        "-h",
        "--help",
        "attach -h",
        "launch-proxy -h",
        "launch --help",
        "dns-args --help",
    ],
)
def test_help_goes_to_stdout_with_status_0(line: str, capsys: Output) -> None:
    assert root.run(line.split()) == 0
    shown, errors = capsys.readouterr()
    assert shown.startswith("Usage: weave") and errors == ""
    assert "  -h, --help " in shown or line.startswith("dns-args"), "there, -h is Docker's option"


def test_version_option_shows_versions(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setattr(
        versions,
        "list_versions",
        lambda *_: iter([("router", "1.2"), ("plugin", "1.2"), ("proxy", "1.1")]),
    )
    assert root.run(["--version"]) == 0
    assert capsys.readouterr().out == f"weave script {__version__}\nweave 1.2\nweave proxy 1.1\n"
    assert root.run(["-o", "json", "--version"]) == 0
    assert json.loads(capsys.readouterr().out)["data"]["router"] == "1.2"


def test_version_option_works_without_docker(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, tmp_path: Path
) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/nobody.sock")
    assert root.run(["--version"]) == 0
    assert capsys.readouterr() == (f"weave script {__version__}\n", "")
    assert root.run(["-o", "json", "--version"]) == 0
    assert json.loads(capsys.readouterr().out)["data"]["script"] == __version__
    assert root.run(["version"]) == 1


def test_commands_without_effect_print_a_notice(api: CannedRouterApi, capsys: Output) -> None:
    api.answers |= {
        "POST /forget": (200, ""),
        "GET /report": (200, '{"Router": {"Port": 6783, "Targets": ["host2"]}}'),
        "GET /domain": (200, "weave.local."),
        "PUT /name/weave:extern/10.2.1.1": (204, ""),
        "GET /network": (200, "[]"),
    }
    assert root.run(["forget", "host2", "host9"]) == 0
    assert capsys.readouterr() == ("", "host9 is not a target; 'weave status targets' lists them.\n")
    assert ("POST /forget", "peer=host2&peer=host9") in api.asked

    assert root.run(["dns-add", "10.2.1.1", "-h", "box.example.com"]) == 0
    notice = (
        "box.example.com is not in the domain weave.local, so it was not added.\nUse -h box.weave.local.\n"
    )
    assert capsys.readouterr() == ("", notice)
    assert root.run(["dns-add", "10.2.1.1", "-h", "Box.WEAVE.local"]) == 0
    assert capsys.readouterr() == ("", "")
    assert root.run(["dns-add", "10.2.1.1", "-h", "drücker.weave.local"]) == 0
    notice = "WARNING: most programs cannot look up drücker.weave.local: it contains non-ASCII characters.\n"
    assert capsys.readouterr() == ("", notice)


def test_expose_warns_of_a_name_outside_the_domain(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.setattr("weave_cli.cli.framework.session.check_machine", lambda _: None)
    monkeypatch.setattr(
        "weave_cli.cli.commands.expose_actions.add_addresses", lambda *_, **__: (parse_cidr("10.2.1.1/24"),)
    )
    monkeypatch.setattr("weave_cli.cli.commands.expose_actions._update_boot_guard", lambda *_: None)
    api.answers["GET /domain"] = (200, "weave.local.")
    assert root.run(["expose", "10.2.1.1/24", "-h", "gate"]) == 0
    notice = "gate is not in the domain weave.local., so weaveDNS ignores it.\n"
    assert capsys.readouterr() == ("10.2.1.1\n", notice)
    assert root.run(["expose", "10.2.1.1/24", "-h", "gate.weave.local"]) == 0
    assert capsys.readouterr() == ("10.2.1.1\n", "")


def test_empty_name_matches_no_container() -> None:
    assert lookup.find_running(read_settings({}), "") is None, "Docker would list all containers"


def test_invalid_utf8_is_refused(capsys: Output) -> None:
    assert root.run(["ps", "box\udcff"]) == 1
    assert capsys.readouterr().err == "argument is not valid UTF-8: '\\udcff'\n"


@pytest.mark.parametrize("line", ["version >&-", "version 2>&-", "-o json status >&- 2>&-", "help 2>&-"])
def test_closed_stdout_and_stderr_are_ignored(line: str) -> None:
    process = subprocess.run(
        ["sh", "-c", f"{sys.executable} -m weave_cli {line}"], capture_output=True, text=True, check=False
    )
    assert process.returncode in (0, 1) and "Traceback" not in process.stderr, process.stderr


def test_full_disk_is_reported() -> None:
    process = subprocess.run(
        ["sh", "-c", f"{sys.executable} -m weave_cli -o json help >/dev/full"],
        capture_output=True,
        text=True,
        check=False,
    )
    assert (process.returncode, process.stderr) == (1, "cannot write output: No space left on device\n")


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"LANG": "C.UTF-8"}, False),
        ({"LANG": "de_DE.utf8"}, False),
        ({"LANG": "C.UTF-8", "LC_ALL": "C"}, True),
        ({"LANG": "de_DE.ISO-8859-1"}, True),
        ({}, True),
    ],
)
def test_ascii_depends_on_the_locale(
    variables: dict[str, str], expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("LC_ALL", "LC_CTYPE", "LANG"):
        monkeypatch.delenv(name, raising=False)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert wants_ascii() is expected


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("rmpeer nosuch", "no other host named nosuch owns addresses"),
        ("ps nosuch", "nosuch is not a running container"),
        ("dns-add db", "Use -h NAME.weave.local"),
        ("dns-add db -h db.weave.local", "db has no weave address"),
        ("dns-add 1.2.3.4 -h printer", "Use -h printer.weave.local"),
        ("dns-add 1.2.3.4 -h a.weave.local", "cannot add a.weave.local for 1.2.3.4: refused"),
    ],
)
def test_no_effect_fails_on_a_terminal_and_warns_scripts(
    api: CannedRouterApi,
    monkeypatch: pytest.MonkeyPatch,
    capsys: Output,
    line: str,
    message: str,
    is_terminal: bool,
) -> None:
    api.answers |= {
        "GET /domain": (200, "weave.local."),
        "DELETE /peer/nosuch": (200, "0 IPs taken over from nosuch\n"),
        "PUT /name/weave:extern/1.2.3.4": (400, "refused"),
    }
    monkeypatch.setattr(lookup, "find_running", lambda *_: None)
    db = SimpleNamespace(id="1", fqdn=None, is_on_host=True)
    monkeypatch.setattr(lookup, "get_running", lambda *_: db)
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    assert root.run(line.split()) == (1 if is_terminal else 0)
    assert message in capsys.readouterr().err
