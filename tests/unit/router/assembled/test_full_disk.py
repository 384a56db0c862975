"""A router whose database or member file cannot be written."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.base.errors import StoreError
from weave_cli.net.addresses import parse_address
from weave_cli.net.join_messages import BUSY
from weave_cli.router.dns import service
from weave_cli.router.members import storage


def refuse(*_):
    raise StoreError("cannot write members.json", hint="Free some space.")


async def change_without_storing(host, method, path, **form):
    with pytest.raises(ApiError, match=r"the change is in effect, but a restart may undo it.*cannot write"):
        await host.call(method, path, **form)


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
    await eventually(lambda: "Storage" not in home.report(), within_s=3)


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
    await change_without_storing(server, "POST", "/connect", peer=new.address)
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
    await change_without_storing(server, "POST", "/forget", peer=new.address)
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
            server.router.members.revoker.revoke(home.nickname, force=False, dry_run=False)
    assert raised.value.hint == "Free some space."

    server.set_writable(False)
    await change_without_storing(server, "POST", "/forget", peer="127.0.0.9")
    with pytest.raises(ApiError, match="nothing was revoked"):
        await server.call("POST", "/revoke", host=home.nickname)
    server.set_writable(True)
    await asyncio.sleep(2)
    assert home.nickname in server.list_members() and server.reaches(home)

    server.set_writable(False)
    with pytest.raises(ApiError, match="the host is revoked here, but other hosts learn of it only when"):
        await server.call("POST", "/revoke", host=home.nickname)
    assert home.nickname not in server.list_members()


async def test_names_that_cannot_be_stored_are_neither_added_nor_removed(mesh, monkeypatch):
    host, other = await mesh.launch(2)
    monkeypatch.setattr(service, "map_container_addresses", lambda: {parse_address("10.32.0.9"): [7]})
    await host.call("PUT", "/name/weave:extern/192.0.2.5", fqdn="nas.weave.local")
    await host.call("PUT", "/name/c1/10.32.0.9", fqdn="db.weave.local", keep=True)
    host.set_writable(False)
    for method, path, form in (
        ("PUT", "weave:extern/192.0.2.7", {"fqdn": "printer.weave.local"}),
        ("PUT", "c1/10.32.0.9", {"fqdn": "store.weave.local", "keep": True}),
        ("DELETE", "weave:extern/192.0.2.5", {}),
        ("DELETE", "c1/10.32.0.9", {"must_store": True}),
    ):
        with pytest.raises(ApiError, match="cannot write"):
            await host.call(method, f"/name/{path}", **form)
    await settle()
    assert host.list_names() == other.list_names() == {"nas", "db"}

    # The names of containers follow them in any case.
    await host.call("DELETE", "/name/c1")
    await host.call("PUT", "/name/c2/10.32.0.9", fqdn="web.weave.local")
    assert host.list_names() == {"nas", "web"}
    await host.restart()
    assert host.list_names() == {"nas"}


async def test_networks_that_cannot_be_stored_are_neither_created_nor_removed(mesh):
    host, other = await mesh.launch(2)
    await host.create_network("shop")
    await settle()
    before = await host.list_networks()
    host.set_writable(False)
    for method, name in (("PUT", "blog"), ("DELETE", "shop")):
        with pytest.raises(ApiError, match="cannot write"):
            await host.call(method, f"/network/{name}")
    await asyncio.sleep(2)
    assert await host.list_networks() == await other.list_networks() == before
    await host.restart()
    assert await host.list_networks() == before
    await host.create_network("blog")


async def test_invitations_that_cannot_be_stored_are_neither_created_nor_removed(mesh, monkeypatch):
    (host,) = await mesh.launch(1, is_encrypted=True)
    await host.invite()
    (kept,) = await host.call("GET", "/invitation")
    with monkeypatch.context() as patches:
        patches.setattr(storage, "write_secret_file", refuse)
        for method, path in (("POST", "/invitation"), ("DELETE", f"/invitation/{kept['id']}")):
            with pytest.raises(ApiError, match="cannot write"):
                await host.call(method, path)
            assert await host.call("GET", "/invitation") == [kept]

    host.set_writable(False)  # the file is written, and then the database fails
    await change_without_storing(host, "POST", "/forget", peer="127.0.0.9")
    with pytest.raises(ApiError, match="cannot write"):
        await host.invite()
    await host.lose_power()
    await host.start()
    assert await host.call("GET", "/invitation") == [kept]


async def test_discovery_needs_only_its_settings_file(mesh):
    (host,) = await mesh.launch(1)
    host.set_writable(False)
    await host.enable_discovery()
    await host.lose_power()
    await host.start()
    assert (await host.read_discovery())["network"] == "weave"
