"""Connections between routers: targets, passwords, copies, and hosts that are silent or gone."""

import asyncio
import json
import shutil

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.base.password_file import join_passwords
from weave_cli.base.secret_files import NETWORK_FILE, write_secret_file
from weave_cli.router.datapath.overlay.interface import PORT_FEATURE
from weave_cli.router.mesh.node import MERGING_FEATURE, OTHER_ADDRESS_FEATURE


def list_unreachable(host):
    return {peer["NickName"]: peer for peer in host.report()["Router"]["UnreachablePeers"]}


async def test_connect_and_forget_change_the_stored_targets(mesh):
    host, first, second = mesh.add_hosts(3)
    await first.start()
    await host.start("--follow-host-names")
    await host.call("POST", "/connect", peer=first.address)
    await eventually(lambda: host.reaches(first))
    assert host.kernel.resolver_refreshes == 1
    await host.call("POST", "/connect", peer=second.address, replace=True)
    assert host.list_stored_targets() == [second.address]
    with pytest.raises(ApiError, match="invalid peer name"):
        await host.call("POST", "/connect", peer="127.0.0.9:0")
    await host.call("POST", "/forget", peer=["not:a:host:[", second.address])
    assert host.list_stored_targets() == []
    assert host.expelled == {second.ip} and not host.cut_off


@pytest.mark.parametrize("is_discovering", [True, False])
async def test_hosts_dial_those_that_their_peers_know(mesh, is_discovering):
    hub, one, two = await mesh.launch(3, *([] if is_discovering else ["--no-discovery"]))
    await asyncio.sleep(5)
    neighbours = {hub.nickname, two.nickname} if is_discovering else {hub.nickname}
    assert one.offers.keys() == neighbours


async def test_handshake_describes_the_host(mesh):
    host, other = mesh.add_hosts(2)
    other.kernel.addresses.append("2001:db8::2")
    await host.start("--no-fastdp")
    port = mesh.reserve_port()
    await other.start("--host=", f"--port={port}", host.address)
    await eventually(lambda: host.reaches(other) and other.reaches(host))
    offer = host.offers[other.nickname]
    own = other.report()["Router"]["Peers"][0]
    assert (offer.name, offer.uid, offer.short_id) == (other.name, own["UID"], own["ShortID"])
    assert offer.overlays == ("vxlan", "sleeve") and other.offers[host.nickname].overlays == ("sleeve",)
    assert offer.extra[PORT_FEATURE] == str(port + 1)
    assert offer.extra[OTHER_ADDRESS_FEATURE] == f"[2001:db8::2]:{port}"
    assert offer.extra[MERGING_FEATURE] == "true"
    assert OTHER_ADDRESS_FEATURE not in other.offers[host.nickname].extra


@pytest.mark.parametrize("has_password", [False, True])
async def test_router_listens_only_on_its_host_and_for_its_protocol_versions(mesh, has_password):
    host, other = mesh.add_hosts(2)
    if has_password:
        host.use_password()
    await host.start("--min-protocol-version=2")
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection(other.ip, mesh.port)
    reader, writer = await asyncio.open_connection(host.ip, mesh.port)
    header = await reader.readexactly(7)
    writer.close()
    assert header == b"weave\x02\x02"


async def test_frames_are_encrypted_unless_both_hosts_trust_each_other(mesh):
    hub, trusting, wary = mesh.add_hosts(3)
    for host in (hub, trusting, wary):
        host.use_password("wEaVe\n")
    await hub.start("--trusted-subnets=10.1.0.0/16,127.0.0.9/24")
    await trusting.start("--trusted-subnets=127.0.0.1/32", hub.address)
    await wary.start(hub.address)
    await eventually(lambda: len(hub.frame_keys) == len(wary.frame_keys) == 2)
    assert hub.frame_keys[trusting.nickname] is None
    assert hub.frame_keys[wary.nickname] == wary.frame_keys[hub.nickname] is not None
    assert wary.frame_keys[trusting.nickname] not in (None, wary.frame_keys[hub.nickname])
    report = hub.report()
    assert report["Router"]["TrustedSubnets"] == ["10.1.0.0/16", "127.0.0.0/24"]
    assert report["Router"]["Encryption"] and "wEaVe" not in str(report)


async def test_password_change_keeps_hosts_with_the_old_one_and_lists_them(mesh):
    changed, old = await mesh.launch(2, is_encrypted=True)
    changed.use_password(join_passwords(b"new horse", b"correct horse").decode())
    await changed.restart()
    await eventually(lambda: changed.reaches(old))
    assert changed.report()["Router"]["OldPasswordUsers"] == [{"Name": old.peer, "NickName": old.nickname}]
    with pytest.raises(ApiError, match="first finish the password change"):
        await changed.call("POST", "/revoke", host=old.nickname)

    changed.use_password("new horse")
    await changed.restart()
    await eventually(lambda: old.nickname in list_unreachable(changed))
    await eventually(lambda: list_unreachable(changed)[old.nickname]["Refusal"])
    with pytest.raises(ApiError, match="password"):
        await changed.call("DELETE", f"/peer/{old.nickname}")


