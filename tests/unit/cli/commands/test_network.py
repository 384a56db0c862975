"""`weave network`, with the same spellings as `docker network`."""

from __future__ import annotations

import json
import signal
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.interrupts import FINISHED, NOTHING
from weave_cli.base.names import SHARED_LABEL
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.commands import network
from weave_cli.engine import attachments, client

Output = pytest.CaptureFixture[str]

_SHOP = {"name": "shop", "subnet": "10.48.0.0/24", "options": {}, "internal": False, "hosts": ["a", "b"]}
_LISTED = (200, json.dumps([{**_SHOP, "removed": False}]))


def test_list_has_a_header_on_a_terminal(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    api.answers["GET /network"] = _LISTED
    assert root.run(["network", "list"]) == 0
    assert capsys.readouterr().out == "shop 10.48.0.0/24 a b\n"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["network", "ls"]) == 0
    assert capsys.readouterr().out == "NAME   SUBNET         USED ON\nshop   10.48.0.0/24   a b\n"


def test_inspect_prints_json_and_fails_for_unknown_names(api: CannedRouterApi, capsys: Output) -> None:
    api.answers["GET /network"] = _LISTED
    assert root.run(["network", "inspect", "nosuch", "shop"]) == 1
    out, err = capsys.readouterr()
    assert json.loads(out) == [_SHOP]
    assert err.startswith("no such shared network: nosuch\n")
    assert root.run(["network", "inspect", "shop"]) == 0


class Engine:
    """A Docker whose network list reflects the router's change on the third poll."""

    def __init__(self) -> None:
        self.had_shop = False
        self.polls = 0
        self.interrupts_at_poll = 0

    def list_networks(self, _: object) -> list[SimpleNamespace]:
        self.polls += 1
        if self.polls == self.interrupts_at_poll:
            signal.raise_signal(signal.SIGINT)
        has_shop = self.had_shop if self.polls < 3 else not self.had_shop
        return [SimpleNamespace(name="shop", labels={SHARED_LABEL: "shop"})] * has_shop


@pytest.fixture
def engine(api: CannedRouterApi, heard_signals: None, monkeypatch: pytest.MonkeyPatch) -> Engine:
    fake = Engine()
    api.answers = {"GET /network": _LISTED, "PUT /network/shop": (200, ""), "DELETE /network/shop": (200, "")}
    monkeypatch.setattr(
        network, "docker_session", lambda: nullcontext((None, read_settings(), FakeReporter()))
    )
    monkeypatch.setattr(network, "_POLL_S", 0.001)
    monkeypatch.setattr(client, "read_engine_facts", lambda _: SimpleNamespace(has_cluster_store=False))
    monkeypatch.setattr(attachments, "list_driver_networks", fake.list_networks)
    return fake


@pytest.mark.parametrize(("default_subnet", "is_warned"), [("10.32.0.0/11", True), ("10.32.0.0/12", False)])
def test_create_warns_if_the_subnet_overlaps_with_the_default_network(
    engine: Engine, api: CannedRouterApi, capsys: Output, default_subnet: str, is_warned: bool
) -> None:
    api.answers["GET /ipinfo/defaultsubnet"] = (200, default_subnet)
    assert root.run(["network", "create", "shop"]) == 0
    out, err = capsys.readouterr()
    assert (out, "overlap" in err) == ("10.48.0.0/24\n", is_warned)


@pytest.mark.parametrize(("action", "method"), [("create", "PUT"), ("rm", "DELETE"), ("remove", "DELETE")])
def test_change_is_finished_before_an_interrupt(
    engine: Engine, api: CannedRouterApi, capsys: Output, action: str, method: str
) -> None:
    engine.had_shop, engine.interrupts_at_poll = action != "create", 2
    assert root.run(["network", action, "shop"]) == 130
    assert FINISHED in capsys.readouterr().err
    assert (api.asked, engine.polls) == ([(f"{method} /network/shop", "")], 3)


def test_interrupt_before_the_request_creates_nothing(
    engine: Engine, api: CannedRouterApi, capsys: Output
) -> None:
    engine.interrupts_at_poll = 1
    assert root.run(["network", "create", "shop"]) == 130
    assert NOTHING in capsys.readouterr().err and not api.asked


def test_help_accepts_a_subcommand(capsys: Output) -> None:
    assert root.run(["help", "network", "create"]) == 0
    assert "--subnet" in capsys.readouterr().out
