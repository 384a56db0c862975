"""Containers become DNS names: which ones, and that they stay right whatever goes away and comes back."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import replace
from typing import Any

import pytest

from tests.fakes.attached_engine import FakeAttached, FakeDocker, FakeEngine
from tests.fakes.router_api import OTHER_ORIGIN, FakeRouterApi, running_router
from tests.fakes.until import until
from weave_cli.attach.registrar.dns_names import DnsName
from weave_cli.attach.registrar.router_monitor import RouterMonitor
from weave_cli.engine.events import ContainerEvent, NetworkEvent, read_event
from weave_cli.engine.facts import NetworkEndpoint, RunningContainer
from weave_cli.net.addresses import format_address, parse_address, parse_any_cidr, parse_cidr
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import host_link
from weave_cli.plugin.registrar import LocalSubnets, PluginRegistrar, list_scopes, make_endpoint_names
from weave_cli.router_api.aio import AsyncRouterClient

DRIVERS = ("weavemesh", "weave")


class Watched:
    """A watcher between a fake engine and a fake router, with Docker's events by hand."""

    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient, journal: Journal) -> None:
        self.journal = journal
        self.router = router
        self.engine = FakeEngine()
        self.engine.add_network("net", "weavemesh")
        self.engine.add_network("other", "bridge")
        self.docker = FakeDocker(self.engine)
        self.client = client
        self.monitor = RouterMonitor(client, interval_s=0.01)
        self.absent_links: set[str] = set()
        self.registrar = PluginRegistrar(self.docker, client, self.monitor, journal, DRIVERS)

    def container(self, name: str, *, address: str = "10.32.0.1", network: str = "net") -> FakeAttached:
        return self.engine.add(name, hostname=f"{name}.weave.local", addresses={network: address})

    def network_event(self, action: str, container: FakeAttached, *, driver: str = "weavemesh") -> None:
        self.registrar.on_event(
            NetworkEvent(action=action, network_id="net", driver=driver, container_id=container.id)
        )

    def container_event(self, action: str, container: FakeAttached) -> None:
        self.registrar.on_event(ContainerEvent(action=action, container_id=container.id))

    def start(self, container: FakeAttached) -> None:
        """As Docker tells of it: connect, then start."""
        self.network_event("connect", container)
        self.container_event("start", container)

    def end(self, container: FakeAttached) -> None:
        """As Docker tells of it: death, then disconnection."""
        container.is_running = False
        self.container_event("die", container)
        self.network_event("disconnect", container)

    async def has_looked(self) -> None:
        """The look at everything, with which it begins, is over."""
        await until(lambda: "list containers" in self.engine.calls)

    async def has(self, container: FakeAttached, *names: str) -> None:
        await until(lambda: self.router.fqdns(container.id) == sorted(names))


def wanted_names(container: RunningContainer) -> set[DnsName]:
    networks = {"net": None, "net2": None}
    return {
        name
        for one in container.endpoints
        for name in make_endpoint_names(container, one, networks, "weave.local.")
    }


def watching(scenario: Callable[[Watched], Awaitable[None]]) -> None:
    async def run(journal: Journal) -> None:
        async with running_router() as router, AsyncRouterClient(router.address) as client:
            watched = Watched(router, client, journal)
            patch.setattr(
                "weave_cli.plugin.registrar.is_link_present", lambda name: name not in watched.absent_links
            )
            patch.setattr("weave_cli.attach.registrar.registrar._RETRY_S", 0.01)
            tasks = [asyncio.create_task(watched.monitor.run()), asyncio.create_task(watched.registrar.run())]
            try:
                async with asyncio.timeout(20):
                    await until(lambda: watched.monitor.contact)
                    await scenario(watched)
            finally:
                for task in tasks:
                    task.cancel()

    with (
        tempfile.TemporaryDirectory() as directory,
        closing(Journal(f"{directory}/plugin.db")) as journal,
        pytest.MonkeyPatch.context() as patch,
    ):
        asyncio.run(run(journal))


