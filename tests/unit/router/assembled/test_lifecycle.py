"""Starts, restarts and shutdowns."""

import asyncio
import socket
import threading

import pytest

from tests.fakes.until import until
from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.base.clock import read_steady
from weave_cli.base.errors import HostError, UsageError
from weave_cli.router.assembly import Router
from weave_cli.router.ipam.messages import decode_state
from weave_cli.router.options import parse_options
from weave_cli.router.peers import configured_peers


async def test_api_responds_before_the_router_is_ready(mesh):
    (host,) = mesh.add_hosts(1)
    host.may_finish_start.clear()
    await host.start()
    assert (await host.call("GET", "/report"))["Ready"] is False
    with pytest.raises(ApiError, match="503"):
        await host.call("GET", "/status")
    assert not host.router.names.server.port, "a first launch starts weaveDNS last"
    await host.finish_start()
    assert (await host.call("GET", "/report"))["Ready"] is True
    assert await host.resolve("web.weave.local") == ("NXDOMAIN", [])


async def test_restart_keeps_the_name_and_the_addresses_but_is_another_instance(mesh):
    (host,) = await mesh.launch(1)
    address = await host.allocate("web")
    instance = host.router.instance
    await host.lose_power()
    await host.start("--name=")
    assert host.report()["Router"]["Name"] == host.peer
    assert await host.call("GET", "/ip/web") == address
    assert host.router.instance != instance


async def test_router_starts_although_it_cannot_record_that(mesh):
    (host,) = mesh.add_hosts(1)
    host.kernel.has_sentinel = None
    await host.start()
    assert host.report()["Ready"]


async def test_only_a_restart_or_resume_keeps_the_stored_peers(mesh):
    host, former, new = mesh.add_hosts(3)
    await host.start(former.address)
    await host.restart(new.address)
    assert host.list_targets() == host.list_stored_targets() == [former.address]
    await host.relaunch("--resume", new.address)
    assert host.list_targets() == host.list_stored_targets() == [former.address]
    await host.relaunch(new.address)
    assert host.list_targets() == host.list_stored_targets() == [new.address]


async def test_connect_during_a_restart_forgets_no_peer(mesh):
    host, former, new = mesh.add_hosts(3)
    await host.start(former.address)
    host.may_finish_start.clear()
    await host.restart()
    await host.call("POST", "/connect", peer=new.address)
    assert host.list_stored_targets() == [new.address, former.address]


async def test_mistyped_peer_ends_a_launch_before_the_host_is_changed(mesh):
    (host,) = mesh.add_hosts(1)
    with pytest.raises(UsageError, match="invalid peer name"):
        await host.start("127.0.0.2:0")
    assert host.kernel.config is None


async def test_start_that_fails_late_can_be_stopped(mesh):
    (host,) = mesh.add_hosts(1)
    with (
        socket.create_server((host.ip, mesh.port)),
        pytest.raises(HostError, match="cannot listen on TCP port"),
    ):
        await host.start()
    await host.stop()
    await host.start()


async def test_stop_leaves_nothing_running_that_could_use_the_closed_database(mesh):
    host, _, absent = await mesh.launch(3, "--dns-follows-bridge", is_encrypted=True)
    await host.invite(dial="127.0.0.9")
    await host.enable_discovery()
    await absent.stop()
    await asyncio.sleep(1)
    assert await host.stop() <= {"RateLimitedLog._flush"}


async def test_stop_cancels_pending_requests_and_closes_all_ports(mesh):
    host, other = mesh.add_hosts(2)
    await other.start("--init-peer-count=5")
    await host.start("--init-peer-count=5", other.address)
    await eventually(lambda: other.knows(host))
    pending = asyncio.create_task(host.allocate("web"))
    await settle()
    ports = [(host.ip, mesh.port), ("127.0.0.1", host.router.names.server.port), host.api.split(":")]
    await host.stop()
    assert await pending == "cancelled"
    for port in ports:
        with pytest.raises(ConnectionRefusedError):
            await asyncio.open_connection(*port)
    await eventually(lambda: not other.knows(host), 2)


