"""The plugin keeps containers with the wrong data off the networks of a placed project."""

import asyncio

import pytest

from tests.fakes.assembled_routers import Host
from tests.fakes.docker_commands import RefusedError
from tests.fakes.placements import make_placement
from tests.unit.plugin.assembled.test_recovery import list_running
from tests.unit.router.assembled.hosts import request
from weave_cli.base.constants import GUARD_LABEL, PLACEMENT_LABEL, PROJECT_LABEL
from weave_cli.base.peer_names import format_peer_name
from weave_cli.engine.restarts.failed_starts import AWAITS_PLACEMENTS
from weave_cli.router_api.discovery import SERVICE_LABEL
from weave_cli.router_api.placements import (
    PlacedService,
    Source,
    make_owner_label,
    put_placement,
    remove_placement,
)

_US = format_peer_name(0x7A0000000001)
_GUARDED = make_placement("web", source=Source(guards=("shop_default", "placed-here")))
#: Only Docker 29 names the container that asks for an address.
_ENGINES = pytest.mark.parametrize("version", ["28.5.2", "29.1.0"])


class Peer(Host):
    """A second host, which has only a router."""

    def __init__(self, host):
        super().__init__(host.router_host._mesh, 2)
        self._host = host

    def join(self):
        self._host.complete(self.start("--ipalloc-range=10.32.0.0/12", self._host.router_host.address))
        self._host.complete(request(f"127.0.0.1:{self.router._api.servers[0].port}", "POST", "/ip/first"))
        self._host.wait(1)

    def take_over(self, *services, **fields):
        async def put():
            self.router.placements.put("shop", make_placement(*services, takes_from=_US, **fields))

        self._host.complete(put())
        self._host.wait(1)


@pytest.fixture
def peer(host):
    peer = Peer(host)
    yield peer
    if peer.is_running:
        host.complete(peer.stop())


def launch(host, peer, *services):
    host.launch()
    host.create_network("shop")
    peer.join()
    place(host, make_placement(*services))
    for service in services:
        run(host, service)


def place(host, placement):
    host.ask_router(put_placement(placement))


def create(host, service, network="shop", *, name="", project="shop", owner=_US, **options):
    """owner: the host whose override it has; None for a container without one."""
    labels = {PROJECT_LABEL: project, SERVICE_LABEL: service}
    if owner:
        labels[PLACEMENT_LABEL] = make_owner_label(project, owner)
    host.docker.create(name or service, network, Labels=labels, **options)


def run(host, service, network="shop", *, name="", **options):
    create(host, service, network, name=name, **options)
    host.docker.start(name or service)


def create_bridge(host, name, **fields):
    host.docker.create_network(name, "bridge", "192.0.2.0/24", address_driver="default", **fields)


def list_networks(host, name):
    return sorted(host.engine.containers[name].networks)


def list_guards(host):
    rows = (row for row in host.engine.network_rows if row.get("ConfigOnly"))
    return {row["Name"]: row["Labels"][GUARD_LABEL] for row in rows}


# Cutting off


@pytest.mark.acts("cut off the old copy of a service")
def test_an_old_copy_is_cut_off_until_a_placement_settles_the_takeover(host, peer, caplog):
    launch(host, peer, "db", "web")
    create_bridge(host, "local")
    host.docker.connect("local", "db")
    create(host, "db", name="stopped")
    assert host.resolve("db")
    peer.take_over("db")
    assert [list_networks(host, name) for name in ("db", "stopped", "web")] == [["none"], ["none"], ["shop"]]
    assert (list_running(host), host.resolve("db")) == (["db", "web"], [])
    assert "cut off container db" in caplog.text
    create(host, "db", name="recreated")
    assert list_networks(host, "recreated") == ["none"]
    place(host, make_placement("db", "web", settled=("took-db",)))
    run(host, "db", name="kept")
    host.wait(120)
    assert host.docker.address("kept", "shop")


@pytest.mark.refrains("cut off the old copy of a service")
def test_replicas_and_other_projects_stay_connected(host, peer):
    launch(host, peer, "db", "api")
    host.create_network("staging")
    run(host, "db", "staging", name="staging-db", owner=None)
    run(host, "db", name="blog-db", project="blog")
    run(host, "db", name="by-hand", owner=None)
    peer.take_over("db", "api")
    assert list_networks(host, "db") == list_networks(host, "by-hand") == ["none"]
    assert list_networks(host, "api") == list_networks(host, "blog-db") == ["shop"]
    assert list_networks(host, "staging-db") == ["staging"]


def test_a_limited_host_disconnects_only_from_listed_networks(host, peer):
    host.start_router("--only-networks=shop")
    host.start_plugin("--only-networks=shop")
    host.create_network("shop")
    peer.join()
    place(host, make_placement("db"))
    create_bridge(host, "local")
    run(host, "db")
    host.docker.connect("local", "db")
    run(host, "db", "local", name="private")
    peer.take_over("db", networks=("shop", "local"))
    assert list_networks(host, "db") == list_networks(host, "private") == ["local"]


