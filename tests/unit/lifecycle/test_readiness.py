"""The end of a launch: which states of a shared network it waits for."""

from types import SimpleNamespace

import pytest

from weave_cli.lifecycle import readiness
from weave_cli.router_api.sync import RouterClient


@pytest.fixture
def launch(machine, monkeypatch):
    """End a launch while the router reports these states of `shop` in turn. Returns the unread ones."""

    def run(*states, is_in_docker=True, is_excluded=False):
        remaining = list(states)
        if is_in_docker:
            machine.engine.add_network("shop", "weave")
        shop = SimpleNamespace(name="shop", is_excluded=is_excluded)
        monkeypatch.setattr(RouterClient, "list_networks", lambda _: [shop])
        monkeypatch.setattr(RouterClient, "send", lambda *_: [{"state": remaining.pop(0)}])
        readiness.wait_for_networks(machine.session, ["router", "plugin"])
        return remaining

    return run


def test_a_launch_waits_for_the_plugin_to_apply_a_network(launch, machine):
    assert launch("no-plugin", "pending", "ready", "unread") == ["unread"]
    assert "WARNING" not in machine.notices


def test_a_report_from_before_a_prune_does_not_end_the_wait(launch):
    assert launch("ready", "failed", is_in_docker=False) == []


@pytest.mark.parametrize("state", ["waiting", "name-taken", "conflict", "blocked", "failed"])
def test_a_network_that_needs_the_operator_does_not_prolong_a_launch(launch, state):
    assert launch(state, "unread", is_in_docker=False) == ["unread"]


def test_an_excluded_network_is_not_awaited(launch):
    assert launch("unread", is_in_docker=False, is_excluded=True) == ["unread"]


def test_the_wait_ends_with_a_warning(launch, machine, monkeypatch):
    monkeypatch.setattr(readiness, "_LIMIT_S", 0)
    assert launch("pending") == []
    assert "network shop is not ready on this host yet" in machine.notices
