"""`weave network create` and `rm` wait for the other hosts, and name those that cannot follow."""

import json
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.commands import network_actions, network_hosts

_SHOP = {
    "name": "shop",
    "subnet": "10.48.0.0/24",
    "options": {"works.weave.ip-range": "10.48.0.0/25"},
    "internal": False,
    "hosts": [],
}


@pytest.fixture
def read_hosts(api, heard_signals, monkeypatch):
    """The other host follows at the third poll."""
    api.answers = {
        "GET /network": (200, json.dumps([{**_SHOP, "key": "name:shop", "version": 1, "removed": False}])),
        "GET /ipinfo/defaultsubnet": (200, "10.32.0.0/12"),
        "PUT /network/shop": (200, ""),
        "DELETE /network/shop": (200, ""),
    }
    session = FakeEngine().client, read_settings(), FakeReporter()
    read = Mock(side_effect=[[{"state": state}] for state in ("pending", "pending", "ready")])
    monkeypatch.setattr(network_actions, "docker_session", lambda: nullcontext(session))
    monkeypatch.setattr(network_actions, "_wait_for_docker", Mock())
    monkeypatch.setattr(network_hosts, "read_hosts", read)
    monkeypatch.setattr(network_hosts, "_POLL_S", 0)
    return read


@pytest.mark.parametrize("action", ["create", "rm"])
def test_a_change_waits_for_a_slow_host(read_hosts, capsys, action):
    assert root.run(["network", action, "shop"]) == 0
    assert read_hosts.call_count == 3 and "has not applied" not in capsys.readouterr().err


def test_create_reports_that_another_host_has_removed_the_new_network(api, read_hosts, capsys):
    api.answers["GET /network"] = (200, "[]")
    assert root.run(["network", "create", "shop"]) == 1
    error = capsys.readouterr().err
    assert "another host has removed it" in error and "bug in weave" not in error