@pytest.mark.parametrize(
    ("hostname", "domainname", "aliases", "expected"),
    [
        ("c.weave.local", "", (), {"c.weave.local.", "box.weave.local."}),
        ("c", "weave.local", (), {"c.weave.local.", "box.weave.local."}),
        ("C", "Weave.Local.", (), {"c.weave.local.", "box.weave.local."}),
        ("0a1b2c3d4e5f", "", ("0a1b2c3d4e5f", "al"), {"box.weave.local."}),
        ("c", "example.org", ("al.weave.local",), {"al.weave.local.", "box.weave.local."}),
        (".weave.local", "", ("weave.local",), {"box.weave.local."}),
    ],
)
def test_container_gets_names_within_the_domain(
    hostname: str, domainname: str, aliases: tuple[str, ...], expected: set[str]
) -> None:
    container = RunningContainer(
        id="a" * 64,
        name="box",
        hostname=hostname,
        domainname=domainname,
        network_mode="net",
        hosts_path="",
        pid=1,
        endpoints=(
            NetworkEndpoint(id="one", network_id="net", address="10.32.0.1", aliases=aliases),
            NetworkEndpoint(id="two", network_id="net2", address="", aliases=("late.weave.local",)),
            NetworkEndpoint(
                id="three", network_id="bridge", address="172.17.0.2", aliases=("no.weave.local",)
            ),
        ),
    )
    names = wanted_names(container)
    assert {name.fqdn for name in names} == expected
    tasks = wanted_names(replace(container, service="web"))
    assert {name.fqdn for name in tasks} == expected | {"web.weave.local."}
    own = {name.fqdn for name in tasks if name.is_hostname}
    assert own == expected & {"c.weave.local."}, "reverse look-ups are answered with it"
    assert {format_address(name.address) for name in names} == {"10.32.0.1"}


def test_docker_events_are_parsed() -> None:
    connect = {
        "Type": "network",
        "Action": "connect",
        "Actor": {"ID": "n1", "Attributes": {"container": "c1", "name": "weave", "type": "weavemesh"}},
    }
    die = {"Type": "container", "Action": "die", "Actor": {"ID": "c1", "Attributes": {"exitCode": "0"}}}
    assert read_event(connect) == NetworkEvent(
        action="connect", network_id="n1", driver="weavemesh", container_id="c1"
    )
    assert read_event(die) == ContainerEvent(action="die", container_id="c1", exit_status=0)
    assert read_event({"Type": "plugin", "Action": "enable"}) is None
    assert read_event({"Type": "container"}) == ContainerEvent(action="", container_id="")


def test_names_are_removed_with_their_container() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        watched.end(container)
        await watched.has(container)

    watching(scenario)


def test_names_on_a_network_of_one_host_are_told_as_such() -> None:
    """The addresses come from Docker, and other hosts may have given them to other containers."""

    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        watched.engine.add_network("shop", "weave", config=[{"Subnet": "172.20.0.0/16"}])
        watched.engine.networks[-1]["Scope"] = "local"
        both = watched.container("both")
        both.addresses["shop"] = "172.20.0.2"
        watched.registrar.on_event(
            NetworkEvent(action="connect", network_id="shop", driver="weave", container_id=both.id)
        )
        watched.start(both)
        await watched.has(both, "both.weave.local.=10.32.0.1", "both.weave.local.=172.20.0.2")
        assert watched.router.local_subnets == {parse_address("172.20.0.2"): "172.20.0.0/16"}
        watched.registrar.resync()
        watched.router.restart_forgetting_names()
        await watched.has(both, "both.weave.local.=10.32.0.1", "both.weave.local.=172.20.0.2")
        assert watched.router.local_subnets == {parse_address("172.20.0.2"): "172.20.0.0/16"}
        watched.end(both)
        await watched.has(both)

    watching(scenario)


_SHOP = (parse_any_cidr("fd00::/64"), parse_cidr("10.40.0.0/16"))


@pytest.mark.parametrize(
    ("facts", "subnets"),
    [
        ({}, _SHOP),
        ({"Scope": "global"}, None),
        ({"Options": {"works.weave.network": "mall"}}, None),
        ({"Options": {"works.weave.isolated": "false"}}, None),
        ({"Options": {"works.weave.multicast": "true"}}, _SHOP),
        ({"Driver": "weavemesh"}, None),
        ({"Driver": "weave:swarm", "Scope": "swarm"}, None),
    ],
)
def test_which_networks_exist_on_one_host_only(facts: dict[str, Any], subnets: LocalSubnets) -> None:
    engine = FakeEngine()
    engine.add_network("bridge", "bridge")
    engine.add_network("shop", "weave", config=[{"Subnet": "fd00::/64"}, {"Subnet": "10.40.7.1/16"}])
    engine.networks[-1].update({"Scope": "local", **facts})
    assert list_scopes(engine.client, ("weave", "weavemesh", "weave:swarm")) == {"shop": subnets}


def test_ignores_containers_on_other_drivers_networks() -> None:
    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        foreign = watched.container("foreign", network="other")
        watched.network_event("connect", foreign, driver="bridge")
        watched.container_event("start", foreign)
        ours = watched.container("ours")
        watched.start(ours)
        await watched.has(ours, "ours.weave.local.=10.32.0.1")
        assert f"inspect {foreign.id[-2:]}" not in watched.engine.calls
        assert watched.engine.calls.count(f"inspect {ours.id[-2:]}") == 1

    watching(scenario)


