"""`weave network`, with the same spellings as `docker network`."""

from __future__ import annotations

import json
import signal
from contextlib import nullcontext

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.constants import SHARED_LABEL
from weave_cli.base.interrupts import FINISHED, NOTHING
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.commands import network_actions
from weave_cli.router_api.shared_networks import NetworkRequest

Output = pytest.CaptureFixture[str]

_SHOP = {"name": "shop", "subnet": "10.48.0.0/24", "options": {}, "internal": False, "hosts": ["a", "b"]}
_ROW = {**_SHOP, "key": "name:shop", "version": 1, "removed": False}
_LISTED = (200, json.dumps([_ROW]))


@pytest.mark.parametrize(
    ("options", "table"),
    [
        ({}, "NAME   SUBNET         USED ON\nshop   10.48.0.0/24   a b\n"),
        (
            {"works.weave.ip-range": "10.48.0.128/25"},
            "NAME   SUBNET         IP RANGE         USED ON\nshop   10.48.0.0/24   10.48.0.128/25   a b\n",
        ),
    ],
)
def test_list_has_a_header_and_ip_ranges_only_on_a_terminal(api, monkeypatch, capsys, options, table):
    api.answers["GET /network"] = (200, json.dumps([{**_ROW, "options": options}]))
    assert root.run(["network", "list"]) == 0
    assert capsys.readouterr().out == "shop 10.48.0.0/24 a b\n"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["network", "ls"]) == 0
    assert capsys.readouterr().out == table


def test_inspect_prints_json_and_fails_for_unknown_names(api: CannedRouterApi, capsys: Output) -> None:
    api.answers["GET /network"] = _LISTED
    assert root.run(["network", "inspect", "shop"]) == 1
    assert "run: weave relaunch" in capsys.readouterr().err, "this router lacks the route for the hosts"
    api.answers["GET /network/shop/hosts"] = (200, "[]")
    assert root.run(["network", "inspect", "nosuch", "shop"]) == 1
    out, err = capsys.readouterr()
    assert json.loads(out) == [{**_SHOP, "ipRanges": [], "hostStates": []}]
    assert err.startswith("no such shared network: nosuch\n")
    assert root.run(["network", "inspect", "shop"]) == 0


