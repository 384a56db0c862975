"""The router's backup in the stored configuration's directory, and what a restored router may do."""

import asyncio
import errno
import json
import shutil
from unittest.mock import Mock

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually
from weave_cli.base.secret_files import RESTORED_FILE
from weave_cli.router import backup


def list_versions(host):
    paths = (*host.directory.glob("weave.db*"), *(host.directory / "settings").iterdir())
    return {path: (path.stat().st_ino, path.stat().st_mtime_ns) for path in paths}


def take_copy(host):
    return shutil.copytree(host.directory / "settings", host.directory.with_suffix(".copy"))


async def restore(host, copy):
    """Start the router without its files, and with this copy of its backup."""
    if host.is_running:
        await host.stop()
    for path in (*host.directory.glob("weave.db*"), *host.directory.glob("*.json")):
        path.unlink()
    shutil.rmtree(host.directory / "settings")
    shutil.copytree(copy, host.directory / "settings")
    await host.start()


def is_revoked(host, other):
    """A router that has lost its list of members also omits the other host, but has no new secret."""
    has_secret = json.loads((host.directory / "members.json").read_text())["secret"]
    return has_secret and other.nickname not in host.list_members()


async def test_an_idle_host_writes_nothing(mesh):
    host, _ = await mesh.launch(2, is_encrypted=True)
    await host.run_container("web")
    await asyncio.sleep(300)
    before = list_versions(host)
    await asyncio.sleep(1800)
    assert list_versions(host) == before
    assert {path.stat().st_mode & 0o777 for path in (host.directory / "settings").iterdir()} == {0o600}


async def test_a_busy_host_copies_its_database_rarely_but_within_minutes(mesh, monkeypatch):
    (host,) = await mesh.launch(1)
    written, replace_file = [], backup.replace_file
    monkeypatch.setattr(backup, "replace_file", lambda *a, **o: (written.append(a[0]), replace_file(*a, **o)))
    for number in range(200):
        await host.allocate(f"script{number}")
        await asyncio.sleep(1)
    await host.create_network("shop")
    await asyncio.sleep(125)
    assert 0 < len(written) <= 30
    await restore(host, take_copy(host))
    assert "shop" in await host.list_networks()
    assert len((await host.call("GET", "/ip"))["owned"]) >= 200


async def test_containers_cause_no_copy(mesh, monkeypatch):
    (host,) = await mesh.launch(1)
    await asyncio.sleep(300)
    export = Mock(wraps=host.router._context.store.export)
    monkeypatch.setattr(host.router._context.store, "export", export)
    for _ in range(3):
        await host.allocate("_")
        await host.call("POST", "/ip/attached", check_alive="true")
        await asyncio.sleep(5)
        await host.call("DELETE", "/ip/attached")
        await asyncio.sleep(5)
    assert not export.called


@pytest.mark.parametrize("name", ["weave.db", "members.json", "share.json"])
async def test_the_start_of_a_container_repairs_a_lost_or_overwritten_copy(mesh, name):
    (host,) = await mesh.launch(1, is_encrypted=True)
    await asyncio.sleep(300)
    copy = host.directory / "settings" / name
    for damage in (copy.unlink, lambda: copy.write_text("old")):
        damage()
        await host.allocate("_")
        await asyncio.sleep(5)
        assert copy.read_bytes() != b"old"


async def test_an_address_that_a_script_releases_after_a_restart_leaves_the_backup(mesh):
    (host,) = await mesh.launch(1)
    await host.allocate("script")
    await host.restart()
    await asyncio.sleep(300)
    await host.call("DELETE", "/ip/script")
    await asyncio.sleep(5)
    await restore(host, take_copy(host))
    assert {row["containerid"] for row in (await host.call("GET", "/ip"))["owned"]} == {"first"}


async def test_a_revocation_is_in_the_backup_when_the_command_returns(mesh):
    host, other = await mesh.launch(2, is_encrypted=True)
    await host.call("POST", "/revoke", host=other.nickname)
    await restore(host, take_copy(host))
    assert is_revoked(host, other)


async def test_a_lost_list_of_members_is_restored_instead_of_overwritten(mesh):
    host, other = await mesh.launch(2, is_encrypted=True)
    await host.call("POST", "/revoke", host=other.nickname)
    await host.stop()
    (host.directory / "members.json").unlink()
    await host.start()
    assert is_revoked(host, other)


async def test_a_copy_that_misses_a_revocation_is_removed_and_reported(mesh, monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.ENOSPC, "No space left on device")

    host, other = await mesh.launch(2, is_encrypted=True)
    copy = host.directory / "settings/members.json"
    with monkeypatch.context() as patch:
        patch.setattr(backup, "replace_file", refuse)
        await host.call("POST", "/revoke", host=other.nickname)
        assert not copy.exists() and "cannot update the backup" in host.report()["Storage"]["Error"]
        await host.allocate("web")
    await eventually(lambda: "Storage" not in host.report(), within_s=200)
    assert copy.read_bytes() == (host.directory / "members.json").read_bytes()


