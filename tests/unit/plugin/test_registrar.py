"""Registration of containers' DNS names, also across restarts of Docker, the router and the plugin."""

from __future__ import annotations

import asyncio
import tempfile
from collections.abc import Awaitable, Callable
from contextlib import closing
from dataclasses import replace
from typing import Any

import pytest

from tests.fakes.docker_engine import FakeContainer, FakeDocker, FakeEngine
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


class Host:
    """A registrar with a fake engine and a fake router. Tests send Docker's events manually."""

    def __init__(self, router: FakeRouterApi, client: AsyncRouterClient, journal: Journal) -> None:
        self.journal = journal
        self.router = router
        self.engine = FakeEngine()
        self.engine.add_network_row("net", "weavemesh")
        self.engine.add_network_row("other", "bridge")
        self.docker = FakeDocker(self.engine)
        self.client = client
        self.monitor = RouterMonitor(client, interval_s=0.01)
        self.absent_links: set[str] = set()
        self.registrar = PluginRegistrar(self.docker, client, self.monitor, journal, DRIVERS)

    def container(self, name: str, *, address: str = "10.32.0.1", network: str = "net") -> FakeContainer:
        return self.engine.add(name, hostname=f"{name}.weave.local", addresses={network: address})

    def network_event(self, action: str, container: FakeContainer, *, driver: str = "weavemesh") -> None:
        self.registrar.on_event(
            NetworkEvent(action=action, network_id="net", driver=driver, container_id=container.id)
        )

    def container_event(self, action: str, container: FakeContainer) -> None:
        self.registrar.on_event(ContainerEvent(action=action, container_id=container.id))

    def start(self, container: FakeContainer) -> None:
        """Send the events in Docker's order: connect, then start."""
        self.network_event("connect", container)
        self.container_event("start", container)

    def end(self, container: FakeContainer) -> None:
        """Send the events in Docker's order: die, then disconnect."""
        container.is_running = False
        self.container_event("die", container)
        self.network_event("disconnect", container)

    async def wait_for_first_sync(self) -> None:
        await until(lambda: "list containers" in self.engine.queries)

    async def wait_for_names(self, container: FakeContainer, *names: str) -> None:
        await until(lambda: self.router.fqdns(container.id) == sorted(names))


def wanted_names(container: RunningContainer) -> set[DnsName]:
    networks = {"net": None, "net2": None}
    return {
        name
        for endpoint in container.endpoints
        for name in make_endpoint_names(container, endpoint, networks, "weave.local.")
    }


def with_host(scenario: Callable[[Host], Awaitable[None]]) -> None:
    async def run(journal: Journal) -> None:
        async with running_router() as router, AsyncRouterClient(router.address) as client:
            host = Host(router, client, journal)
            patch.setattr(
                "weave_cli.plugin.registrar.is_link_present", lambda name: name not in host.absent_links
            )
            patch.setattr("weave_cli.attach.registrar.registrar._RETRY_S", 0.01)
            tasks = [asyncio.create_task(host.monitor.run()), asyncio.create_task(host.registrar.run())]
            try:
                async with asyncio.timeout(20):
                    await until(lambda: host.monitor.contact)
                    await scenario(host)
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
    assert own == expected & {"c.weave.local."}, "reverse lookups return the hostname"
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
    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        host.end(container)
        await host.wait_for_names(container)

    with_host(scenario)


def test_names_on_a_host_local_network_are_registered_as_local() -> None:
    """The addresses come from Docker, and other hosts may have given them to other containers."""

    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        host.engine.add_network_row("shop", "weave", config=[{"Subnet": "172.20.0.0/16"}])
        host.engine.network_rows[-1]["Scope"] = "local"
        both = host.container("both")
        both.addresses["shop"] = "172.20.0.2"
        host.registrar.on_event(
            NetworkEvent(action="connect", network_id="shop", driver="weave", container_id=both.id)
        )
        host.start(both)
        await host.wait_for_names(both, "both.weave.local.=10.32.0.1", "both.weave.local.=172.20.0.2")
        assert host.router.local_subnets == {parse_address("172.20.0.2"): "172.20.0.0/16"}
        host.registrar.resync()
        host.router.restart_forgetting_names()
        await host.wait_for_names(both, "both.weave.local.=10.32.0.1", "both.weave.local.=172.20.0.2")
        assert host.router.local_subnets == {parse_address("172.20.0.2"): "172.20.0.0/16"}
        host.end(both)
        await host.wait_for_names(both)

    with_host(scenario)


_SHOP = (parse_any_cidr("fd00::/64"), parse_cidr("10.40.0.0/16"))


