"""The listeners of the HTTP API, and the inquiries that it sends to other hosts."""

import asyncio
import socket

import pytest

from tests.unit.router.assembled.hosts import ApiError, find_devices, request, settle
from weave_cli.base.constants import TEST_DEVICE
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.settings import read_settings
from weave_cli.local.router_call import call_router
from weave_cli.net.addresses import parse_cidr
from weave_cli.router import assembly
from weave_cli.router.http import access, server, status_page, subsystem
from weave_cli.router_api.network_calls import accept_network
from weave_cli.router_api.sync import RouterClient, RouterStartingError


async def test_only_the_control_socket_accepts_changes_and_all_listeners_share_their_clients(
    mesh, monkeypatch
):
    (host,) = mesh.add_hosts(1)
    path = host.directory / "router.sock"
    monkeypatch.setattr(subsystem, "RUN_DIRECTORY", str(host.directory))
    await host.start(f"--control-socket={path}", "--status-addr=127.0.0.1:0", "--metrics-addr=127.0.0.1:0")
    status, metrics = (f"127.0.0.1:{server.port}" for server in host.router._api.servers[2:])
    assert await request(path, "POST", "/ip/web") == "10.32.0.1/12"
    with pytest.raises(ApiError, match=r"403 .*curl --unix-socket /run/weave/router-"):
        await host.allocate("db")
    for address in (path, status):
        report = await request(address, "GET", "/report")
        assert [program["Request"] for program in report["RefusedPrograms"]] == ["POST /ip/db"]
    with pytest.raises(ApiError, match="404"):
        await request(status, "POST", "/ip/db")
    assert "weave_ips" in await request(metrics, "GET", "/metrics")
    with pytest.raises(ApiError, match="404"):
        await request(metrics, "GET", "/report")
    await host.stop()
    assert not path.exists()


@pytest.mark.parametrize(
    ("user", "error", "reported"),
    [
        (1000, "only root and users with access to Docker", []),
        (0, "curl --unix-socket", ["POST /network/shop/accept"]),
    ],
)
async def test_a_refused_command_is_reported_to_doctor_only_if_it_ran_as_root(
    mesh, monkeypatch, user, error, reported
):
    (host,) = mesh.add_hosts(1)
    monkeypatch.setattr(subsystem, "RUN_DIRECTORY", str(host.directory))
    monkeypatch.setattr(access, "find_tcp_owner", lambda *_: user)
    await host.start(f"--control-socket={host.directory}/router.sock")
    with pytest.raises(RouterError, match=error):
        await asyncio.to_thread(RouterClient(host.api).send, accept_network("shop"))
    with pytest.raises(ApiError, match="curl --unix-socket"):  # another program of that user
        await host.allocate("db")
    report = await host.call("GET", "/report")
    assert [program["Request"] for program in report["RefusedPrograms"]] == [*reported, "POST /ip/db"]


async def test_used_port_is_reported_with_its_setting(mesh):
    (host,) = mesh.add_hosts(1)
    with socket.create_server(("127.0.0.1", 0)) as used, pytest.raises(HostError) as raised:
        await host.start(f"--metrics-addr=127.0.0.1:{used.getsockname()[1]}")
    assert raised.value.hint.endswith("with --metrics-addr.")


async def test_only_a_restart_listens_on_an_address_that_the_host_lacks(mesh):
    (host,) = mesh.add_hosts(1)
    with pytest.raises(HostError, match=r"cannot listen on 192.0.2.1"):
        await host.start("--status-addr=192.0.2.1:0")
    host.kernel.has_sentinel = True
    await host.restart("--status-addr=192.0.2.1:0")


