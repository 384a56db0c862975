"""`docker_gwbridge` is not recreated while a stopped container needs its ID to start."""

from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, LABEL
from weave_cli.base.settings import read_settings
from weave_cli.engine.gateway_network import SUBNET6
from weave_cli.engine.gateway_settings import REPLACED_LABEL
from weave_cli.lifecycle.operations import gateway_bridge
from weave_cli.lifecycle.session import Session


def _make_engine(*, has_member: bool) -> FakeEngine:
    """Return an engine with an operator's bridge, to which weave has added IPv6."""
    engine = FakeEngine()
    labels = {LABEL: "", REPLACED_LABEL: "true"}
    engine.add_network_row(
        "old", "bridge", name=DOCKER_GATEWAY_BRIDGE, config=[{"Subnet": SUBNET6}], labels=labels
    )
    engine.add("backup", is_running=False, member_of="old" if has_member else "")
    return engine


@pytest.mark.parametrize("has_member", [False, True])
def test_a_stopped_container_is_an_obstacle_to_ipv6(
    monkeypatch: pytest.MonkeyPatch, has_member: bool
) -> None:
    monkeypatch.setattr(gateway_bridge, "has_lost_docker_rules", lambda _: False)
    monkeypatch.setattr(gateway_bridge, "docker_manages_ipv6", lambda: True)
    monkeypatch.setattr(gateway_bridge, "list_autoconfigured_interfaces", list)
    client = _make_engine(has_member=has_member).client
    monkeypatch.setattr(client, "settings", read_settings({}), raising=False)
    obstacles = gateway_bridge.list_obstacles(client)
    assert [str(obstacle.fix) for obstacle in obstacles] == (
        ["# Disconnect backup from it."] if has_member else []
    )


@pytest.mark.parametrize("has_member", [False, True])
def test_a_reset_keeps_the_bridge_of_a_stopped_container(
    monkeypatch: pytest.MonkeyPatch, has_member: bool
) -> None:
    monkeypatch.setattr(gateway_bridge, "remove_isolation", lambda: None)
    monkeypatch.setattr(gateway_bridge, "find_guest_advice", lambda _: None)
    engine = _make_engine(has_member=has_member)
    session = Session(engine.client, make_fake_host(engine), read_settings({}), FakeReporter())
    gateway_bridge.restore_gateway_bridge(session)
    assert ("old" in engine.networks) == has_member
