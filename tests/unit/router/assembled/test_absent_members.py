"""How routers dial members that are absent: after a reinstallation, and while they are refused."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import eventually, settle
from weave_cli.router.members import subsystem
from weave_cli.router.peers.transport import Transport

_FIVE_MINUTES_S = 300


@pytest.fixture
def dials(monkeypatch):
    """The addresses that any router dials."""
    addresses = []
    dial = Transport.dial

    def record(transport, address, on_failure):
        addresses.append(address)
        dial(transport, address, on_failure)

    monkeypatch.setattr(Transport, "dial", record)
    return addresses


async def reinstall(mesh, server):
    """Return a host with an empty disk and another peer name at the server's address."""
    await server.stop()
    (new,) = mesh.add_hosts(1)
    new.ip, new.address, new.kernel.addresses = server.ip, server.address, [server.ip]
    return new


@pytest.mark.parametrize("is_dialled", [True, False], ids=["home dials", "server dials"])
@pytest.mark.parametrize("has_revoked", [False, True], ids=["first secret", "later secret"])
async def test_address_of_an_absent_member_is_not_dialled_while_its_successor_is_connected(
    mesh, dials, is_dialled, has_revoked
):
    home, old, third = await mesh.launch(3, is_encrypted=True)
    await third.call("DELETE", "/peer")
    await third.stop()
    if has_revoked:
        await home.call("POST", "/revoke", host=third.nickname)
    new = await reinstall(mesh, old)
    await new.redeem(await home.invite(dial=new.ip if is_dialled else ""))
    await new.start(*[] if is_dialled else [home.address])
    await eventually(lambda: home.reaches(new))
    await home.restart()
    await eventually(lambda: home.reaches(new))
    await settle()
    dials.clear()
    await asyncio.sleep(_FIVE_MINUTES_S)
    assert dials == []
    assert home.router._peers.runner.terminations == 0


async def make_refused(mesh, count):
    """Return the hosts. The second one was removed, and uses an address that the first has given away."""
    heir, removed, *_ = hosts = await mesh.launch(count, is_encrypted=True)
    cidr = await removed.allocate("old")
    await removed.run_container("old", address=cidr.partition("/")[0])
    await removed.stop()
    await eventually(lambda: not heir.knows(removed))
    await heir.call("DELETE", f"/peer/{removed.nickname}")
    await heir.call("PUT", f"/ip/new/{cidr}")
    await removed.start(heir.address)
    await eventually(lambda: heir.report()["Router"]["RefusedHosts"])
    return hosts


@pytest.mark.parametrize("count", [2, 3])
async def test_refused_member_is_dialled_with_backoff_and_can_rejoin(mesh, dials, count):
    heir, removed, *_ = await make_refused(mesh, count)
    dials.clear()
    await asyncio.sleep(_FIVE_MINUTES_S)
    assert len(dials) <= 60 * (count - 1)
    removed.refuse_to_dial()
    assert await removed.call("POST", "/rejoin") == "accepted"
    await eventually(lambda: heir.reaches(removed), 40)
    await asyncio.sleep(30)
    assert heir.reaches(removed)


async def test_other_mesh_at_the_address_of_a_member_is_rarely_dialled_and_not_reported(mesh, dials):
    home, old = await mesh.launch(2, is_encrypted=True)
    stranger = await reinstall(mesh, old)
    stranger.use_password("another one")
    await stranger.start()
    await asyncio.sleep(_FIVE_MINUTES_S)
    assert 0 < len(dials) <= 20
    assert not home.report()["Router"]["Connections"] and not home.report()["Router"]["RefusedHosts"]

    await stranger.stop()
    await old.start()  # as from a backup
    old.refuse_to_dial()
    await eventually(lambda: home.reaches(old), 100)


async def test_open_invitation_does_not_end_the_backoff_of_its_target(mesh, dials):
    (home,) = await mesh.launch(1, is_encrypted=True)
    (old,) = mesh.add_hosts(1)
    await old.redeem(await home.invite(dial=old.ip))
    await old.start()
    await eventually(lambda: home.reaches(old))
    stranger = await reinstall(mesh, old)
    stranger.use_password("another one")
    await stranger.start()
    await asyncio.sleep(_FIVE_MINUTES_S)
    assert len(dials) <= 70  # different passwords are retried every 10 s


async def test_address_of_the_last_connection_is_dialled_before_a_members_others(mesh, dials, monkeypatch):
    """The first connection stays, so it must not bypass a VPN through which the hosts were connected."""
    monkeypatch.setattr(subsystem, "_list_own_addresses", lambda ip: [ip, f"127.200.0.{ip.split('.')[3]}"])
    inviter, member = await mesh.launch(2, is_encrypted=True)
    await settle()
    await inviter.stop()
    await member.stop()
    dials.clear()
    await inviter.start()
    await eventually(lambda: member.address in dials)
    assert set(dials) == {member.address}
    await eventually(lambda: any(address.startswith("127.200.") for address in dials))