@pytest.mark.parametrize("case", ["same takeover", "earlier takeover", "same service"])
def test_a_busy_container_does_not_delay_the_cut_off_of_another(host, peer, case):
    launch(host, peer, "db1", "db2")
    run(host, "db2" if case == "same service" else "db1", name="busy")
    with host.engine.locked("busy"):
        if case == "earlier takeover":
            peer.take_over("db1")
        peer.take_over("db1", "db2")
        host.wait(5)
        networks = list_networks(host, "db2")
    host.wait(1)
    assert networks == list_networks(host, "busy") == ["none"]


# Starts


@_ENGINES
@pytest.mark.parametrize(
    ("service", "owner", "reason"),
    [
        ("db", None, "service db of project shop has its data on another host"),
        ("web", "7a:00:00:00:00:02", "service web of project shop has the override of another host"),
    ],
    ids=["placed elsewhere", "copied override"],
)
def test_only_the_container_with_the_wrong_data_is_refused(host, version, service, owner, reason):
    host.engine.info["ServerVersion"] = version
    host.launch()
    host.create_network("shop")
    absent = PlacedService("db", is_here=False, data=("data",)), PlacedService("job", is_here=False)
    place(host, make_placement(services=(PlacedService("web"), *absent)))
    create(host, service, name="web-wrong", owner=owner)
    with pytest.raises(RefusedError, match=reason):
        host.docker.start("web-wrong")
    run(host, "web")
    run(host, "job")
    host.docker.run("plain", "shop")
    assert list_running(host) == ["job", "plain", "web"]
    host.ask_router(remove_placement("shop"))
    host.docker.start("web-wrong")


@_ENGINES
def test_an_old_copy_cannot_start_before_it_is_cut_off(host, peer, monkeypatch, version):
    host.engine.info["ServerVersion"] = version
    launch(host, peer, "db", "web")
    host.docker.stop("db", "web")
    monkeypatch.setattr("weave_cli.plugin.placements.leave_networks", lambda *_: None)
    peer.take_over("db")
    with pytest.raises(RefusedError, match="another host has taken over service db of project shop"):
        host.docker.start("db")
    host.docker.start("web")


@pytest.mark.parametrize("is_taken_over", [False, True])
def test_while_docker_starts_containers_wait_only_if_there_is_an_old_copy(host, peer, is_taken_over):
    launch(host, peer)
    place(host, make_placement("db", "web"))
    for name in ("db", "web"):
        run(host, name, restart="always")
    host.docker.stop("db", "web")
    with host.docker_restarting():
        if is_taken_over:
            peer.take_over("db")
        starts = [host.loop.create_task(host.engine.start(each)) for each in host.engine.containers.values()]
        host.complete(asyncio.wait(starts))
        assert [AWAITS_PLACEMENTS in str(start.exception()) for start in starts] == [is_taken_over] * 2
    host.wait(30)
    assert host.resolve("web")
    assert bool(host.resolve("db")) != is_taken_over
    assert list_networks(host, "db") == ["none" if is_taken_over else "shop"]


def test_after_a_boot_only_a_project_with_data_waits_for_an_absent_host(host, peer):
    launch(host, peer)
    host.create_network("blog")
    place(host, make_placement("db"))
    place(host, make_placement("web", project="blog"))
    run(host, "db", restart="always")
    host.docker.stop("db")
    host.complete(peer.stop())
    host.stop_router()
    host.start_router()
    run(host, "web", "blog", project="blog")
    began = host.loop.time()
    host.docker.start("db")  # it must not fail, although it waits for longer than a call may take
    assert 10 < host.loop.time() - began < 14
    assert list_running(host) == ["db", "web"]


# Guards


@pytest.mark.acts("guard a placed project")
def test_guards_are_restored_and_replace_the_former_bridge_once_it_is_unused(host):
    host.launch()
    create_bridge(host, "shop_default", Labels={PROJECT_LABEL: "shop"})
    run(host, "web", "shop_default", owner=None)
    place(host, _GUARDED)
    host.docker.stop("web")
    host.docker.remove_network("placed-here")
    assert list_guards(host) == {"placed-here": "shop"}
    host.docker.remove("web")
    assert list_guards(host) == {"placed-here": "shop", "shop_default": "shop"}


@pytest.mark.refrains("guard a placed project")
@pytest.mark.parametrize("labels", [{}, {PROJECT_LABEL: "other"}])
def test_a_foreign_network_stays_and_an_undone_project_has_no_guards(host, labels):
    host.launch()
    create_bridge(host, "shop_default", Labels=labels)
    place(host, _GUARDED)
    assert list_guards(host) == {"placed-here": "shop"}
    host.ask_router(remove_placement("shop"))
    host.docker.remove_network("placed-here")
    host.wait(60)
    assert list_guards(host) == {}
    assert [row["Driver"] for row in host.docker.list_networks("shop_default")] == ["bridge"]
