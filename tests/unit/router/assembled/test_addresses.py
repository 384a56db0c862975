"""The allocator in the router: the first division, lost data, takeovers, reserves and ephemeral hosts."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import eventually, settle
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import UsageError
from weave_cli.router import assembly
from weave_cli.router.ipam import unrecorded_addresses
from weave_cli.router.ipam.messages import decode_state


async def assert_waits(request, seconds=3):
    await asyncio.sleep(seconds)
    assert not request.done()


@pytest.mark.parametrize(
    ("option", "owners"),
    [("--ipalloc-init=seed=7a::2,7a::1", 2), ("--ipalloc-init=observer", 0), ("--init-peer-count=1", 0)],
)
async def test_first_ring_follows_the_options(mesh, option, owners):
    (host,) = mesh.add_hosts(1)
    await host.start(option)
    assert len(host.list_owners()) == owners
    request = asyncio.create_task(host.allocate("web"))
    await settle()
    assert request.done() == ("observer" not in option)
    request.cancel()


async def test_connected_hosts_divide_the_range_without_a_request(mesh):
    one, two = mesh.add_hosts(2)
    await one.start()
    await two.start(one.address)
    await eventually(lambda: len(one.list_owners()) == len(two.list_owners()) == 2, 10)


async def test_host_does_not_divide_the_range_before_its_peer_is_resolved(mesh):
    one, two = mesh.add_hosts(2)
    resolved = asyncio.Event()
    mesh.hold_lookups(resolved)
    start = asyncio.create_task(two.start(one.address))
    await settle()
    request = asyncio.create_task(two.allocate("web"))
    await assert_waits(request)
    resolved.set()
    await start
    await one.start()
    assert await request != await one.allocate("web")


async def test_separate_meshes_merge_their_ranges(mesh):
    one, two = mesh.add_hosts(2)
    for host in (one, two):
        await host.start()
        await host.allocate("web")
    await two.call("DELETE", "/ip/web")
    await two.call("POST", "/connect", peer=one.address)
    await eventually(lambda: len(one.list_owners()) == len(two.list_owners()) == 2)
    assert await two.allocate("db") != await one.allocate("db")


# A router that refuses to start exits without closing its database, because that would commit its changes.
@pytest.mark.filterwarnings("ignore:unclosed database:ResourceWarning")
async def test_restart_keeps_a_shared_range_and_name(mesh, mocker):
    one, _ = await mesh.launch(2, "--ipalloc-range=10.40.0.0/16")
    await one.restart()
    assert one.report()["IPAM"]["Range"] == "10.40.0.0/16"
    assert await one.allocate("web") == "10.40.0.2/16"
    await one.stop()
    store = mocker.spy(assembly, "Store")
    with pytest.raises(UsageError, match="would lose them"):
        await one.start("--name=7a::9")
    store.spy_return.close()  # a real router exits here


async def test_addresses_in_use_are_reserved_after_the_database_is_lost(mesh):
    (host,) = mesh.add_hosts(1)
    host.kernel.add_container("10.32.0.1/12")
    await host.start()
    assert await host.allocate("web") == "10.32.0.2/12"


async def test_new_database_waits_for_its_former_peers_however_slow_the_start(mesh, monkeypatch):
    (server,) = await mesh.launch(1)
    (home,) = mesh.add_hosts(1)
    monkeypatch.setattr(unrecorded_addresses, "_had_peers", lambda: True)
    home.may_finish_start.clear()
    await home.start()
    request = asyncio.create_task(home.allocate("first"))
    await assert_waits(request, 80)
    await home.finish_start()
    await assert_waits(request)
    await server.call("POST", "/connect", peer=home.address)
    assert await request != await server.allocate("first")


async def test_wait_for_former_peers_ends(mesh, monkeypatch):
    (host,) = mesh.add_hosts(1)
    monkeypatch.setattr(unrecorded_addresses, "_had_peers", lambda: True)
    await host.start()
    assert await host.allocate("first") == "10.32.0.1/12"


async def test_host_whose_addresses_were_taken_over_rejoins(mesh):
    heir, removed = await mesh.launch(2)
    assert await removed.call("POST", "/rejoin") == "nothing"
    await removed.stop()
    await eventually(lambda: not heir.knows(removed))
    assert "taken over" in await heir.call("DELETE", f"/peer/{removed.nickname}")
    await removed.start()
    await eventually(lambda: "weave rejoin" in removed.report()["IPAM"].get("Refusal", ""))
    await asyncio.sleep(20)
    # An attempt that is under way would still fail, and delay the next one.
    await eventually(lambda: not removed.router._peers.runner.transport._links)
    assert await removed.call("POST", "/rejoin") == "accepted"
    await eventually(lambda: heir.reaches(removed), 1)
    assert await removed.allocate("web") != await heir.allocate("web")


async def test_host_that_leaves_before_the_division_is_not_waited_for(mesh):
    host, leaving, absent = mesh.add_hosts(3)
    await host.start()
    await leaving.start(host.address, absent.address)
    await eventually(lambda: host.reaches(leaving))
    await settle()
    await leaving.call("DELETE", "/peer")
    await leaving.stop()
    assert await host.allocate("web") == "10.32.0.1/12"


async def test_host_fetches_a_reserve_on_each_network(mesh):
    def list_reserves():
        return {row["Network"]: row for row in host.report()["IPAM"].get("Reserves", ())}

    first, host = await mesh.launch(2)
    for name, subnet in (("shop", "10.32.1.0/24"), ("gone", "10.32.2.0/24")):
        await first.create_network(name, subnet)
    await first.call("DELETE", "/network/gone")
    await eventually(lambda: list_reserves().get("shop", {}).get("Free"))
    await settle()
    reserves = list_reserves()
    assert {name: row["Subnet"] for name, row in reserves.items()} == {
        "weave": "10.32.0.0/12",
        "shop": "10.32.1.0/24",
    }
    assert reserves["shop"]["Free"] >= reserves["shop"]["Minimum"] > 0
    assert not reserves["shop"]["IsRefilling"]
    await first.stop()
    assert (await host.allocate("web", "10.32.1.0/24")).startswith("10.32.1.")


async def test_ephemeral_host_is_removed_and_loses_an_address_that_another_uses(mesh):
    (server,) = await mesh.launch(1)
    (worker,) = mesh.add_hosts(1)
    await worker.start("--ephemeral=10s", server.address)
    address = await worker.run_container("job")
    exposed = await worker.allocate("weave:expose")
    await worker.call("POST", f"/expose/{exposed}")
    await eventually(lambda: server.report()["IPAM"].get("Leases"))
    await asyncio.sleep(15)
    assert worker.name in server.list_owners(), "the lease is renewed"

    await worker.stop()
    await eventually(lambda: server.list_owners() == {server.name})
    await server.call("PUT", f"/ip/other/{address}/12")
    await worker.start("--ephemeral=10s")
    instance = worker.router.instance
    await eventually(lambda: not worker.kernel.containers)
    await eventually(lambda: worker.router.instance != instance)


async def test_ephemeral_host_with_another_password_is_not_removed(mesh):
    (server,) = await mesh.launch(1, is_encrypted=True)
    (worker,) = mesh.add_hosts(1)
    await worker.join(server, "--ephemeral=10s")
    await worker.allocate("job")
    worker.use_password("mistyped")
    await worker.restart("--ephemeral=10s")
    await asyncio.sleep(40)
    assert worker.name in server.list_owners()


async def test_observer_fetches_no_reserve(mesh):
    (host,) = await mesh.launch(1)
    (observer,) = mesh.add_hosts(1)
    await observer.start("--ipalloc-init=observer", host.address)
    await asyncio.sleep(10)
    assert observer.list_owners() == {host.name}


async def test_nickname_of_a_host_that_left_without_addresses_is_forgotten(mesh):
    (host,) = await mesh.launch(1)
    (observer,) = mesh.add_hosts(1)
    await observer.start("--ipalloc-init=observer", host.address)

    def list_gossiped():
        return set(decode_state(host.router._ipam.allocator.sender.encode_state(read_steady())).nicknames)

    await eventually(lambda: list_gossiped() == {host.name, observer.name})
    await observer.stop()
    await eventually(lambda: not host.knows(observer))
    assert list_gossiped() == {host.name}


async def test_owner_that_leaves_without_sending_its_state_keeps_its_nickname(mesh):
    host, owner = await mesh.launch(2)
    await owner.stop()
    await eventually(lambda: not host.knows(owner))
    host.router._context.store.save_text("peer_contacts", "{}")
    host.router._context.store.commit()
    await host.lose_power()
    await host.start()

    def list_nicknames():
        return {entry["Nickname"] for entry in host.report()["IPAM"]["Entries"]}

    assert owner.nickname not in list_nicknames()
    await owner.start("--ipalloc-range=", host.address)
    await eventually(lambda: host.reaches(owner))
    await owner.stop()
    await eventually(lambda: not host.knows(owner))
    assert list_nicknames() == {host.nickname, owner.nickname}
