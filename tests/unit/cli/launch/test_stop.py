from __future__ import annotations

import itertools
import json
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.fakes.docker_client import FakeEngine
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import FakeRouterApi, serving
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.names import COMPONENT_LABEL, LABEL
from weave_cli.base.plan import Step, carry_out, removal
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework import docker_retry
from weave_cli.cli.framework.docker_retry import DockerRetry
from weave_cli.cli.launch import reset, stop
from weave_cli.cli.launch.reset import plan_reset
from weave_cli.cli.launch.stop import plan_stop, plan_stop_plugin, plan_stop_router
from weave_cli.deploy import own_containers, services
from weave_cli.deploy.own_containers import NameTaken
from weave_cli.engine.client import Docker
from weave_cli.net.addresses import parse_cidr


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """An engine; what happens to the host appears among its calls."""
    made = FakeEngine()

    @contextmanager
    def answer_for_plugin() -> Iterator[None]:
        made.calls.append("start fallback")
        yield
        made.calls.append("stop fallback")

    for module in (stop, reset):
        monkeypatch.setattr(module, "answer_for_plugin", answer_for_plugin)
        monkeypatch.setattr(module, "remove_dead_sockets", lambda: made.calls.append("remove sockets"))
        monkeypatch.setattr(module, "remove_failfast_spec", lambda: made.calls.append("remove spec"))
        monkeypatch.setattr(module, "list_sockets", lambda: [Path("/run/docker/plugins/weave.sock")])
    monkeypatch.setattr(stop, "list_our_devices", lambda: ["weave", "weave-tap"])
    monkeypatch.setattr(reset, "list_failfast_specs", lambda: [Path("/etc/docker/plugins/weave.json")])
    monkeypatch.setattr(reset, "list_bridge_removals", lambda: [removal("device", "weave")])
    monkeypatch.setattr(reset, "tear_down", lambda _: made.calls.append("tear down"))
    monkeypatch.setattr(reset, "_LAST_GOSSIP_S", 0)
    monkeypatch.setattr(services, "uninstall", lambda: made.calls.append("uninstall services"))
    return made


@pytest.fixture
def api() -> Iterator[FakeRouterApi]:
    with serving({"DELETE /peer": (204, "")}) as served:
        yield served


@pytest.fixture
def settings(api: FakeRouterApi) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": api.address})


