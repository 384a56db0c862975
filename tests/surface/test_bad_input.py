"""Bad input: the first line of the error, its stream, the exit status and the JSON error code.

Cases that need containers or a kernel are in tests/lab/cli/test_bad_input.py.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import click
import pytest

from tests.documents import read_document
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.cli.registry import COMMANDS, HIDDEN
from weave_cli.cli.root import weave

Captured = pytest.CaptureFixture[str]

_ABSENT = "weave container is not present. Have you launched it?"
_STOPPED = "weave container is not running."
_RESTARTING = "weave container is restarting."

#: Command lines that need the router -> the exit status while its container is stopped.
_ROUTER_COMMANDS = {
    "status": 1,
    "status peers": 1,
    "report": 1,
    "report -f {{.Version}}": 1,
    "connect host2": 1,
    "connect --replace": 1,
    "forget host2": 1,
    "rmpeer host2": 1,
    "prime": 1,
    "dns-lookup web": 1,
    "dns-add 10.2.1.1 -h web.weave.local": 2,
    "dns-remove 10.2.1.1 -h web.weave.local": 2,
    "dns-add box": 2,
}

#: Invalid command lines -> the start of stderr (`…` matches any text), and the error code.
_INVALID = {
    "network create --opt works.weave.multicast=maybe shop": ("invalid value of option…", "usage"),
    # wrong number of arguments
    "connect": ("connect needs at least one peer", "usage"),
    "forget": ("Missing argument 'PEER...'", "usage"),
    "rmpeer": ("Missing argument 'PEER...'", "usage"),
    "dns-lookup": ("Missing argument 'NAME'", "usage"),
    "attach": ("missing container", "usage"),
    "attach net:default": ("missing container", "usage"),
    "attach 10.2.1.1/24 box other": ("more than one container: box other", "usage"),
    "attach 10.2.1.1 box": ("invalid address: 10.2.1.1\nAdd a prefix length…10.2.1.1/24", "usage"),
    "detach": ("missing container", "usage"),
    "start": ("missing container", "usage"),
    "start one two": ("more than one container: one two", "usage"),
    "restart": ("Missing argument 'CONTAINER'", "usage"),
    "restart one two": ("Got unexpected extra argument (two)", "usage"),
    "run": ("missing image", "usage"),
    "run 10.2.1.1/24": ("missing image", "usage"),
    "expose box": ("invalid address: box", "usage"),
    "hide 10.2.1.1": ("invalid address: 10.2.1.1", "usage"),
    "dns-add": ("missing container, or addresses and -h FQDN", "usage"),
    "dns-add 10.2.1.1": ("missing container, or addresses and -h FQDN", "usage"),
    "dns-add one two": ("more than one container: one two", "usage"),
    "dns-remove -h web.weave.local": ("missing container, or addresses and -h FQDN", "usage"),
    "version x": ("Got unexpected extra argument (x)", "usage"),
    "setup x": ("Got unexpected extra argument (x)", "usage"),
    "stop now": ("Got unexpected extra argument (now)", "usage"),
    "stop-router x": ("Got unexpected extra argument (x)", "usage"),
    "stop-plugin x": ("Got unexpected extra argument (x)", "usage"),
    "reset x": ("Got unexpected extra argument (x)", "usage"),
    "prime x": ("Got unexpected extra argument (x)", "usage"),
    "launch-plugin x": ("Got unexpected extra argument (x)", "usage"),
    "bridge-type x": ("Got unexpected extra argument (x)", "usage"),
    "network inspect": ("Missing argument 'NAME...'", "usage"),
    "network rm a b": ("Got unexpected extra argument (b)", "usage"),
    # options without their value, and values that do not parse
    "expose -h": ("Option '-h' requires an argument.\nUsage: weave expose [OPTIONS] [ADDRESS]...", "usage"),
    "status --watch=soon": ("\u2026invalid duration 'soon'", "usage"),
    "launch --password": ("Option '--password' requires an argument.", "usage"),
    "launch -password": ("WARNING: -password is deprecated; use --password instead.", "usage"),
    "launch --ipalloc-range": ("Option '--ipalloc-range' requires an argument.", "usage"),
    "launch --port": ("Option '--port' requires an argument.", "usage"),
    "launch --port 0": ("Invalid value for '--port'", "usage"),
    "launch --port 65535": ("Invalid value for '--port'", "usage"),
    "launch --bogus": ("No such option", "usage"),
    "launch --min-protocol-version=3": ("Invalid value for '--min-protocol-version'", "usage"),
    "launch-router --no-multicast-route": ("No such option…--no-multicast-route", "usage"),
    "launch-plugin --nickname=x": ("No such option", "usage"),
    "launch --conn-limit=-1": ("Invalid value for '--conn-limit'", "usage"),
    "launch --log-level=loud": ("Invalid value for '--log-level': 'loud' is not one of", "usage"),
    "launch --ipalloc-range=10.3.4.5/8": ("--ipalloc-range: invalid subnet - bits after", "bad-address"),
    "launch --ipalloc-range=10.2.0.0/31": ("--ipalloc-range: invalid subnet - smaller", "bad-address"),
    "launch --ipalloc-range=10.2.0.0": ("--ipalloc-range: invalid CIDR address: 10.2.0.0", "bad-address"),
    "launch --ipalloc-range=999.0.0.0/8": (
        "--ipalloc-range: invalid CIDR address: 999.0.0.0/8",
        "bad-address",
    ),
    "launch --ipalloc-range=fd00::/64": ("--ipalloc-range: …fd00::/64", "bad-address"),
    "launch-router --ipalloc-default-subnet=10.32.0.1/24": ("--ipalloc-default-subnet: ", "bad-address"),
    "launch --init-peer-count=-1": ("Invalid value for '--init-peer-count'", "usage"),
    "launch --name=7a:42:00:00:00:01:02": ("--name: invalid peer name: '7a:42:", "bad-peer-name"),
    "launch --trusted-subnets=10.0.0.0": ("--trusted-subnets: invalid CIDR address: 10.0.0.0", "bad-address"),
    "launch --name=host1": ("--name: invalid peer name: 'host1'", "bad-peer-name"),
    "launch --dns-domain=": ("--dns-domain: invalid domain: ''\n", "usage"),
    "launch --dns-domain=weave,local": ("--dns-domain: invalid domain: 'weave,local'\n", "usage"),
    "launch host2,host3": ('invalid peer name "host2,host3", should be host[:port]\n', "usage"),
    "launch-router http://host2": ('invalid peer name "http://host2", should be host[:port]\n', "usage"),
    "launch --resume host2": ("--resume cannot be used with peers: host2", "usage"),
    "launch --ipalloc-init=seed": ("Unable to parse --ipalloc-init: seed mode requires", "usage"),
    "launch --ipalloc-init=consensus=x": ("Unable to parse --ipalloc-init: bad consensus", "usage"),
    "launch --ipalloc-init=bogus": ("Unable to parse --ipalloc-init: unknown mode: bogus", "usage"),
    "launch --ipalloc-init=observer --init-peer-count=3": ("--ipalloc-init and --init-peer-count", "usage"),
    # malformed addresses
    "attach 999.0.0.1/24 box": ("invalid CIDR address: 999.0.0.1/24", "bad-address"),
    "attach 10.2.1.1/99 box": ("invalid CIDR address: 10.2.1.1/99", "bad-address"),
    "attach net:10.2.1.5/24 box": ("invalid subnet - bits after", "bad-address"),
    "attach net:10.2.1.0/31 box": ("invalid subnet - smaller", "bad-address"),
    "expose net:10.2.1.5/24": ("invalid subnet - bits after", "bad-address"),
    "hide 10.2.1.1/33": ("invalid CIDR address: 10.2.1.1/33", "bad-address"),
    "run net:10.2.1.5/24 image": ("invalid subnet - bits after", "bad-address"),
    "attach box 10.2.1.1/24": (
        "address after the container: 10.2.1.1/24\n\u2026attach 10.2.1.1/24 box",
        "usage",
    ),
    "detach box net:default": (
        "address after the container: net:default\n\u2026detach net:default box",
        "usage",
    ),
    "attach ip:10.2.1.1 box": ("invalid address: ip:10.2.1.1\n\u2026ip:10.2.1.1/24", "usage"),
    "start net:defualt box": ("invalid address: net:defualt\n\u2026net:default", "usage"),
    "expose 10.2.1.1": ("invalid address: 10.2.1.1\n\u202610.2.1.1/24", "usage"),
    "hide net:": ("invalid address: net:\n\u2026net:default", "usage"),
    "attach NET:10.2.1.0/24 box": ("invalid address: NET:10.2.1.0/24\n\u2026net:10.2.1.0/24", "usage"),
    "attach 10.2.1.1/255.255.255.0 box": (
        "invalid address: 10.2.1.1/255.255.255.0\n\u202610.2.1.1/24",
        "usage",
    ),
    "attach fd00::1/64 box": ("invalid address: fd00::1/64\n\u202610.2.1.1/24", "usage"),
    "expose 10.2.1.1/24,10.2.1.2/24": (
        "invalid address: 10.2.1.1/24,10.2.1.2/24\n\u202610.2.1.1/24",
        "usage",
    ),
    # conflicting options
    "network create --subnet 10.48.1.0/24 --subnet 10.48.2.0/24 shop": ("--subnet is repeated", "usage"),
    "status --dot": ("--svg and --dot are for 'weave status topology'", "usage"),
    "status peers --svg x": ("--svg and --dot are for 'weave status topology'", "usage"),
    "status topology --watch --dot": ("--watch shows text only", "usage"),
    "status peers --web": ("--web takes no page", "usage"),
    "network ls --internal": ("No such option", "usage"),
    # commands
    "status weather": ("unknown status page: weather", "unknown-page"),
    "lunch": (
        "unknown command: lunch\nDid you mean 'weave launch'?\nRun 'weave help --all'",
        "unknown-command",
    ),
    "help lunch": ("unknown command: lunch", "unknown-command"),
    "setup-cni": ("This version of weave has no CNI plugin.", "retired"),
    "": ("Usage: weave", "usage"),
}

_VARIABLES = [
    ("WEAVE_PORT", "none"),
    ("WEAVE_PORT", "65535"),
    ("WEAVE_MTU", "3"),
    ("WEAVE_HTTP_ADDR", "localhost"),
]


@pytest.fixture
def as_root(monkeypatch: pytest.MonkeyPatch) -> None:
    """For other users who can reach Docker, commands run in a helper container."""
    monkeypatch.setattr("os.geteuid", lambda: 0)


@pytest.fixture(autouse=True)
def no_servers(no_docker_of_the_user: None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """No router, no Docker, and none of the developer's settings.

    It must run after `no_docker_of_the_user`, which unsets DOCKER_HOST.
    """
    for name in ("ORIG_DOCKER_HOST", "WEAVE_DEBUG"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:9")
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")


@pytest.mark.parametrize("line", _INVALID)
def test_invalid_arguments_are_refused(line: str, capsys: Captured) -> None:
    prefix, code = _INVALID[line]
    assert root.run(line.split()) == 1
    output = capsys.readouterr()
    assert output.out == ""
    assert re.match(".*".join(map(re.escape, prefix.split("…"))), output.err)
    assert len(output.err.splitlines()) > 1 or code == "bad-address", "there is a hint"
    assert code != "unknown-command" or "Usage" not in output.err
    assert "bug in weave" not in output.err and "Traceback" not in output.err
    assert root.run(["-o", "json", *line.split()]) == 1
    _assert_code(capsys, code)


@pytest.mark.parametrize(
    ("line", "code"),
    [
        ("lunch -o json", "unknown-command"),
        ("ps --nonsense -o json", "usage"),
        ("-ojson attach", "usage"),
        ("launch --name=x --output=json", "bad-peer-name"),
        ("status --watch -o json", "usage"),
    ],
)
def test_error_is_json_regardless_of_option_position(line: str, code: str, capsys: Captured) -> None:
    assert root.run(line.split()) == 1
    _assert_code(capsys, code)


@pytest.mark.parametrize(
    ("state", "message", "code"),
    [
        (None, _ABSENT, "router-absent"),
        ("exited", _STOPPED, "router-stopped"),
        ("restarting", _RESTARTING, "router-restarting"),
    ],
)
@pytest.mark.parametrize("line", _ROUTER_COMMANDS)
@pytest.mark.usefixtures("as_root")
def test_missing_router_is_reported_like_the_original_script(
    served_engine: FakeEngine, capsys: Captured, line: str, state: str | None, message: str, code: str
) -> None:
    if state is not None:
        served_engine.add_ours("weave", status=state)
    status = _ROUTER_COMMANDS[line] if state == "exited" else 1
    assert root.run(line.split()) == status
    output = capsys.readouterr()
    assert output.out.strip() == ""
    first, hint, *_ = output.err.splitlines()
    assert first == message
    assert hint.startswith(("Start it with", "See 'docker logs") if state else "To start a new mesh")
    assert root.run(["-o", "json", *line.split()]) == status
    _assert_code(capsys, code)


@pytest.mark.parametrize("line", _ROUTER_COMMANDS)
def test_missing_router_is_reported_without_docker(line: str, capsys: Captured) -> None:
    assert root.run(line.split()) == 1
    output = capsys.readouterr()
    assert output.out.strip() == ""
    assert output.err.startswith("cannot connect to the router at 127.0.0.1:9: ")
    assert root.run(["-o", "json", *line.split()]) == 1
    _assert_code(capsys, "router-unreachable")


@pytest.mark.parametrize(("name", "value"), _VARIABLES)
@pytest.mark.parametrize("line", ["status", "ps", "launch", "dns-args", "attach box", "stop", "reset"])
def test_invalid_variables_are_named(
    monkeypatch: pytest.MonkeyPatch, capsys: Captured, line: str, name: str, value: str
) -> None:
    monkeypatch.setenv(name, value)
    assert root.run(line.split()) == 1
    output = capsys.readouterr()
    assert output.out == ""
    first, hint = output.err.splitlines()
    assert first == f"invalid value in {name}: {value!r}" and hint.startswith("Expected ")
    assert root.run(["-o", "json", *line.split()]) == 1
    _assert_code(capsys, "bad-setting")


@pytest.mark.parametrize("line", ["launch", "launch-plugin", "setup", "stop", "reset", "ps"])
@pytest.mark.usefixtures("as_root")
def test_missing_docker_is_reported(
    line: str, capsys: Captured, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("weave_cli.engine.connection.docker_retry._TIMEOUT_S", 0)
    monkeypatch.setattr("weave_cli.base.lock._PATH", str(tmp_path / "lock"))
    assert root.run([line]) == 1
    output = capsys.readouterr()
    assert output.out == ""
    assert output.err.startswith(f"cannot reach Docker at unix://{tmp_path}/none.sock: ")


_ROUTER_ERRORS: Mapping[str, tuple[str, tuple[int, str], str, str]] = {
    "rmpeer host2": (
        "DELETE /peer/host2",
        (400, "host2 is in the mesh"),
        "host2 is in the mesh\n",
        "takeover-refused",
    ),
    "connect no": ("POST /connect", (400, "cannot resolve no"), "cannot resolve no\n", "router"),
    "prime": ("GET /ring", (404, ""), "IP address allocation is disabled", "allocation-off"),
    "dns-lookup web": ("GET /domain", (404, ""), "weaveDNS is disabled", "dns-off"),
    "report -f {{": ("GET /report?format=%7B%7B", (400, "template: x"), "template: x\n", "router"),
}


@pytest.mark.parametrize("line", _ROUTER_ERRORS)
def test_router_errors_go_to_stderr(api: CannedRouterApi, capsys: Captured, line: str) -> None:
    request, response, prefix, code = _ROUTER_ERRORS[line]
    api.answers[request] = response
    assert root.run(line.split()) == 1
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith(prefix)
    assert root.run(["-o", "json", *line.split()]) == 1
    _assert_code(capsys, code)


@pytest.mark.parametrize("name", [*COMMANDS, *HIDDEN])
def test_unknown_options_are_refused(name: str, capsys: Captured) -> None:
    command = weave.get_command(click.Context(weave), name)
    assert command is not None
    if command.context_settings.get("ignore_unknown_options") or command.ignore_unknown_options:
        return  # docker checks its own options, and removed commands accept anything
    assert root.run([name, "--no-such-option"]) == 1
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith("No such option")
    assert f"Try 'weave {name} --help'." in output.err


def _assert_code(capsys: Captured, code: str) -> None:
    output = capsys.readouterr()
    assert output.err == ""
    assert read_document(output.out)["error"]["code"] == code