async def test_ipv6_subnet_follows_the_options(mesh):
    (host,) = await mesh.launch(1)
    with pytest.raises(ApiError, match="404"):
        await host.call("GET", "/ipinfo/ipv6subnet")
    await host.restart("--ipv6-subnet=fd00:1::/64")
    assert await host.call("GET", "/ipinfo/ipv6subnet") == "fd00:1::/64"
    assert host.report()["Router"]["Mtu"]["HasIpv6"]
    assert await host.call("GET", "/ipinfo/ipv6subnet/10.32.0.0/12") == "fd00:1::/64"


async def test_facts_name_the_routes_that_overlap_the_range_or_a_network(mesh):
    host, other = await mesh.launch(2)
    await host.create_network("shop", "192.168.50.0/24")
    other.kernel.routes += map(parse_cidr, ("10.33.0.0/16", "192.168.0.0/16", "172.20.0.0/16"))
    (response,) = await host.call("GET", "/inquiry/facts")
    assert (response["name"], response["nickname"]) == (other.peer, other.nickname)
    facts = response["content"]
    assert [row["route"] for row in facts["overlappingRoutes"]] == ["10.33.0.0/16", "192.168.0.0/16"]
    assert facts["skewS"] == pytest.approx(0, abs=1)


async def test_responder_serves_a_connectivity_test_until_the_router_stops(mesh):
    async def ask(topic):
        (response,) = await host.call("GET", f"/inquiry/{topic}", about=["name:shop", "name:unknown"])
        return response["content"]

    host, other = await mesh.launch(2, "--ipv6")
    await host.create_network("shop", "10.32.1.0/24")
    offer = await ask("responder")
    assert offer["networks"] == ["name:shop"] and "address6" in offer
    assert offer["fqdn"].startswith("weave-test-host2-7a")
    await settle()
    assert (await host.resolve(offer["fqdn"])).data == [offer["address"].partition("/")[0]]
    assert other.kernel.networks == {find_devices("shop")}
    assert (await ask("seen"))["seen"] == {}
    await ask("responder-done")
    assert not other.kernel.networks and other.kernel.is_listening_on(TEST_DEVICE)
    await other.stop()
    assert not other.kernel.is_listening_on(TEST_DEVICE)


async def test_a_router_keeps_its_own_status_page_when_a_release_is_installed(mesh, monkeypatch, tmp_path):
    status_page.load_page.cache_clear()
    (host,) = await mesh.launch(1)
    (tmp_path / "status_page.html").write_text("another release's page")
    monkeypatch.setattr(status_page, "__file__", str(tmp_path / "status_page.py"))
    assert "<script>" in await host.call("GET", "/")


async def test_a_command_waits_until_the_router_is_ready(mesh):
    (host,) = mesh.add_hosts(1)
    host.may_finish_start.clear()
    await host.start()
    with pytest.raises(RouterStartingError):
        await asyncio.to_thread(RouterClient(host.api, if_ready=True).read_report)
    settings = read_settings({"WEAVE_HTTP_ADDR": host.api})
    reading = asyncio.create_task(asyncio.to_thread(call_router, RouterClient.read_report, settings))
    assert not (await asyncio.to_thread(RouterClient(host.api).read_report))["Ready"]
    await host.finish_start()
    assert (await reading)["Ready"]


async def test_polling_a_starting_router_builds_no_report(mesh, mocker):
    (host,) = mesh.add_hosts(1)
    host.may_finish_start.clear()
    await host.start()
    make_report = mocker.spy(assembly, "make_report")
    assert not await asyncio.to_thread(RouterClient(host.api).is_ready)
    assert make_report.call_count == 0
    await host.finish_start()
    assert await asyncio.to_thread(RouterClient(host.api).is_ready)


async def test_a_command_sees_a_router_whose_start_takes_long(mesh, monkeypatch):
    monkeypatch.setattr(server, "_START_S", 0)
    (host,) = mesh.add_hosts(1)
    host.may_finish_start.clear()
    await host.start()
    assert not (await asyncio.to_thread(RouterClient(host.api, if_ready=True).read_report))["Ready"]
    await host.finish_start()