def apply(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> FakeReporter:
    reporter = FakeReporter()
    carry_out(plan(engine.client, settings, reporter, **options))
    return reporter


def rehearse(
    plan: Callable[..., Iterable[Step]], engine: FakeEngine, settings: Settings, **options: bool
) -> list[str]:
    """What a dry run lists."""
    before = list(engine.calls)
    steps = plan(engine.client, settings, FakeReporter(), **options)
    listed = [str(action) for step in steps for action in step.actions]
    assert engine.calls == before
    return listed


def test_stop_removes_the_network_while_the_plugin_serves(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh")
    assert rehearse(plan_stop, engine, settings) == [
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
    assert rehearse(plan_stop_plugin, engine, settings)[:2] == [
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


def test_stop_of_nothing_succeeds_with_a_notice(engine: FakeEngine, settings: Settings) -> None:
    reporter = apply(plan_stop, engine, settings)
    assert reporter.notices == ["Plugin is not running.", "Weave is not running."]


def test_stopped_router_container_is_removed(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave", status="exited")
    reporter = apply(plan_stop_router, engine, settings)
    assert reporter.notices == ["Weave is not running."]
    assert engine.containers == {}


@pytest.mark.parametrize("name", ["weave", "weaveplugin"])
def test_foreign_container_of_our_name_is_never_stopped(
    engine: FakeEngine, settings: Settings, name: str
) -> None:
    engine.add_container(name, status="running")
    with pytest.raises(NameTaken):
        apply(plan_stop, engine, settings)
    with pytest.raises(NameTaken):
        apply(plan_reset, engine, settings, force=True)
    assert name in engine.containers


def test_reset_leaves_the_mesh_then_removes_networks(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh")
    engine.add_network("bridge", "bridge")
    engine.volumes.add("weavedb")
    reporter = apply(plan_reset, engine, settings, force=False)
    assert api.asked == [("DELETE /peer", "")]
    assert engine.calls == [
        "stop weaveplugin",
        "remove weaveplugin",
        "start fallback",
        "remove network weave",
        "stop fallback",
        "remove sockets",
        "stop weave",
        "remove weave",
        "remove volume weavedb",
        "remove spec",
        "tear down",
        "uninstall services",
    ]
    assert reporter.notices == []
    assert [network.name for network in engine.networks.values()] == ["bridge"]
    assert engine.volumes == set()


def test_dry_run_of_reset_lists_everything(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    report = mesh_report(2, gone=["host9"])
    ours = {"Peer": name_of(1), "Nickname": "host1", "IsKnownPeer": True, "Size": 700}
    (report["IPAM"]["Entries"] or [])[0].update(ours)  # type: ignore[typeddict-item]
    api.answers["GET /report"] = (200, json.dumps(report))
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    network = engine.add_network("weave", "weavemesh")
    engine.add_network("mine", "bridge")
    engine.add_container("weavehelper-lost", labels={COMPONENT_LABEL: "helper"})
    engine.volumes.add("weavedb")
    everything = [
        "hand over 700 addresses to another host",
        "remove container weaveplugin",
        "remove network weave",
        "remove socket /run/docker/plugins/weave.sock",
        "remove container weave",
        "remove container weavehelper-lost",
        "remove volume weavedb",
        "remove file /etc/docker/plugins/weave.json",
        "remove device weave",
    ]
    assert rehearse(plan_reset, engine, settings, force=False) == everything
    network.attached["1"] = "web"
    engine.add_container("db", status="exited", member_of=network.id)
    with pytest.raises(DockerError, match="network weave: web, db "):
        rehearse(plan_reset, engine, settings, force=False)
    assert rehearse(plan_reset, engine, settings, force=True) == [
        "remove container weaveplugin",
        "cut off container web from network weave",
        "cut off stopped container db from network weave",
        *everything[2:],
    ]
    assert {request for request, _ in api.asked} == {"GET /report"}


def test_reset_removes_lost_helper_containers(engine: FakeEngine, settings: Settings) -> None:
    labels = {LABEL: "0.1.0", COMPONENT_LABEL: "helper"}
    engine.add_container("weavehelper-lost", labels=labels)
    engine.add_container("weavehelper-being-started", labels=labels, created_at=time.time())
    engine.add_container("weavehelper-running", labels=labels, status="running")
    engine.add_container("web")
    apply(plan_reset, engine, settings, force=False)
    assert list(engine.containers) == ["weavehelper-being-started", "weavehelper-running", "web"]


def test_reset_names_attached_containers(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    for pid, (name, mode) in enumerate((("web", ""), ("db", ""), ("other", ""), ("on-host", "host")), 1):
        engine.add_container(name, status="running", pid=pid, host_config={"NetworkMode": mode})
    guests = {1: (parse_cidr("10.32.0.1/12"),), 2: (parse_cidr("10.2.0.1/16"),), 3: None}
    monkeypatch.setattr(reset, "read_guest", guests.__getitem__)
    reporter = apply(plan_reset, engine, settings, force=False)
    assert "Disconnected until 'weave attach': db, web." in reporter.notices


def test_reset_of_nothing_is_silent(engine: FakeEngine, settings: Settings, api: FakeRouterApi) -> None:
    reporter = apply(plan_reset, engine, settings, force=False)
    assert reporter.notices == []
    assert engine.calls == [
        "remove sockets",
        "remove volume weavedb",
        "remove spec",
        "tear down",
        "uninstall services",
    ]
    assert api.asked == []


def test_reset_with_a_stopped_router_needs_force(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave", status="exited")
    with pytest.raises(RouterError, match="cannot leave"):
        apply(plan_reset, engine, settings, force=False)
    assert engine.calls == []
    apply(plan_reset, engine, settings, force=True)
    assert engine.containers == {}


def test_forced_reset_does_not_hand_addresses_over(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    engine.add_ours("weave")
    apply(plan_reset, engine, settings, force=True)
    assert api.asked == []
    assert engine.containers == {}


def test_reset_refuses_a_foreign_plugin_before_the_router_has_left(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_container("weaveplugin", status="running")
    with pytest.raises(NameTaken):
        apply(plan_reset, engine, settings, force=False)
    assert (api.asked, engine.calls) == ([], [])


def test_reset_continues_if_the_router_cannot_leave(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    engine.add_ours("weave")
    api.answers["DELETE /peer"] = (500, "no")
    reporter = apply(plan_reset, engine, settings, force=False)
    assert "no" in reporter.notices[0]
    assert engine.containers == {}


def test_reset_after_stop_says_that_addresses_stay_reserved(engine: FakeEngine, settings: Settings) -> None:
    engine.volumes.add("weavedb")
    reporter = apply(plan_reset, engine, settings, force=False)
    assert "not handed over" in reporter.notices[0]


def test_weave_no_plugin_keeps_the_plugin(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh")
    apply(plan_reset, engine, replace(settings, wants_plugin=False), force=True)
    assert list(engine.containers) == ["weaveplugin"]
    assert len(engine.networks) == 1


def test_stop_keeps_the_network_of_a_stopped_container(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weaveplugin")
    network = engine.add_network("weave", "weavemesh")
    engine.add_container("db", status="exited", member_of=network.id)
    engine.add_container("cache", status="running", member_of=network.id)
    reporter = apply(plan_stop_plugin, engine, settings)
    assert reporter.notices == ["Network weave stays: stopped containers would not start without it: db."]
    assert len(engine.networks) == 1 and "remove spec" not in engine.calls


def test_reset_refuses_while_containers_are_attached_and_names_them_by_network(
    engine: FakeEngine, settings: Settings, api: FakeRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh", {"abc": "web"})
    red = engine.add_network("red", "weave")
    engine.add_container("db", status="exited", member_of=red.id)
    with pytest.raises(DockerError) as refused:
        apply(plan_reset, engine, settings, force=False)
    assert refused.value.code == Code.CONTAINERS_ATTACHED
    assert refused.value.message.splitlines()[1:] == ["  network weave: web", "  network red: db (stopped)"]
    assert (api.asked, engine.calls) == ([], [])
    reporter = apply(plan_reset, engine, settings, force=True)
    assert reporter.notices == [
        "Disconnected from network weave: web.",
        "Disconnected from network red: db (stopped).",
    ]
    assert engine.networks == {} and "disconnect abc" in engine.calls


def test_reset_continues_after_a_docker_restart(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.pings = iter([False, False, False])
    failures = iter([DockerError("cannot stop container: connection refused")])
    stop_container = own_containers.stop_container

    def stop(client: Docker, name: str) -> None:
        for failure in failures:
            raise failure
        stop_container(client, name)

    monkeypatch.setattr(own_containers, "stop_container", stop)
    reporter = apply(plan_reset, engine, settings, force=True)
    assert reporter.notices == ["Docker does not answer. Waiting for it to come back."]
    assert engine.containers == {} and engine.calls[-1] == "uninstall services"


def test_reset_fails_if_docker_stays_down(engine: FakeEngine) -> None:
    engine.pings = itertools.repeat(False)
    retry = DockerRetry(engine.client, FakeReporter(), limit_s=0.3)

    def fail() -> None:
        raise DockerError("cannot remove volume: connection refused")

    with pytest.raises(DockerError, match="connection refused"):
        retry.run(fail)


def test_hanging_docker_uses_up_the_time_limit(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def hang(_: Docker) -> bool:
        asked.append(1)
        time.sleep(0.1)
        return False

    def fail() -> None:
        raise DockerError("cannot remove volume: Docker did not answer")

    monkeypatch.setattr(docker_retry, "is_reachable", hang)
    monkeypatch.setattr(docker_retry, "_POLL_S", 0)
    with pytest.raises(DockerError, match="did not answer"):
        DockerRetry(engine.client, FakeReporter(), limit_s=0.05).run(fail)
    assert len(asked) == 2
