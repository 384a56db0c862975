from __future__ import annotations

import itertools
import json
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi, serving
from tests.unit.lifecycle.plans import apply, dry_run, plan_reset
from weave_cli.base.constants import COMPONENT_LABEL, GUARD_LABEL, LABEL
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.own_containers import NameInUseError
from weave_cli.deploy.state_files import backup_path
from weave_cli.engine.connection import docker_retry
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.connection.docker_retry import DockerRetry
from weave_cli.lifecycle import reset
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.peers.name_history import NameHistory
from weave_cli.store.database import Store

_HANDED_OVER = "Handed this host's addresses over to other hosts."


def report_with_share(hosts: int, gone: tuple[str, ...] = ("host9",), **ipam: object) -> tuple[int, str]:
    """The report of host1, which owns 700 addresses."""
    report = mesh_report(hosts, gone=gone)
    ours = {"Token": "10.32.0.0", "Peer": name_of(1), "Nickname": "host1", "IsKnownPeer": True, "Size": 700}
    others = [entry for entry in report["IPAM"]["Entries"] or () if entry["Peer"] != name_of(1)]
    return 200, json.dumps({**report, "IPAM": {**report["IPAM"], "Entries": [ours, *others], **ipam}})


@pytest.fixture
def api() -> Iterator[CannedRouterApi]:
    with serving({"DELETE /peer": (204, ""), "GET /report": report_with_share(2)}) as served:
        yield served


@pytest.fixture
def settings(api: CannedRouterApi) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": api.address})