@pytest.mark.parametrize("is_restart", [False, True])
async def test_stop_signal_ends_the_lookup_of_peers(mesh, is_restart):
    (host,) = mesh.add_hosts(1)
    host.kernel.has_sentinel = is_restart
    mesh.hold_lookups(asyncio.Event())
    start = asyncio.create_task(host.start("127.0.0.2"))
    await settle()
    host.stopping.set()
    await start
    assert host.report()["Ready"] == host.has_data_path == is_restart


def test_unresponsive_resolver_does_not_delay_the_exit(monkeypatch):
    was_called, may_respond = threading.Event(), threading.Event()
    responses = []

    def resolve(_name):
        was_called.set()
        responses.append(may_respond.wait(60))
        raise socket.gaierror(socket.EAI_AGAIN, "too late")

    async def abandon_lookup():
        lookup = asyncio.create_task(configured_peers.resolve_target("host2"))
        await until(was_called.is_set)
        lookup.cancel()

    monkeypatch.setattr(configured_peers, "resolve_peer", resolve)
    asyncio.run(abandon_lookup())
    assert responses == []
    may_respond.set()


def test_missing_password_file_is_reported_before_the_database_is_created(tmp_path):
    with pytest.raises(UsageError, match="cannot read password file"):
        Router(parse_options([f"--state-dir={tmp_path}", f"--password-file={tmp_path}/absent"]))
    assert not (tmp_path / "weave.db").exists()


async def test_router_runs_without_dns_and_allocator(mesh):
    one, two = mesh.add_hosts(2)
    options = ("--no-dns", "--ipalloc-range=")
    one.use_password()
    await one.start(*options)
    await two.join(one, *options)
    await eventually(lambda: one.reaches(two) and two.reaches(one))
    report = await one.call("GET", "/report")
    assert "DNS" not in report and "IPAM" not in report
    assert await one.call("GET", "/exposure") == []
    await one.call("PUT", "/realm/local")
    with pytest.raises(ApiError, match="the address allocator is disabled"):
        await one.create_network("shop")
    assert (await one.call("GET", "/inquiry/free-blocks"))[0]["content"]["freeBlocks"] == []
    assert await one.call("POST", "/rejoin") == "nothing"
    assert await one.call("DELETE", f"/peer/{two.nickname}") == ""
    assert (await one.call("POST", "/revoke", host=two.nickname, dry_run=True))["peer"] == two.peer
    one.hear_nothing_from(two)
    await eventually(lambda: one.report()["Router"]["SilentPeers"])
    await two.call("DELETE", "/peer")
    await two.stop()
    await eventually(lambda: list(one.list_members()) == [one.nickname] and not one.knows(two))
    assert one.report()["Router"]["UnreachablePeers"] == []


@pytest.mark.parametrize("step_s", [-3600, 86400])
async def test_setting_the_system_time_moves_timestamps_but_no_timer(mesh, step_s):
    loop = asyncio.get_running_loop()
    host, late = mesh.add_hosts(2)
    await host.start("--init-peer-count=1", late.address)
    await host.run_container("gone")
    loop.epoch += step_s
    await late.start()
    await eventually(lambda: host.knows(late))

    await host.remove_container("gone")
    await host.create_network("shop", "10.32.1.0/24")
    await late.allocate("web")
    await late.restart()
    await eventually(lambda: host.knows(late))
    timestamps = [
        int(late.offers[host.nickname].extra["Clock"]),
        int(host.offers[late.nickname].extra["NameSince"]),
        host.report()["DNS"]["Entries"][0]["Tombstone"],
        (await host.list_networks())["shop"]["version"] / 1000,
        late.router._shared_networks.monitor.reports.ours.version / 1000,
        decode_state(host.router._ipam.allocator.sender.encode_state(read_steady())).now,
    ]
    assert timestamps == [pytest.approx(loop.epoch + loop.time(), abs=60)] * len(timestamps)