def test_ignores_containers_that_end_immediately() -> None:
    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        short, stays = watched.container("short"), watched.container("stays", address="10.32.0.2")
        watched.start(short)
        watched.end(short)
        watched.container_event("destroy", short)
        watched.start(stays)
        await watched.has(stays, "stays.weave.local.=10.32.0.2")
        await until(lambda: f"DELETE /name/{short.id}" in watched.router.requests)
        assert f"inspect {short.id[-2:]}" not in watched.engine.calls
        # Its death and its removal are one to the router.
        assert watched.router.requests.count(f"DELETE /name/{short.id}") == 1

    watching(scenario)


def test_starting_container_does_not_delay_others() -> None:
    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        named = watched.container("named")
        watched.start(named)
        await watched.has(named, "named.weave.local.=10.32.0.1")
        starting = watched.container("starting", address="10.32.0.2")
        done = watched.engine.calls = watched.router.requests
        watched.start(starting)
        named.is_running = False
        watched.container_event("die", named)
        await watched.has(starting, "starting.weave.local.=10.32.0.2")
        assert done.index(f"DELETE /name/{named.id}") < done.index(f"inspect {starting.id[-2:]}")

    watching(scenario)


def test_immediate_restart_keeps_the_name() -> None:
    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        container = watched.container("a")
        watched.start(container)
        watched.container_event("die", container)
        watched.network_event("disconnect", container)
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        await until(lambda: f"DELETE /name/{container.id}" in watched.router.requests)
        await asyncio.sleep(0.6)  # the withdrawal of the first life does not come now
        await watched.has(container, "a.weave.local.=10.32.0.1")

    watching(scenario)


def test_connecting_a_running_container_registers_its_name() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("late")
        watched.network_event("connect", container)
        await watched.has(container, "late.weave.local.=10.32.0.1")
        container.addresses.clear()
        watched.network_event("disconnect", container)
        await watched.has(container)

    watching(scenario)


def test_stale_names_are_removed_at_startup() -> None:
    """But not one that an operator gave."""

    async def scenario(watched: Watched) -> None:
        await watched.has_looked()
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        watched.router.add_name(container.id, "10.32.0.1", "given.weave.local.")
        container.addresses.clear()  # and nobody tells this watcher
        later = PluginRegistrar(watched.docker, watched.client, watched.monitor, watched.journal, DRIVERS)
        task = asyncio.create_task(later.run())
        later.resync()
        await watched.has(container, "given.weave.local.=10.32.0.1")
        await until(lambda: watched.journal.list_names() == [])
        task.cancel()

    watching(scenario)


def test_a_network_that_docker_failed_to_connect_gives_no_name() -> None:
    """Docker lists the network and the address all the same."""

    async def scenario(watched: Watched) -> None:
        watched.engine.add_network("shop", "weave")
        container = watched.container("a")
        container.addresses["shop"] = "10.31.1.1"  # which would be registered first
        watched.absent_links.add(host_link("shop-a"))
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")

    watching(scenario)


def test_a_container_that_loses_an_address_loses_all_names_for_it() -> None:
    """Also one that an operator gave: another container may get the address."""

    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        watched.router.add_name(container.id, "10.32.0.1", "given.weave.local.")
        container.addresses["net"] = "10.32.0.2"
        watched.network_event("disconnect", container)
        await watched.has(container, "a.weave.local.=10.32.0.2")

    watching(scenario)


def test_rename_changes_only_the_container_name() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("old")
        container.hostname = "host.weave.local"
        watched.start(container)
        await watched.has(container, "host.weave.local.=10.32.0.1", "old.weave.local.=10.32.0.1")
        container.name = "new"
        watched.container_event("rename", container)
        await watched.has(container, "host.weave.local.=10.32.0.1", "new.weave.local.=10.32.0.1")

    watching(scenario)


def test_router_restart_registers_all_names_again() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        watched.router.restart_forgetting_names()
        await watched.has(container, "a.weave.local.=10.32.0.1")
        await watched.router.stop()
        await until(lambda: watched.monitor.contact is None)
        watched.router.names.clear()
        await watched.router.start()
        await watched.has(container, "a.weave.local.=10.32.0.1")

    watching(scenario)


def test_container_stopped_during_router_outage_loses_its_names() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        await watched.router.stop()
        container.is_running = False
        watched.container_event("die", container)
        await until(lambda: watched.monitor.contact is None)
        await watched.router.start()
        await watched.has(container)

    watching(scenario)


def test_restarted_router_is_told_of_containers_that_ended_meanwhile() -> None:
    """It has no such name any more, but answers with former ones for a while."""

    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.start(container)
        await watched.has(container, "a.weave.local.=10.32.0.1")
        await watched.router.stop()
        watched.end(container)
        await until(lambda: watched.monitor.contact is None)
        watched.router.names.clear()
        watched.router.requests.clear()
        await watched.router.start()
        await until(lambda: f"DELETE /name/{container.id}" in watched.router.requests)

    watching(scenario)