def test_reset_leaves_the_mesh_then_removes_networks(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh")
    engine.add_network("bridge", "bridge")
    engine.volumes.add("weavedb")
    reporter = apply(plan_reset, engine, settings, force=False)
    assert [request for request, _ in api.asked] == ["GET /report", "DELETE /peer"]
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
    assert reporter.notices == [_HANDED_OVER]
    assert [network.name for network in engine.networks.values()] == ["bridge"]
    assert engine.volumes == set()


def test_dry_run_of_reset_lists_everything(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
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
        "remove image sha256:0",
        "remove file /etc/docker/plugins/weave.json",
        "remove device weave",
    ]
    assert dry_run(plan_reset, engine, settings, force=False) == everything
    network.attached["1"] = "web"
    engine.add_container("db", status="exited", member_of=network.id)
    with pytest.raises(DockerError, match="network weave: web, db "):
        dry_run(plan_reset, engine, settings, force=False)
    assert dry_run(plan_reset, engine, settings, force=True) == [
        "remove container weaveplugin",
        "cut off container web from network weave",
        "cut off stopped container db from network weave",
        *everything[2:4],
        everything[0],
        *everything[4:],
    ]
    assert {request for request, _ in api.asked} == {"GET /report"}


def test_reset_removes_lost_helper_containers(engine: FakeEngine, settings: Settings) -> None:
    labels = {LABEL: "0.1.0", COMPONENT_LABEL: "helper"}
    engine.add_container("weavehelper-lost", labels=labels)
    engine.add_container("weavehelper-being-started", labels=labels, created_at=time.time())
    engine.add_container("weavehelper-probe-lost", labels=labels, created_at=time.time())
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


def test_reset_without_daemons_is_silent(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
    reporter = apply(plan_reset, engine, settings, force=False)
    assert reporter.notices == []
    assert engine.calls == [
        "remove sockets",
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
    reporter = apply(plan_reset, engine, settings, force=True)
    assert f"weave rmpeer {socket.gethostname()}" in reporter.notices[0]
    assert engine.containers == {}


@pytest.mark.parametrize("force", [False, True])
def test_reset_without_a_connection_prints_the_fix(engine, settings, api, force):
    engine.add_ours("weave")
    api.answers["GET /report"] = report_with_share(1)
    (notice,) = apply(plan_reset, engine, settings, force=force).notices
    assert notice.endswith("\nRun 'weave rmpeer host1' on one of the other hosts.")


@pytest.mark.parametrize("report", [report_with_share(1, gone=()), report_with_share(1, Refusal="a copy")])
def test_reset_of_the_only_host_or_of_a_copy_needs_no_fix(engine, settings, api, report):
    engine.add_ours("weave")
    api.answers["GET /report"] = report
    assert apply(plan_reset, engine, settings, force=True).notices == []


def test_reset_refuses_a_foreign_plugin_before_the_router_has_left(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_container("weaveplugin", status="running")
    with pytest.raises(NameInUseError):
        apply(plan_reset, engine, settings, force=False)
    assert (api.asked, engine.calls) == ([], [])


def test_reset_continues_if_the_router_cannot_leave(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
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
    apply(plan_reset, engine, replace(settings, wants_plugin=False), force=True, keep_config=True)
    assert list(engine.containers) == ["weaveplugin"]
    assert len(engine.networks) == 1


def test_reset_refuses_while_containers_are_attached_and_names_them_by_network(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
    engine.add_ours("weave")
    engine.add_ours("weaveplugin")
    engine.add_network("weave", "weavemesh", {"abc": "web"})
    red = engine.add_network("red", "weave")
    engine.add_container("db", status="exited", member_of=red.id)
    with pytest.raises(DockerError) as caught:
        apply(plan_reset, engine, settings, force=False)
    assert caught.value.code == Code.CONTAINERS_ATTACHED
    assert caught.value.message.splitlines()[1:] == ["  network weave: web", "  network red: db (stopped)"]
    assert caught.value.hint.endswith("disconnected for good, run 'weave reset --force'.")
    assert (api.asked, engine.calls) == ([], [])
    reporter = apply(plan_reset, engine, settings, force=True)
    assert reporter.notices == [
        "Disconnected from network weave: web.",
        "Disconnected from network red: db (stopped).",
        _HANDED_OVER,
    ]
    assert engine.networks == {} and "disconnect abc" in engine.calls
    assert ("DELETE /peer", "") in api.asked


def record_addresses(*addresses: str) -> None:
    """Leave the backup of a router that has started with each of these addresses in turn."""
    with closing(Store(backup_path() / "weave.db")) as store:
        for address in addresses:
            NameHistory(store, [address], 0).forget_former()
            store.commit()


@pytest.mark.parametrize(
    ("addresses", "may_be_copy"),
    [(["127.0.0.1"], False), (["192.0.2.1"], True), (["192.0.2.1", "127.0.0.1", "127.0.0.1"], True)],
)
@pytest.mark.parametrize("situation", ["connected", "not connected", "stopped"])
def test_copies_are_mentioned_only_on_a_host_whose_address_has_changed(
    engine, settings, api, situation, addresses, may_be_copy
):
    record_addresses(*addresses)
    engine.add_ours("weave", status="exited" if situation == "stopped" else "running")
    if situation != "stopped":
        engine.add_network("weave", "weavemesh", {"abc": "web"})
    api.answers["GET /report"] = report_with_share(2 if situation == "connected" else 1)
    with pytest.raises((DockerError, RouterError)) as caught:
        apply(plan_reset, engine, settings, force=False)
    assert ("copy" in caught.value.hint) == may_be_copy
    assert ("copy" in "".join(apply(plan_reset, engine, settings, force=True).notices)) == may_be_copy


@pytest.mark.parametrize(("status", "keep_config"), [("exited", False), ("running", True)])
def test_refusal_mentions_no_handover_if_there_would_be_none(engine, settings, status, keep_config):
    record_addresses("192.0.2.1")
    engine.add_ours("weave", status=status)
    engine.add_network("weave", "weavemesh", {"abc": "web"})
    with pytest.raises(DockerError) as caught:
        apply(plan_reset, engine, settings, force=False, keep_config=keep_config)
    assert "copy" not in caught.value.hint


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
    assert reporter.notices == [
        "Cannot connect to the Docker daemon. Waiting for it to come back.",
        _HANDED_OVER,
    ]
    assert engine.containers == {} and engine.calls[-1] == "uninstall services"


def test_reset_fails_if_docker_stays_down(engine: FakeEngine) -> None:
    engine.pings = itertools.repeat(False)
    retry = DockerRetry(engine.client, FakeReporter(), limit_s=0.3)

    def fail() -> None:
        raise DockerError("cannot remove volume: connection refused")

    with pytest.raises(DockerError, match="connection refused"):
        retry.run(fail)


def test_hanging_docker_uses_up_the_time_limit(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    pings = []

    def hang(_: Docker) -> bool:
        pings.append(1)
        time.sleep(0.1)
        return False

    def fail() -> None:
        raise DockerError("cannot remove volume: Docker did not answer")

    monkeypatch.setattr(docker_retry, "is_reachable", hang)
    monkeypatch.setattr(docker_retry, "_POLL_S", 0)
    with pytest.raises(DockerError, match="did not answer"):
        DockerRetry(engine.client, FakeReporter(), limit_s=0.05).run(fail)
    assert len(pings) == 2


@pytest.mark.parametrize("keep_config", [False, True])
def test_reset_removes_the_guards_of_placed_projects_with_the_configuration(
    engine: FakeEngine, settings: Settings, keep_config: bool
) -> None:
    engine.add_ours("weave")
    engine.add_network("blog_default", "bridge")
    for name in ("shop_default", "placed-here"):
        engine.add_network_row(name, "null", labels={GUARD_LABEL: "shop"})
        engine.volumes.add(name)
    engine.volume_details["placed-here"] = {"Labels": {GUARD_LABEL: "shop"}}
    apply(plan_reset, engine, settings, force=False, keep_config=keep_config)
    networks = {network.name for network in engine.networks.values()}
    assert networks == {"blog_default", *(("shop_default", "placed-here") if keep_config else ())}
    assert engine.volumes == {"shop_default", *(("placed-here",) if keep_config else ())}