async def test_a_database_that_was_moved_away_does_not_come_back(mesh):
    (host,) = await mesh.launch(1)
    await host.create_network("shop")
    await host.stop()
    (host.directory / "weave.db").unlink()
    await host.start()
    assert "shop" not in await host.list_networks()


async def test_a_single_host_allocates_at_once_but_no_address_of_a_newer_container(mesh):
    (host,) = await mesh.launch(1)
    subnet = await host.create_network("shop")
    await asyncio.sleep(5)
    copy = take_copy(host)
    address = await host.allocate("_", subnet)
    await host.run_container("db", address=address.partition("/")[0], network="shop")
    await restore(host, copy)
    assert [address] in [row["addrs"] for row in (await host.call("GET", "/ip"))["owned"]]
    assert await asyncio.wait_for(host.allocate("_", subnet), 1) != address


async def test_records_of_containers_are_left_out(mesh):
    (host,) = await mesh.launch(1)
    await host.allocate("_")
    await host.call("POST", "/ip/attached", check_alive="true")
    await host.allocate("weave:expose")
    await asyncio.sleep(5)
    await restore(host, take_copy(host))
    assert {row["containerid"] for row in (await host.call("GET", "/ip"))["owned"]} == {
        "first",
        "weave:expose",
    }


@pytest.mark.parametrize("returns", [True, False], ids=["the owner returns", "the owner is removed"])
async def test_a_restored_host_waits_for_another_owner(mesh, returns):
    host, owner = await mesh.launch(2)
    await owner.allocate("first")
    await eventually(lambda: owner.name in host.list_owners())
    copy = take_copy(host)
    taken = await owner.allocate("later", "10.32.0.0/30")
    await owner.stop()
    await restore(host, copy)
    await host.restart()
    (newcomer,) = mesh.add_hosts(1)
    await newcomer.start(host.address)
    request = asyncio.create_task(newcomer.allocate("web", "10.32.0.0/30"))
    await asyncio.sleep(80)
    assert host.report()["IPAM"]["Pause"] == "incomplete-records" and not request.done()
    request.cancel()

    if returns:
        await owner.start(host.address)
        assert await host.allocate("web", "10.32.0.0/30") != taken
        await owner.stop()
    else:
        await host.call("DELETE", f"/peer/{owner.peer}")
        await host.allocate("web")
    await host.restart()
    assert "Pause" not in host.report()["IPAM"]


async def test_a_restored_host_that_restarts_takes_no_granted_address_back(mesh):
    other, host = await mesh.launch(2)
    fixed = "/ip/db/10.32.0.50/12"
    await host.call("PUT", fixed, check_alive="true")
    await host.call("POST", "/forget", peer=other.address)
    await asyncio.sleep(5)
    copy = take_copy(host)
    await host.call("POST", "/connect", peer=other.address)
    await eventually(lambda: host.reaches(other))
    await host.call("DELETE", "/ip/db")
    await other.call("PUT", fixed)

    other.refuse_to_dial()
    await restore(host, copy)
    await host.restart()
    assert not host.knows(other)
    await host.call("POST", "/connect", peer=other.address)
    await host.allocate("web")
    with pytest.raises(ApiError, match="is owned by other peer"):
        await host.call("PUT", fixed)
    await other.allocate("web")
    await eventually(lambda: host.router._allocator.ring.count_used() == {host.name: 2, other.name: 3})


async def test_files_that_are_lost_while_the_router_runs_do_not_take_the_key_with_them(mesh):
    host, other = await mesh.launch(2, is_encrypted=True)
    await host.call("POST", "/revoke", host=other.nickname)
    await asyncio.sleep(60)
    (host.directory / "members.json").unlink()
    await host.allocate("web")
    await host.restart()
    assert is_revoked(host, other)


@pytest.mark.parametrize(
    ("hosts", "is_archive", "waits"), [(2, True, True), (2, False, False), (1, True, False)]
)
async def test_files_from_an_archive_are_treated_as_a_backup(mesh, hosts, is_archive, waits):
    host, *others = await mesh.launch(hosts)
    await host.allocate("_")
    for other in others:
        await other.allocate("first")
        await eventually(lambda other=other: other.name in host.list_owners())
        await other.stop()
    await host.stop()
    marker = host.directory / RESTORED_FILE
    if is_archive:
        marker.touch()
    await host.start()
    await host.restart()
    assert ("Pause" in host.report()["IPAM"]) == waits and not marker.exists()
    owners = {row["containerid"] for row in (await host.call("GET", "/ip"))["owned"]}
    assert (owners == {"first"}) == is_archive
    for other in others:
        await other.start(host.address)
    await host.allocate("web")