async def test_member_expects_its_new_port_of_the_other_members(mesh):
    host, other = mesh.add_hosts(2)
    write_secret_file(host.directory / NETWORK_FILE, {"is_member": True})
    await host.start(other.address)
    port = mesh.reserve_port()
    await host.restart(f"--port={port}")
    assert host.list_targets() == [f"{other.ip}:{port}"]


async def test_router_dials_as_soon_as_its_host_address_appears(mesh):
    host, other = mesh.add_hosts(2)
    await other.start()
    host.kernel.missing_addresses.add(host.ip)
    host.may_finish_start.clear()
    await host.start(other.address)
    assert host.report()["Router"]["MissingAddress"] == host.ip
    await host.finish_start()
    await asyncio.sleep(30)
    await eventually(lambda: host.report()["Router"]["Connections"][0].get("RetrySeconds", 0) > 4)
    host.kernel.missing_addresses.clear()
    await eventually(lambda: "MissingAddress" not in host.report()["Router"])
    await settle()
    assert host.reaches(other)


async def test_absent_owner_is_reported_also_after_a_restart(mesh):
    host, absent = await mesh.launch(2)
    await absent.stop()
    await asyncio.sleep(10)
    await host.lose_power()
    await asyncio.sleep(100)
    await host.start()
    entry = list_unreachable(host)[absent.nickname]
    assert entry["Address"] == absent.ip and 110 <= entry["Seconds"] < 120
    assert {entry["Nickname"] for entry in host.report()["IPAM"]["Entries"]} == {"host1", "host2"}

    await absent.start()
    await eventually(lambda: host.reaches(absent))
    await absent.stop()
    await eventually(lambda: list_unreachable(host))
    assert list_unreachable(host)[absent.nickname]["Seconds"] < 10


async def test_start_of_an_absence_is_stored_as_unix_time(mesh):
    """The steady clock starts again at a boot."""
    host, absent = await mesh.launch(2)
    await absent.stop()
    await asyncio.sleep(10)
    context = host.router._context
    ((_, _, since),) = json.loads(context.store.find_text("peer_contacts")).values()
    assert since == pytest.approx(context.unix_time(), abs=60)


async def test_host_that_has_left_is_marked_until_it_is_connected_again(mesh):
    def has_left():
        return [entry.get("HasLeft", False) for entry in host.report()["Router"]["Connections"]]

    leaving, host = await mesh.launch(2)
    await leaving.call("DELETE", "/peer")
    await leaving.stop()
    await eventually(lambda: has_left() == [True])
    assert host.list_owners() == {host.name} and not list_unreachable(host)
    await host.call("POST", "/connect", peer=leaving.address)
    await settle()
    assert has_left() == [False]


async def test_silent_host_is_reported_and_not_asked_for_addresses(mesh):
    host, silent = await mesh.launch(2)
    subnet = (await silent.allocate("first")).replace("/12", "/30").replace(".0/", ".16/")
    host.hear_nothing_from(silent)
    (entry,) = await eventually(lambda: host.report()["Router"]["SilentPeers"])
    assert (entry["NickName"], entry["Address"]) == (silent.nickname, silent.ip)
    assert await host.call("GET", "/ipinfo/unreachable", subnet=subnet) == [silent.nickname]


async def test_copy_is_kept_out_from_its_start_until_it_rejoins(mesh):
    original, copy, witness = mesh.add_hosts(3)
    options = ("--name=7a::1", "--ipalloc-init=seed=7a::1")
    await original.start(*options)
    taken = await original.allocate("web")
    await original.stop()
    shutil.copytree(original.directory, copy.directory, dirs_exist_ok=True)
    await original.start(*options)
    await witness.start(original.address)
    await eventually(lambda: witness.reaches(original))
    copy.may_finish_start.clear()
    await copy.start(*options)
    with pytest.raises(ApiError, match="run 'weave rejoin' here"):
        await copy.allocate("db")
    await copy.finish_start()
    (conflict,) = await eventually(lambda: witness.report()["Router"].get("NameConflicts"))
    assert (conflict["Original"], conflict["Copy"]) == (original.ip, copy.ip)

    assert await copy.call("POST", "/rejoin") == "renamed"
    await copy.lose_power()
    await witness.stop()
    await original.stop()
    await copy.start(*options)
    assert not copy.list_owners()
    assert copy.report()["Router"]["Name"] != original.peer
    request = asyncio.create_task(copy.allocate("db"))
    await asyncio.sleep(5)
    assert not request.done(), "the range is divided already"
    await original.start(*options)
    assert await request != taken
