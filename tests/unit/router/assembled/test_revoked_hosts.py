"""What a router remembers about a lost host ends with its revocation, also after a restart."""

import pytest

from tests.unit.router.assembled.hosts import eventually, settle
from weave_cli.router.members import subsystem
from weave_cli.router.members.revoker import Revoker


@pytest.fixture(autouse=True)
def behind_nat(monkeypatch):
    """No host has the address at which it is dialled."""
    monkeypatch.setattr(subsystem, "_list_own_addresses", lambda _: ["127.0.0.200"])


async def dial_server(mesh, *, is_given=False):
    (home,) = await mesh.launch(1, is_encrypted=True)
    (server,) = mesh.add_hosts(1)
    if is_given:
        home.refuse_to_dial()  # the fake launch would take that connection for the dialler's
        await home.call("POST", "/connect", peer=server.ip)
    await server.redeem(await home.invite(dial=server.ip))
    await server.start()
    await home.restart()
    await eventually(lambda: home.router._peers.finder.find_peer(server.ip))
    await settle()
    return home, server


async def revoke(host, other):
    await host.call("POST", "/revoke", host=other.nickname)
    await settle()


async def restart_with_former_state(host):
    """0.8.0 does not store which targets came from invitations."""
    host.router._context.store.queue("DELETE FROM meta WHERE key = 'invited_targets'")
    host.router._context.store.commit()
    await host.restart()


@pytest.mark.acts("stop dialling a revoked host")
@pytest.mark.parametrize("is_upgraded", [False, True])
async def test_dialled_target_ends_and_may_then_be_given_by_hand(mesh, is_upgraded):
    home, server = await dial_server(mesh)
    await server.stop()
    await (restart_with_former_state(home) if is_upgraded else home.restart())
    await home.call("DELETE", f"/invitation/{next(iter(home.router.members.inviter._invitations.all))[:12]}")
    await home.restart()
    await revoke(home, server)
    assert home.list_targets() == home.list_stored_targets() == []
    await home.call("POST", "/connect", peer=server.ip)
    await home.restart()
    await settle()
    assert home.list_targets() == [server.ip]


@pytest.mark.parametrize("is_given_again", [False, True])
async def test_target_that_an_earlier_revocation_has_left_ends_with_the_upgrade(mesh, is_given_again):
    home, server = await dial_server(mesh)
    await server.stop()
    await home.restart()
    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(Revoker, "_forget_revoked_targets", lambda _: None)
        await revoke(home, server)
        if is_given_again:
            await home.call("POST", "/connect", peer=server.ip)
            await eventually(lambda: server.ip not in home.router._peers.finder._stored)
        await restart_with_former_state(home)
    await home.restart()
    await settle()
    assert home.list_stored_targets() == [server.ip] * is_given_again


@pytest.mark.refrains("stop dialling a revoked host")
@pytest.mark.parametrize("is_given_before", [False, True])
async def test_target_that_the_user_has_also_given_stays(mesh, is_given_before):
    home, server = await dial_server(mesh, is_given=is_given_before)
    if not is_given_before:
        await home.call("POST", "/connect", peer=server.ip)
    await server.stop()
    await home.restart()
    await revoke(home, server)
    assert home.list_stored_targets() == [server.ip]


async def test_target_stays_if_only_the_former_key_of_its_host_is_revoked(mesh):
    home, server = await dial_server(mesh)
    former = server.key.public[:12]
    await server.stop()
    server.key = type(server.key)(bytes(32))
    await server.redeem(await home.invite(address=home.ip))
    await server.start()
    await home.restart()
    await eventually(lambda: home.reaches(server))
    await home.call("POST", "/revoke", host=former)
    await settle()
    assert home.list_stored_targets() == [server.ip]


async def test_target_from_a_token_ends_but_not_one_that_was_given(mesh):
    server, home = mesh.add_hosts(2)
    server.use_password()
    await server.start()
    await home.redeem(await server.invite(address=server.ip))
    await home.start(server.address, "127.0.0.9")
    await eventually(lambda: home.router._peers.finder.find_peer(server.address))
    await server.stop()
    await home.restart(server.address, "127.0.0.9")
    await revoke(home, server)
    assert home.list_stored_targets() == ["127.0.0.9"]


async def test_revoked_host_without_addresses_is_neither_silent_nor_remembered(mesh):
    (home,) = await mesh.launch(1, is_encrypted=True)
    (lost,) = mesh.add_hosts(1)
    await lost.redeem(await home.invite(address=home.ip))
    await lost.start(home.address, "--ipalloc-init=observer")
    await eventually(lambda: home.router._peers.finder._book.neighbours)
    home.hear_nothing_from(lost)
    await eventually(lambda: home.report()["Router"]["SilentPeers"])
    await lost.stop()
    await revoke(home, lost)
    assert not home.report()["Router"]["SilentPeers"]
    await eventually(lambda: not home.router._peers.finder._book.neighbours)
