from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.router_http import CannedRouterApi, serving
from tests.unit.lifecycle.plans import (
    apply,
    dry_run,
    plan_reset,
    plan_stop,
    plan_stop_plugin,
    plan_stop_router,
)
from weave_cli.base.constants import SHARED_LABEL
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.own_containers import NameInUseError


@pytest.fixture
def api() -> Iterator[CannedRouterApi]:
    with serving({"DELETE /peer": (204, "")}) as served:
        yield served


@pytest.fixture
def settings(api: CannedRouterApi) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": api.address})


def test_stop_removes_the_network_while_the_plugin_serves(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh")
    assert dry_run(plan_stop, engine, settings) == [
        "remove network weave",
        "remove container weaveplugin",
        "remove socket /run/docker/plugins/weave.sock",
        "remove container weave",
        "remove device weave-tap",
    ]
    reporter = apply(plan_stop, engine, settings)
    assert engine.calls == [
        "remove network weave",
        "stop weaveplugin",
        "remove weaveplugin",
        "remove sockets",
        "remove spec",
        "stop weave",
        "remove weave",
        "create weave",  # for `docker start weave`
    ]
    assert reporter.notices == []


def test_stop_removes_a_network_with_another_name(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin", command=["x", "--mesh-network-name=foo"])
    engine.add_network("weave", "weavemesh")
    engine.add_network("foo", "weavemesh")
    apply(plan_stop_plugin, engine, settings)
    assert [network.name for network in engine.networks.values()] == ["weave"]


def test_stop_removes_the_network_of_a_crashed_plugin(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin", status="exited")
    engine.add_network("weave", "weavemesh")
    assert dry_run(plan_stop_plugin, engine, settings)[:2] == [
        "remove container weaveplugin",
        "remove network weave",
    ]
    reporter = apply(plan_stop_plugin, engine, settings)
    assert reporter.notices == ["Plugin is not running."]
    assert engine.calls[-5:] == [
        "start fallback",
        "remove network weave",
        "stop fallback",
        "remove sockets",
        "remove spec",
    ]
    assert engine.containers == {}


def test_stop_keeps_a_network_in_use_and_names_the_containers(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh", {"abc": "web", "def": "db"})
    reporter = apply(plan_stop_plugin, engine, settings)
    assert "web, db" in reporter.notices[0]
    assert len(engine.networks) == 1
    assert engine.containers == {}
    assert "remove spec" not in engine.calls


def test_stop_leaves_a_bridge_network_called_weave_alone(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "bridge")
    apply(plan_stop_plugin, engine, settings)
    assert len(engine.networks) == 1


def test_stop_without_daemons_succeeds_with_a_notice(engine: FakeEngine, settings: Settings) -> None:
    reporter = apply(plan_stop, engine, settings)
    assert reporter.notices == ["Plugin is not running.", "Weave is not running."]


def test_stopped_router_container_is_removed(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave", status="exited")
    reporter = apply(plan_stop_router, engine, settings)
    assert reporter.notices == ["Weave is not running."]
    assert engine.containers == {}


@pytest.mark.parametrize("name", ["weave", "weaveplugin"])
def test_foreign_container_with_our_name_is_never_stopped(
    engine: FakeEngine, settings: Settings, name: str
) -> None:
    engine.add_container(name, status="running")
    with pytest.raises(NameInUseError):
        apply(plan_stop, engine, settings)
    with pytest.raises(NameInUseError):
        apply(plan_reset, engine, settings, force=True)
    assert name in engine.containers


def test_stop_keeps_the_network_of_a_stopped_container(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    network = engine.add_network("weave", "weavemesh")
    engine.add_container("db", status="exited", member_of=network.id)
    engine.add_container("job", status="restarting", member_of=network.id)
    engine.add_container("web", status="running", member_of=network.id)  # since the network was inspected
    engine.add_container("gone", status="removing", member_of=network.id)
    reporter = apply(plan_stop_plugin, engine, settings)
    assert reporter.notices == [
        "Network weave stays: stopped containers would not start without it: db, job, web."
    ]
    assert len(engine.networks) == 1 and "remove spec" not in engine.calls


def add_copy(engine: FakeEngine, name: str) -> str:
    return engine.add_network_row(f"network-{name}", "weave", name=name, labels={SHARED_LABEL: name})


def test_stop_removes_unused_copies_of_shared_networks(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    add_copy(engine, "shop")
    engine.add_container("db", status="exited", member_of=add_copy(engine, "blog"))
    engine.add_network("mine", "weave")
    assert "remove network shop" in dry_run(plan_stop_plugin, engine, settings)
    apply(plan_stop_plugin, engine, settings)
    assert engine.calls[1:5] == [
        "remove weaveplugin",
        "start fallback",
        "remove network shop",
        "stop fallback",
    ]
    assert [network.name for network in engine.networks.values()] == ["blog", "mine"]


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize(("version", "stays"), [("29.7.2", False), ("29.8.0", True)])
def test_stop_keeps_a_network_that_docker_would_not_create_again(
    engine: FakeEngine, settings: Settings, version: str, stays: bool, is_shared: bool
) -> None:
    engine.info["ServerVersion"] = version
    if is_shared:
        engine.add_ours("weaveplugin")
        add_copy(engine, "container")
    else:
        engine.add_ours("weaveplugin", command=["x", "--mesh-network-name=container"])
        engine.add_network("container", "weavemesh")
    apply(plan_stop_plugin, engine, settings)
    assert bool(engine.networks) == stays
