"""`weave network`, typed as docker's users type it."""

from __future__ import annotations

import json
from contextlib import nullcontext

import pytest

from tests.fakes.router_http import FakeRouterApi
from weave_cli.commands import network, root
from weave_cli.operations import networks

Output = pytest.CaptureFixture[str]

_SHOP = {"name": "shop", "subnet": "10.48.0.0/24", "options": {}, "internal": False, "hosts": ["a", "b"]}
_LISTED = (200, json.dumps([{**_SHOP, "removed": False}]))


def test_list_has_a_header_on_a_terminal(
    api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    api.answers["GET /network"] = _LISTED
    assert root.run(["network", "list"]) == 0
    assert capsys.readouterr().out == "shop 10.48.0.0/24 a b\n"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["network", "ls"]) == 0
    assert capsys.readouterr().out == "NAME   SUBNET         USED ON\nshop   10.48.0.0/24   a b\n"


def test_inspect_prints_json_and_fails_for_unknown_names(api: FakeRouterApi, capsys: Output) -> None:
    api.answers["GET /network"] = _LISTED
    assert root.run(["network", "inspect", "nosuch", "shop"]) == 1
    shown, told = capsys.readouterr()
    assert json.loads(shown) == [_SHOP]
    assert told.startswith("no such shared network: nosuch\n")
    assert root.run(["network", "inspect", "shop"]) == 0
    assert root.run(["network", "inspect"]) == 1


def test_remove_is_rm(monkeypatch: pytest.MonkeyPatch) -> None:
    removed: list[str] = []
    monkeypatch.setattr(network, "docker_session", lambda: nullcontext((None, None, None)))
    monkeypatch.setattr(networks, "remove_network", lambda _docker, _settings, name, _: removed.append(name))
    assert root.run(["network", "remove", "shop"]) == 0
    assert removed == ["shop"]


def test_help_accepts_a_subcommand(capsys: Output) -> None:
    assert root.run(["help", "network", "create"]) == 0
    assert "--subnet" in capsys.readouterr().out
