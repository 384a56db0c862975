"""The members of an encrypted mesh: finding them, their departure, and their revocation."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.net.join_messages import Refusal
from weave_cli.router.members import subsystem


async def test_slow_start_neither_dials_members_nor_erases_the_target(mesh):
    server, home = await mesh.launch(2, is_encrypted=True)
    await home.stop()
    server.refuse_to_dial()
    server.offers.clear()
    home.may_finish_start.clear()
    await home.start()
    await asyncio.sleep(15)
    assert home.list_stored_targets() == [server.address] and not server.offers
    await home.finish_start()
    await asyncio.sleep(15)
    assert home.reaches(server)
    assert home.list_stored_targets() == home.list_targets() == [server.address]


async def test_member_that_is_found_during_a_slow_lookup_stays_a_target(mesh):
    server, home = await mesh.launch(2, is_encrypted=True)
    await home.stop()
    server.refuse_to_dial()
    mesh.hold_lookups(asyncio.Event())
    start = asyncio.create_task(home.start())
    await asyncio.sleep(15)
    assert home.reaches(server)
    assert home.list_stored_targets() == home.list_targets() == [server.address]
    home.stopping.set()
    await start


async def test_host_finds_another_member_while_its_inviter_is_down(mesh):
    inviter, other = await mesh.launch(2, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    await new.redeem(await inviter.invite())
    await settle()
    await inviter.stop()
    await new.start(inviter.address)
    await eventually(lambda: new.reaches(other))
    assert new.list_stored_targets() == new.list_targets() == [inviter.address]


async def test_inviter_that_has_left_is_neither_listed_nor_a_target(mesh):
    inviter, host = await mesh.launch(2, is_encrypted=True)
    await inviter.call("DELETE", "/peer")
    await inviter.stop()
    await eventually(lambda: not host.list_targets())
    assert list(host.list_members()) == [host.nickname]


async def test_removed_ephemeral_host_is_not_listed_and_a_revocation_locks_it_out(mesh):
    server, revoked = await mesh.launch(2, is_encrypted=True)
    (worker,) = mesh.add_hosts(1)
    await worker.join(server, "--ephemeral=10s")
    await eventually(lambda: server.report()["IPAM"].get("Leases"))
    assert worker.nickname in server.list_members()
    await worker.stop()
    await eventually(lambda: worker.nickname not in server.list_members(), 60)
    plan = await server.call("POST", "/revoke", host=revoked.nickname)
    assert plan["lockedOut"] == [worker.nickname]
    await worker.start("--ephemeral=10s")
    await eventually(lambda: not worker.report()["Router"]["IsAdmitted"] or server.knows(worker), 10)
    assert not server.knows(worker)


async def test_revoked_host_is_expelled_everywhere_and_cannot_return(mesh):
    server, revoked, other = await mesh.launch(3, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    token = await revoked.invite()
    await server.call("POST", "/connect", peer=[revoked.address, other.address])
    plan = await server.call("POST", "/revoke", host=revoked.nickname, dry_run=True)
    assert (plan["peer"], plan["unreached"], plan["isDone"]) == (revoked.peer, [], False)
    assert server.reaches(revoked)

    assert (await server.call("POST", "/revoke", host=revoked.nickname))["isDone"]
    await settle()
    for host in (server, other):
        assert not host.reaches(revoked) and host.expelled == host.cut_off == {revoked.ip}
    assert server.list_stored_targets() == [other.address]
    await eventually(lambda: revoked.name not in server.list_owners())
    server.cut_off.clear()
    await other.restart()
    await eventually(lambda: server.reaches(other) and other.reaches(server))
    assert not server.cut_off, "a host is expelled only once"

    assert not revoked.report()["Router"]["IsAdmitted"]
    assert (await new.ask_inviter(token))["refusal"] == Refusal.REVOKED
    for path in ("/invitation", "/revoke"):
        with pytest.raises(ApiError, match="no longer a member"):
            await revoked.call("POST", path, host=other.nickname)
    token = await server.invite()
    assert (await revoked.ask_inviter(token))["refusal"] == Refusal.USED
    await new.redeem(token)
    await new.start(server.address)
    await eventually(lambda: new.reaches(other))


async def test_revoked_founder_cannot_use_an_invitation_with_its_old_key(mesh):
    founder, host = await mesh.launch(2, is_encrypted=True)
    founder.key = founder.router.members._roster.key
    await host.call("POST", "/revoke", host=founder.nickname)
    assert (await founder.ask_inviter(await host.invite()))["refusal"] == Refusal.NOT_MEMBER


async def test_revoked_host_keeps_its_addresses_while_an_owner_is_absent(mesh):
    server, revoked, absent = await mesh.launch(3, is_encrypted=True)
    await absent.stop()
    await eventually(lambda: not server.knows(absent))
    plan = await server.call("POST", "/revoke", host=revoked.nickname)
    assert plan["awaited"] == plan["unreached"] == [absent.nickname]
    await asyncio.sleep(10)
    assert revoked.name in server.list_owners()
    await absent.start()
    await eventually(lambda: revoked.name not in server.list_owners())


async def test_plan_names_silent_members_as_unreached(mesh):
    server, revoked, silent = await mesh.launch(3, is_encrypted=True)
    server.hear_nothing_from(silent)
    await eventually(lambda: server.report()["Router"]["SilentPeers"])
    plan = await server.call("POST", "/revoke", host=revoked.nickname, dry_run=True)
    assert plan["unreached"] == [silent.nickname]


async def test_revocation_that_would_cut_off_a_host_without_a_key_needs_force(mesh):
    server, revoked = await mesh.launch(2, is_encrypted=True)
    (old,) = mesh.add_hosts(1)
    old.use_password()
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(subsystem, "MembersSubsystem", lambda *_: None)
        await old.start(server.address)
    await eventually(lambda: server.knows(old))
    plan = await server.call("POST", "/revoke", host=revoked.nickname)
    assert (plan["cutOff"], plan["isDone"]) == ([old.nickname], False)
    assert (await server.call("POST", "/revoke", host=revoked.nickname, force=True))["isDone"]
    await eventually(lambda: not server.knows(old))


async def test_profile_follows_the_addresses_of_its_host_but_keeps_the_last(mesh, monkeypatch):
    server, home = await mesh.launch(2, is_encrypted=True)
    for addresses in (["127.0.0.77"], []):
        monkeypatch.setattr(subsystem, "_list_own_addresses", lambda _, addresses=addresses: addresses)
        await asyncio.sleep(100)
        assert server.router.members._roster.profiles[home.key.public].addresses == ("127.0.0.77",)