@pytest.mark.parametrize(
    ("fields", "subnets"),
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
def test_which_networks_exist_on_one_host_only(fields: dict[str, Any], subnets: LocalSubnets) -> None:
    engine = FakeEngine()
    engine.add_network_row("bridge", "bridge")
    engine.add_network_row("shop", "weave", config=[{"Subnet": "fd00::/64"}, {"Subnet": "10.40.7.1/16"}])
    engine.network_rows[-1].update({"Scope": "local", **fields})
    assert list_scopes(engine.client, ("weave", "weavemesh", "weave:swarm")) == {"shop": subnets}


def test_ignores_containers_on_other_drivers_networks() -> None:
    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        foreign = host.container("foreign", network="other")
        host.network_event("connect", foreign, driver="bridge")
        host.container_event("start", foreign)
        ours = host.container("ours")
        host.start(ours)
        await host.wait_for_names(ours, "ours.weave.local.=10.32.0.1")
        assert f"inspect {foreign.id[-2:]}" not in host.engine.queries
        assert host.engine.queries.count(f"inspect {ours.id[-2:]}") == 1

    with_host(scenario)


def test_ignores_containers_that_end_immediately() -> None:
    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        short, stays = host.container("short"), host.container("stays", address="10.32.0.2")
        host.start(short)
        host.end(short)
        host.container_event("destroy", short)
        host.start(stays)
        await host.wait_for_names(stays, "stays.weave.local.=10.32.0.2")
        await until(lambda: f"DELETE /name/{short.id}" in host.router.requests)
        assert f"inspect {short.id[-2:]}" not in host.engine.queries
        # Its die and destroy events cause only one request.
        assert host.router.requests.count(f"DELETE /name/{short.id}") == 1

    with_host(scenario)


def test_starting_container_does_not_delay_others() -> None:
    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        named = host.container("named")
        host.start(named)
        await host.wait_for_names(named, "named.weave.local.=10.32.0.1")
        starting = host.container("starting", address="10.32.0.2")
        done = host.engine.queries = host.router.requests
        host.start(starting)
        named.is_running = False
        host.container_event("die", named)
        await host.wait_for_names(starting, "starting.weave.local.=10.32.0.2")
        assert done.index(f"DELETE /name/{named.id}") < done.index(f"inspect {starting.id[-2:]}")

    with_host(scenario)


def test_immediate_restart_keeps_the_name() -> None:
    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        container = host.container("a")
        host.start(container)
        host.container_event("die", container)
        host.network_event("disconnect", container)
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        await until(lambda: f"DELETE /name/{container.id}" in host.router.requests)
        await asyncio.sleep(0.6)  # no delayed removal from the first run follows
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")

    with_host(scenario)


def test_connecting_a_running_container_registers_its_name() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("late")
        host.network_event("connect", container)
        await host.wait_for_names(container, "late.weave.local.=10.32.0.1")
        container.addresses.clear()
        host.network_event("disconnect", container)
        await host.wait_for_names(container)

    with_host(scenario)


def test_stale_names_are_removed_at_startup() -> None:
    """A name from `weave dns-add` stays."""

    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        host.router.add_name(container.id, "10.32.0.1", "given.weave.local.")
        container.addresses.clear()  # without an event
        later = PluginRegistrar(host.docker, host.client, host.monitor, host.journal, DRIVERS)
        task = asyncio.create_task(later.run())
        later.resync()
        await host.wait_for_names(container, "given.weave.local.=10.32.0.1")
        await until(lambda: host.journal.list_names() == [])
        task.cancel()

    with_host(scenario)


def test_a_network_that_docker_failed_to_connect_gives_no_name() -> None:
    """Docker lists the network and the address nevertheless."""

    async def scenario(host: Host) -> None:
        host.engine.add_network_row("shop", "weave")
        container = host.container("a")
        container.addresses["shop"] = "10.31.1.1"  # which would be registered first
        host.absent_links.add(host_link("shop-a"))
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")

    with_host(scenario)


def test_a_container_that_loses_an_address_loses_all_names_for_it() -> None:
    """Including names from `weave dns-add`: another container may get the address."""

    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        host.router.add_name(container.id, "10.32.0.1", "given.weave.local.")
        container.addresses["net"] = "10.32.0.2"
        host.network_event("disconnect", container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.2")

    with_host(scenario)


def test_rename_changes_only_the_container_name() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("old")
        container.hostname = "host.weave.local"
        host.start(container)
        await host.wait_for_names(container, "host.weave.local.=10.32.0.1", "old.weave.local.=10.32.0.1")
        container.name = "new"
        host.container_event("rename", container)
        await host.wait_for_names(container, "host.weave.local.=10.32.0.1", "new.weave.local.=10.32.0.1")

    with_host(scenario)


def test_router_restart_registers_all_names_again() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        host.router.restart_forgetting_names()
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        await host.router.stop()
        await until(lambda: host.monitor.contact is None)
        host.router.names.clear()
        await host.router.start()
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")

    with_host(scenario)


def test_container_stopped_during_router_outage_loses_its_names() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        await host.router.stop()
        container.is_running = False
        host.container_event("die", container)
        await until(lambda: host.monitor.contact is None)
        await host.router.start()
        await host.wait_for_names(container)

    with_host(scenario)


def test_restarted_router_is_notified_of_containers_that_stopped_meanwhile() -> None:
    """It has lost the name, but still serves names from before its restart for a while."""

    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.start(container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")
        await host.router.stop()
        host.end(container)
        await until(lambda: host.monitor.contact is None)
        host.router.names.clear()
        host.router.requests.clear()
        await host.router.start()
        await until(lambda: f"DELETE /name/{container.id}" in host.router.requests)

    with_host(scenario)


def test_new_subscription_triggers_resync() -> None:
    async def scenario(host: Host) -> None:
        dead, unseen = host.container("dead"), host.container("unseen", address="10.32.0.2")
        host.router.add_name(dead.id, "10.32.0.1", "dead.weave.local.")
        dead.is_running = False
        host.registrar.resync()
        await host.wait_for_names(unseen, "unseen.weave.local.=10.32.0.2")
        await host.wait_for_names(dead)

    with_host(scenario)


def test_container_connected_before_subscription_is_registered_at_start() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("a")
        container.is_running = False
        host.registrar.on_subscribed()
        await until(lambda: host.engine.queries.count("list containers") == 2)
        container.is_running = True
        host.container_event("start", container)
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")

    with_host(scenario)


def test_foreign_names_are_kept() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("a")
        remote = "f" * 64
        host.router.add_name(container.id, "10.32.0.1", "by-hand.weave.local.")
        host.router.add_name(remote, "10.32.0.9", "far.weave.local.", origin=OTHER_ORIGIN)
        host.router.add_name("weave:extern", "10.1.1.1", "printer.weave.local.")
        host.router.add_name("weave:expose", "10.32.0.8", "host.weave.local.")
        host.registrar.resync()
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1", "by-hand.weave.local.=10.32.0.1")
        assert host.router.fqdns(remote) == ["far.weave.local.=10.32.0.9"]
        assert host.router.fqdns("weave:extern") == ["printer.weave.local.=10.1.1.1"]
        assert host.router.fqdns("weave:expose") == ["host.weave.local.=10.32.0.8"]

    with_host(scenario)


def test_failed_docker_requests_are_retried() -> None:
    async def scenario(host: Host) -> None:
        container = host.container("a")
        host.docker.is_away = True
        host.start(container)
        await asyncio.sleep(0.05)
        assert host.router.names == set()
        host.docker.is_away = False
        await host.wait_for_names(container, "a.weave.local.=10.32.0.1")

    with_host(scenario)


def test_does_nothing_without_weavedns() -> None:
    async def scenario(host: Host) -> None:
        await host.wait_for_first_sync()  # that comparison began with weaveDNS
        host.router.domain = None
        await until(lambda: host.monitor.contact and host.monitor.contact.domain is None)
        host.start(host.container("a"))
        host.registrar.resync()
        await asyncio.sleep(0.05)
        assert host.router.names == set()
        assert not any(request.startswith("PUT") for request in host.router.requests)

    with_host(scenario)


def test_attached_container_keeps_names_after_router_restart() -> None:
    async def scenario(host: Host) -> None:
        container = host.engine.add("a", hostname="a", domainname="weave.local", pid=7)
        host.engine.add("bare", hostname="bare.weave.local")
        host.router.owned[container.id] = [parse_cidr("10.2.1.1/24"), parse_cidr("10.32.0.9/12")]
        names = ("a.weave.local.=10.2.1.1", "a.weave.local.=10.32.0.9")
        host.registrar.resync()
        await host.wait_for_names(container, *names)
        host.router.restart_forgetting_names()
        await host.wait_for_names(container, *names)
        assert len(host.router.names) == 2

    with_host(scenario)


def test_names_from_commands_follow_stop_and_start() -> None:
    async def scenario(host: Host) -> None:
        container = host.engine.add("a", hostname="a.weave.local", pid=7)
        host.router.owned[container.id] = [parse_cidr("10.2.1.1/24")]
        host.router.add_name(container.id, "10.2.1.1", "a.weave.local.")
        host.router.add_name(container.id, "10.2.1.1", "by-hand.weave.local.")
        host.container_event("die", container)
        await host.wait_for_names(container)
        # The command that restarted it registered the name before the die event arrived.
        host.container_event("start", container)
        await host.wait_for_names(container, "a.weave.local.=10.2.1.1")
        container.is_running = False
        host.container_event("die", container)
        host.container_event("destroy", container)
        await host.wait_for_names(container)

    with_host(scenario)


def test_connection_that_is_rolled_back_after_a_restart_of_the_plugin_loses_its_name(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("weave_cli.plugin.registrar._ROLLBACK_S", 0.5)

    async def scenario(host: Host) -> None:
        box = host.container("box")
        host.registrar.on_subscribed()
        await host.wait_for_names(box, "box.weave.local.=10.32.0.1")
        await asyncio.sleep(0.2)  # lets other comparisons finish
        # Docker sends no disconnect event, and still lists the address.
        host.absent_links.add(host_link(f"net-{box.name}"))
        await host.wait_for_names(box)

    with_host(scenario)