@pytest.fixture
def engine(api: CannedRouterApi, heard_signals: None, monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    fake = FakeEngine()
    api.answers = {"GET /network": _LISTED, "PUT /network/shop": (200, ""), "DELETE /network/shop": (200, "")}
    api.answers["GET /network/shop/hosts"] = (200, "[]")
    monkeypatch.setattr(
        network_actions, "docker_session", lambda: nullcontext((fake.client, read_settings(), FakeReporter()))
    )
    monkeypatch.setattr(network_actions, "_POLL_S", 0.001)
    return fake


def _change_at_third_poll(engine: FakeEngine, *, has_shop: bool = False, interrupted_poll: int = 0) -> None:
    """Create or remove the network as the plugin would, and send SIGINT during one of the polls."""

    def set_shop(exists: bool) -> None:
        engine.network_rows.clear()
        if exists:
            engine.add_network_row("shop", "weave", labels={SHARED_LABEL: "shop"})

    def on_read(path: str) -> None:
        if path == "/networks":
            poll = len(engine.queries) + 1
            if poll == interrupted_poll:
                signal.raise_signal(signal.SIGINT)
            set_shop(has_shop if poll < 3 else not has_shop)

    engine.on_read = on_read


@pytest.mark.parametrize(("default_subnet", "is_warned"), [("10.32.0.0/11", True), ("10.32.0.0/12", False)])
def test_create_warns_if_the_subnet_overlaps_with_the_default_network(
    engine: FakeEngine, api: CannedRouterApi, capsys: Output, default_subnet: str, is_warned: bool
) -> None:
    api.answers["GET /ipinfo/defaultsubnet"] = (200, default_subnet)
    _change_at_third_poll(engine)
    assert root.run(["network", "create", "shop"]) == 0
    out, err = capsys.readouterr()
    assert (out, "overlap" in err) == ("10.48.0.0/24\n", is_warned)


@pytest.mark.parametrize(("action", "method"), [("create", "PUT"), ("rm", "DELETE"), ("remove", "DELETE")])
def test_change_is_finished_before_an_interrupt(
    engine: FakeEngine, api: CannedRouterApi, capsys: Output, action: str, method: str
) -> None:
    _change_at_third_poll(engine, has_shop=action != "create", interrupted_poll=2)
    assert root.run(["network", action, "shop"]) == 130
    assert FINISHED in capsys.readouterr().err
    form = "option=works.weave.multicast-fallback%3Dtrue" if action == "create" else ""
    assert (api.asked, len(engine.queries)) == ([(f"{method} /network/shop", form)], 3)


def test_interrupt_before_the_request_creates_nothing(
    engine: FakeEngine, api: CannedRouterApi, capsys: Output
) -> None:
    _change_at_third_poll(engine, interrupted_poll=1)
    assert root.run(["network", "create", "shop"]) == 130
    assert NOTHING in capsys.readouterr().err and not api.asked


def test_create_waits_a_limited_time_and_names_the_hosts_that_did_not_follow(
    engine: FakeEngine, api: CannedRouterApi, capsys: Output, monkeypatch: pytest.MonkeyPatch
) -> None:
    states = {"a": "ready", "b": "pending", "c": "offline"}
    hosts = [
        {"name": name, "nickname": name, "state": state, "details": [], "containers": []}
        for name, state in states.items()
    ]
    api.answers["GET /network/shop/hosts"] = (200, json.dumps(hosts))
    api.answers["GET /ipinfo/defaultsubnet"] = (200, "10.32.0.0/12")
    monkeypatch.setattr("weave_cli.cli.commands.network_hosts._LIMITS_S", {"pending": 0.1})
    _change_at_third_poll(engine)
    assert root.run(["network", "create", "shop"]) == 0
    out, err = capsys.readouterr()
    assert (out, err.count("WARNING")) == ("10.48.0.0/24\n", 2)
    assert "b has not applied" in err and "c is offline" in err


def test_isolate_containers_excludes_the_isolation_option(capsys: Output) -> None:
    assert (
        root.run(
            ["--local", "network", "create", "--isolate-containers", "--opt=works.weave.isolated=0", "a"]
        )
        == 1
    )
    assert "cannot be combined" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--ip-range 10.1.0.0/25", "Add a --subnet"),
        ("--subnet 10.1.0.0/24 --ipv6 --ip-range fd00::/80", "Add a --subnet"),
        ("--subnet 10.1.0.0/24 --ip-range 10.1.0.1-10.1.0.9", "invalid IP range"),
        ("--subnet 10.1.0.0/24 --ip-range 10.1.0.0/25 --opt works.weave.ip-range=", "cannot be combined"),
    ],
)
def test_invalid_ip_range_is_refused_before_any_request(capsys, options, message):
    assert root.run(["--local", "network", "create", *options.split(), "a"]) == 1
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "driver", "message", "advises_removal"),
    [
        ("shop", "weave", "already exists in the mesh, with subnet 10.48.0.0/24", False),
        ("weave", "weavemesh", "already exists in Docker", False),
        ("bridge", "bridge", "Docker reserves", False),
        ("container", "bridge", "Docker reserves", False),
        ("mine", "bridge", "already exists in Docker", True),
    ],
)
def test_only_a_local_network_of_the_user_is_to_be_removed_first(
    engine, capsys, name, driver, message, advises_removal
):
    engine.add_network_row(name, driver)
    assert root.run(["network", "create", name]) == 1
    error = capsys.readouterr().err
    assert message in error
    assert ("remove it" in error) == advises_removal


def test_help_accepts_a_subcommand(capsys: Output) -> None:
    assert root.run(["help", "network", "create"]) == 0
    assert "--subnet" in capsys.readouterr().out


@pytest.mark.parametrize(
    "line",
    [
        "create --subnet 10.1.0.0/24 --internal ls",
        "--subnet 10.1.0.0/24 --internal=true CREATE ls",
        "-o text --subnet=10.1.0.0/24 --internal -- create ls",
    ],
)
def test_options_may_precede_the_subcommand(mocker, line):
    create = mocker.patch("weave_cli.cli.commands.network_actions._create")
    mocker.patch("weave_cli.cli.commands.network_actions.show_created")
    assert root.run(["--local", "network", *line.split()]) == 0
    options = {"works.weave.multicast-fallback": "true"}
    request = NetworkRequest(subnet="10.1.0.0/24", options=options, is_internal=True)
    create.assert_called_once_with("ls", request)
