"""Hosts that wait for addresses in the same subnet, of which only the first and the last are free."""

import asyncio

from tests.unit.router.assembled.hosts import settle
from weave_cli.router.ipam.address_pool import AddressPool

_SUBNET = "10.33.0.0/29"
_MAX_GRANTS = 50


async def test_waiting_hosts_do_not_keep_exchanging_unusable_addresses(mesh, monkeypatch):
    hosts = await mesh.launch(3)
    addresses = [await host.allocate(owner, _SUBNET) for owner in ("web", "db") for host in hosts]
    grants = []
    donate = AddressPool.donate

    def donate_up_to_limit(pool, wanted, requester):
        # The simulated clock stands still while messages flow, so an endless exchange would hang the test.
        donation = donate(pool, wanted, requester) if len(grants) < _MAX_GRANTS else None
        if donation:
            grants.append(donation)
        return donation

    monkeypatch.setattr(AddressPool, "donate", donate_up_to_limit)
    requests = asyncio.gather(*(host.allocate("late", _SUBNET) for host in hosts[:2]))
    await asyncio.sleep(6)
    assert len(grants) < _MAX_GRANTS and not requests.done()

    monkeypatch.setattr(AddressPool, "donate", donate)
    for owner in ("web", "db"):
        await hosts[2].call("DELETE", f"/ip/{owner}")
    assert set(await requests) == {addresses[2], addresses[5]}


async def test_many_small_grants_are_not_delayed(mesh):
    subnet = "10.33.0.0/26"
    donor, host = await mesh.launch(2)
    await host.call("PUT", f"/ip/first-address/{subnet}")
    await host.call("DELETE", "/ip/first-address")
    for number in range(62):
        await donor.call("PUT", f"/ip/old{number}/10.33.0.{number + 1}/26", noErrorOnUnknown="true")
    for number in range(0, 40, 2):
        await donor.call("DELETE", f"/ip/old{number}")
    requests = asyncio.gather(*(host.allocate(f"new{number}", subnet) for number in range(20)))
    await settle()
    assert len(set(requests.result())) == 20
