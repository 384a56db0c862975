"""A router whose database or member file cannot be written."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually
from weave_cli.base.errors import StoreError
from weave_cli.net.join_messages import BUSY
from weave_cli.router.members import storage


def refuse(*_):
    raise StoreError("cannot write members.json", hint="Free some space.")


async def test_routes_names_and_listings_stay(mesh):
    server, home = await mesh.launch(2, is_encrypted=True)
    await home.run_container("site")
    await server.enable_discovery()
    home.set_writable(False)
    await server.stop()
    await eventually(lambda: "Storage" in home.report())
    await server.start()
    await server.run_container("front")

    await eventually(lambda: server.reaches(home) and home.reaches(server))
    await eventually(lambda: server.list_names() == home.list_names() == {"front", "site"})
    assert await server.discover() == {"front.host1", "site.host2"}
    with pytest.raises(ApiError, match="cannot write"):
        await home.allocate("second")
    home.set_writable(True)
    await home.allocate("second")
    assert "Storage" not in home.report()


async def test_no_addresses_are_granted_until_they_are_stored(mesh):
    server, home = await mesh.launch(2)
    server.set_writable(False)
    request = asyncio.create_task(home.allocate("second", "10.33.0.0/24"))
    await eventually(lambda: "Storage" in server.report())
    await asyncio.sleep(3)
    assert not request.done()
    server.set_writable(True)
    assert (await request).startswith("10.33.0.")


async def test_new_host_does_not_divide_the_range_again(mesh):
    (server,) = await mesh.launch(1)
    (new,) = mesh.add_hosts(1)
    await new.start()
    server.set_writable(False)
    await server.call("POST", "/connect", peer=new.address)
    await asyncio.sleep(1)
    request = asyncio.create_task(new.allocate("first"))
    await asyncio.sleep(3)
    assert not request.done()
    server.set_writable(True)
    assert await request != await server.allocate("first")


async def test_member_file_matters_only_after_a_change(mesh, monkeypatch):
    server, _ = await mesh.launch(2, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    token = await server.invite()
    await server.stop()
    with monkeypatch.context() as patches:
        patches.setattr(storage, "write_secret_file", refuse)
        await server.start()
        await server.allocate("second")
        assert await new.ask_inviter(token) == BUSY
        with pytest.raises(ApiError, match="cannot write"):
            await server.invite()
        assert server.report()["Storage"]["Error"] == "cannot write members.json"
    await new.redeem(token)


async def test_admission_is_not_announced_before_it_is_stored(mesh):
    server, home = await mesh.launch(2, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    token = await server.invite()
    server.set_writable(False)
    await server.call("POST", "/forget", peer=new.address)
    assert await new.ask_inviter(token) == BUSY
    await asyncio.sleep(1)
    assert new.nickname not in home.list_members()
    server.set_writable(True)
    await eventually(lambda: new.nickname in home.list_members())


async def test_revocation_takes_effect_only_once_it_is_stored(mesh, monkeypatch):
    server, home = await mesh.launch(2, is_encrypted=True)
    with monkeypatch.context() as patches:
        patches.setattr(storage, "write_secret_file", refuse)
        with pytest.raises(StoreError, match="nothing was revoked: cannot write") as raised:
            server.router.members.revoke(home.nickname, force=False, dry_run=False)
    assert raised.value.hint == "Free some space."

    server.set_writable(False)
    await server.call("POST", "/forget", peer="127.0.0.9")
    with pytest.raises(ApiError, match="nothing was revoked"):
        await server.call("POST", "/revoke", host=home.nickname)
    server.set_writable(True)
    await asyncio.sleep(2)
    assert home.nickname in server.list_members() and server.reaches(home)

    server.set_writable(False)
    with pytest.raises(ApiError, match="the host is revoked here, but other hosts learn of it only when"):
        await server.call("POST", "/revoke", host=home.nickname)
    assert home.nickname not in server.list_members()