def test_new_subscription_triggers_resync() -> None:
    async def scenario(watched: Watched) -> None:
        dead, unseen = watched.container("dead"), watched.container("unseen", address="10.32.0.2")
        watched.router.add_name(dead.id, "10.32.0.1", "dead.weave.local.")
        dead.is_running = False
        watched.registrar.resync()
        await watched.has(unseen, "unseen.weave.local.=10.32.0.2")
        await watched.has(dead)

    watching(scenario)


def test_container_connected_before_subscription_is_registered_at_start() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        container.is_running = False
        watched.registrar.on_subscribed()
        await until(lambda: watched.engine.calls.count("list containers") == 2)
        container.is_running = True
        watched.container_event("start", container)
        await watched.has(container, "a.weave.local.=10.32.0.1")

    watching(scenario)


def test_foreign_names_are_kept() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        stranger = "f" * 64
        watched.router.add_name(container.id, "10.32.0.1", "by-hand.weave.local.")
        watched.router.add_name(stranger, "10.32.0.9", "far.weave.local.", origin=OTHER_ORIGIN)
        watched.router.add_name("weave:extern", "10.1.1.1", "printer.weave.local.")
        watched.router.add_name("weave:expose", "10.32.0.8", "host.weave.local.")
        watched.registrar.resync()
        await watched.has(container, "a.weave.local.=10.32.0.1", "by-hand.weave.local.=10.32.0.1")
        assert watched.router.fqdns(stranger) == ["far.weave.local.=10.32.0.9"]
        assert watched.router.fqdns("weave:extern") == ["printer.weave.local.=10.1.1.1"]
        assert watched.router.fqdns("weave:expose") == ["host.weave.local.=10.32.0.8"]

    watching(scenario)


def test_failed_docker_requests_are_retried() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.container("a")
        watched.docker.is_away = True
        watched.start(container)
        await asyncio.sleep(0.05)
        assert watched.router.names == set()
        watched.docker.is_away = False
        await watched.has(container, "a.weave.local.=10.32.0.1")

    watching(scenario)


def test_does_nothing_without_weavedns() -> None:
    async def scenario(watched: Watched) -> None:
        await watched.has_looked()  # that comparison began with weaveDNS
        watched.router.domain = None
        await until(lambda: watched.monitor.contact and watched.monitor.contact.domain is None)
        watched.start(watched.container("a"))
        watched.registrar.resync()
        await asyncio.sleep(0.05)
        assert watched.router.names == set()
        assert not any(request.startswith("PUT") for request in watched.router.requests)

    watching(scenario)


def test_attached_container_keeps_names_after_router_restart() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.engine.add("a", hostname="a", domainname="weave.local", pid=7)
        watched.engine.add("bare", hostname="bare.weave.local")
        watched.router.owned[container.id] = [parse_cidr("10.2.1.1/24"), parse_cidr("10.32.0.9/12")]
        names = ("a.weave.local.=10.2.1.1", "a.weave.local.=10.32.0.9")
        watched.registrar.resync()
        await watched.has(container, *names)
        watched.router.restart_forgetting_names()
        await watched.has(container, *names)
        assert len(watched.router.names) == 2

    watching(scenario)


def test_names_from_commands_follow_stop_and_start() -> None:
    async def scenario(watched: Watched) -> None:
        container = watched.engine.add("a", hostname="a.weave.local", pid=7)
        watched.router.owned[container.id] = [parse_cidr("10.2.1.1/24")]
        watched.router.add_name(container.id, "10.2.1.1", "a.weave.local.")
        watched.router.add_name(container.id, "10.2.1.1", "by-hand.weave.local.")
        watched.container_event("die", container)
        await watched.has(container)
        # The command that restarted it named it before we heard of the death.
        watched.container_event("start", container)
        await watched.has(container, "a.weave.local.=10.2.1.1")
        container.is_running = False
        watched.container_event("die", container)
        watched.container_event("destroy", container)
        await watched.has(container)

    watching(scenario)


def test_connection_that_is_undone_after_a_restart_of_the_plugin_loses_its_name(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("weave_cli.plugin.registrar._UNDO_S", 0.5)

    async def scenario(watched: Watched) -> None:
        box = watched.container("box")
        watched.registrar.on_subscribed()
        await watched.has(box, "box.weave.local.=10.32.0.1")
        await asyncio.sleep(0.2)  # nothing else is about to be compared
        # Docker tells of no disconnection, and goes on listing the address.
        watched.absent_links.add(host_link(f"net-{box.name}"))
        await watched.has(box)

    watching(scenario)
