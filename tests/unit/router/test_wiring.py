"""Several whole routers, with a slow start, a failing store, and hosts that are silent, absent or revoked."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

import pytest

from tests.fakes.assembled_routers import UNDERLAY_MTU, Host, Mesh
from tests.fakes.until import until
from weave_cli.base.errors import StoreError
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD
from weave_cli.router import pump
from weave_cli.router.discovery import subsystem as discovery
from weave_cli.router.ipam import address_recovery
from weave_cli.router.members import storage, upkeep
from weave_cli.router_api.discovery_settings import NetworkSettings

pytestmark = pytest.mark.timeout(60)

_TIMER_S: Final = 0.02
_SHOP: Final = NetworkSettings("shop", ("traefik.",))
_WEB: Final = {"traefik.http.services.web.loadbalancer.server.port": "80"}


@pytest.fixture
def mesh(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Mesh:
    for module, name in ((upkeep, "_STABLE_S"), (pump, "_RETRY_S"), (discovery, "_NOTICE_S")):
        monkeypatch.setattr(module, name, _TIMER_S)
    monkeypatch.setattr(upkeep, "_TARGET_S", 5 * _TIMER_S)
    directory: Path = tmp_path_factory.mktemp("mesh")  # short, for the paths of sockets
    return Mesh(directory, monkeypatch)


async def let_timers_run() -> None:
    """Give the routers time for something that must not happen."""
    for _ in range(15):
        await asyncio.sleep(_TIMER_S)


async def connect(first: Host, *others: Host, is_encrypted: bool = False) -> None:
    """Start the hosts, and give each a share of the range."""
    if is_encrypted:
        first.use_password()
    await first.start()
    await first.allocate("first")
    for host in others:
        if is_encrypted:
            first.admit(host)
        await host.start(first.address)
        await host.allocate("first")
    hosts = (first, *others)
    await until(lambda: all(len(host.list_owners()) == len(hosts) for host in hosts))
    await until(lambda: all(host.reaches(other) for host in hosts for other in hosts))


def list_stored_targets(host: Host) -> list[str] | None:
    return host.router._context.store.targets()


def list_names(host: Host) -> set[str]:
    return {entry["Hostname"].partition(".")[0] for entry in host.router.report()["DNS"]["Entries"] or ()}


# A slow start


async def test_slow_start_neither_dials_members_nor_erases_the_target(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, home):
        await connect(server, home, is_encrypted=True)
        await home.stop()
        await until(lambda: not server.reaches(home))
        connections = server.router._peers.runner.transport._next_number
        server.router._peers.runner.transport.dial = lambda *_: None  # home is behind NAT

        home.may_finish_start.clear()
        await home.start("--resume")
        await let_timers_run()
        assert list_stored_targets(home) == [server.address]
        assert server.router._peers.runner.transport._next_number == connections
        await home.finish_start()
        await until(lambda: home.reaches(server))
        await let_timers_run()
        assert list_stored_targets(home) == home.router.report()["Router"]["Targets"] == [server.address]


async def test_member_that_is_found_during_a_slow_lookup_stays_a_target(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, home):
        await connect(server, home, is_encrypted=True)
        await home.stop()
        server.router._peers.runner.transport.dial = lambda *_: None
        home.may_finish_start.clear()
        await home.start("--resume")
        home.router._peers.targets.resolve = lambda _: asyncio.Future()
        home.may_finish_start.set()
        await until(lambda: home.reaches(server))
        await let_timers_run()
        assert list_stored_targets(home) == home.router._peers.targets.wanted() == [server.address]


async def test_found_member_is_stored_only_if_the_user_connects_to_it(mesh: Mesh) -> None:
    async with mesh.hosts(3) as (host, found, chosen):
        await host.start()
        targets = host.router._peers.targets
        for other in (found, chosen):
            targets.connect_briefly(other.address, 1.0)
        await host.router.connect([chosen.address], replace=False)
        assert list_stored_targets(host) == [chosen.address]
        await until(lambda: found.address not in targets.wanted())
        await let_timers_run()
        assert list_stored_targets(host) == targets.wanted() == [chosen.address]


async def test_new_database_waits_for_its_former_peers_however_slow_the_start(
    mesh: Mesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with mesh.hosts(2) as (server, home):
        await server.start()
        taken = await server.allocate("first")
        monkeypatch.setattr(address_recovery, "_had_peers", lambda: True)
        monkeypatch.setattr(address_recovery, "_PEER_WAIT_S", _TIMER_S)
        home.may_finish_start.clear()
        await home.start()
        request = asyncio.create_task(home.allocate("first"))
        await let_timers_run()
        assert not request.done()

        monkeypatch.setattr(address_recovery, "_PEER_WAIT_S", 3600)
        await home.finish_start()
        await let_timers_run()
        assert not request.done()
        await server.router.connect([home.address], replace=False)
        assert await request != taken


async def test_wait_for_former_peers_ends(mesh: Mesh, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(address_recovery, "_had_peers", lambda: True)
    monkeypatch.setattr(address_recovery, "_PEER_WAIT_S", _TIMER_S)
    async with mesh.hosts(1) as (host,):
        await host.start()
        assert await host.allocate("first") == parse_cidr("10.32.0.1/12")


# A failing store


async def test_full_disk_keeps_routes_names_and_listings(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, home):
        await connect(server, home, is_encrypted=True)
        await home.run_container("site")
        await server.router.discovery.enable("shop", _SHOP)
        home.set_writable(False)
        await server.stop()
        await until(lambda: "Storage" in home.router.report())
        await server.start("--resume")
        await server.run_container("front")

        await until(lambda: server.reaches(home) and home.reaches(server))
        await until(lambda: server.list_discovered() == {"front", "site"})
        await until(lambda: list_names(server) == list_names(home) == {"front", "site"})
        assert server.router.discovery.list_networks()[0]["missingHosts"] == []
        with pytest.raises(StoreError):
            await home.allocate("second")
        home.set_writable(True)
        await home.allocate("second")
        assert "Storage" not in home.router.report()


async def test_unwritable_member_file_is_reported_and_matters_only_after_a_change(
    mesh: Mesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise StoreError("cannot write members.json")

    async with mesh.hosts(2) as (server, home):
        await connect(server, home, is_encrypted=True)
        await server.stop()
        monkeypatch.setattr(storage, "write_secret_file", refuse)
        await server.start("--resume")
        await server.allocate("second")
        assert server.router.members is not None
        with pytest.raises(StoreError):
            await server.router.members.invite(uses=1, lifetime_s=60, addresses=(), dial="")
        assert server.router.report()["Storage"]["Error"] == "cannot write members.json"
        monkeypatch.setattr(storage, "write_secret_file", lambda *_: None)


async def test_full_disk_grants_no_addresses_until_they_are_stored(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, home):
        await connect(server, home)
        subnet = Cidr((await server.allocate("first")).address + (1 << 16) - 1, 24)
        assert home.router._ipam is not None
        allocator = home.router._ipam.allocator
        assert allocator.ring.owner_of(subnet.address) == server.name
        server.set_writable(False)
        request = asyncio.create_task(home.allocate("second", subnet))
        await until(lambda: "Storage" in server.router.report())
        owned = allocator.count_owned()
        await let_timers_run()
        assert not request.done() and allocator.count_owned() == owned
        server.set_writable(True)
        assert (await request).address in subnet.network


async def test_new_host_does_not_divide_the_range_of_a_host_with_a_full_disk(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, new):
        await server.start()
        taken = await server.allocate("first")
        await new.start()
        server.set_writable(False)
        await server.router.connect([new.address], replace=False)
        await until(lambda: new.router._context.node.connections())
        await let_timers_run()
        request = asyncio.create_task(new.allocate("first"))
        await let_timers_run()
        assert not request.done()
        server.set_writable(True)
        assert await request != taken


# Other hosts


async def test_silent_host_keeps_only_the_containers_without_a_substitute(mesh: Mesh) -> None:
    async with mesh.hosts(2) as (server, home):
        await connect(server, home, is_encrypted=True)
        await server.run_container("web1", _WEB)
        await home.run_container("web2", _WEB)
        await home.run_container("blog")
        await server.router.discovery.enable("shop", _SHOP)
        await until(lambda: server.list_discovered() == {"web1", "web2", "blog"})

        server.hear_nothing_from(home)
        await until(lambda: server.list_discovered() == {"web1", "blog"})
        await let_timers_run()
        assert server.list_discovered() == {"web1", "blog"}
        assert server.router.discovery.list_networks()[0]["missingHosts"] == []


async def test_revoked_host_leaves_discovery_at_once_but_keeps_its_addresses_while_an_owner_is_absent(
    mesh: Mesh,
) -> None:
    async with mesh.hosts(3) as (server, revoked, absent):
        await connect(server, revoked, absent, is_encrypted=True)
        await revoked.run_container("site")
        await server.router.discovery.enable("shop", _SHOP)
        await until(lambda: server.list_discovered() == {"site"})
        await absent.stop()
        await until(lambda: not server.router._context.node.is_known(absent.name))

        assert server.router.members is not None
        assert server.router.members.revoke(revoked.nickname, force=True, dry_run=False)["isDone"]
        async with asyncio.timeout(20):  # the listing of a stopped router would stay for 30 s
            await until(lambda: server.list_discovered() == set())
        await let_timers_run()
        assert revoked.name in server.list_owners()
        await absent.start("--resume")
        await until(lambda: revoked.name not in server.list_owners())


async def test_ipv6_between_hosts_lowers_the_mtu(mesh: Mesh) -> None:
    def read_narrowest(host: Host) -> int:
        return host.router.report()["Router"]["Mtu"]["Narrowest"]

    async with mesh.hosts(2) as (one, two):
        await one.start("--host=::")
        assert read_narrowest(one) == UNDERLAY_MTU - VXLAN_OVERHEAD
        await two.start("--host=::1", f"--port={mesh.port + 1}", f"[::1]:{mesh.port}")
        expected = UNDERLAY_MTU - VXLAN_OVERHEAD - IPV6_OVERHEAD
        await until(lambda: read_narrowest(one) == one.router.report()["Router"]["Mtu"]["Value"] == expected)
