"""weaveDNS in the router, queried through real sockets."""

import asyncio
import json
from functools import partial
from unittest.mock import patch

import dns.message
import dns.rrset
import pytest

from tests.fakes.dns_upstream import fake_upstream
from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.base.errors import HostError
from weave_cli.base.fixes import restart_containers
from weave_cli.cli.doctor.checks.leftover_services import find_leftover_services, find_removed_services
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns import subsystem
from weave_cli.router.dns.registry.registry import TOMBSTONE_LIFE_S
from weave_cli.router.dns.server import clients
from weave_cli.router.dns.server.server import DnsServer

_FORWARDED = ("NOERROR", ["192.0.2.80"])
_MISSING = ("NXDOMAIN", [])
_UPSTREAM = "127.0.0.54"
#: Not an address of the router's host.
_OUTSIDER = "127.0.0.99"


def respond(packet):
    query = dns.message.from_wire(packet)
    response = dns.message.make_response(query, recursion_available=True)
    response.answer.append(dns.rrset.from_text(query.question[0].name, 60, "IN", "A", "192.0.2.80"))
    return [response.to_wire()]


@pytest.fixture
def upstream(monkeypatch):
    with fake_upstream(respond, address=_UPSTREAM) as server:
        monkeypatch.setattr(subsystem, "DnsServer", partial(DnsServer, upstream_port=server.port))
        monkeypatch.setattr(clients, "list_local_clients", lambda _: [parse_cidr("127.0.0.1/32")])
        yield server


@pytest.mark.guarantees("are resolved only for `--dns-allow-recursion`")
async def test_other_names_are_forwarded_only_for_allowed_clients(mesh, upstream):
    (host,) = mesh.add_hosts(1)
    (host.directory / "resolv.conf").write_text(f"nameserver {_UPSTREAM}\n")
    await host.start("--dns-allow-recursion=127.0.0.64/28")
    address = await host.run_container("web")
    assert await host.resolve("example.test") == _FORWARDED
    assert await host.resolve("example.test", over_tcp=True) == _FORWARDED
    assert await host.resolve("example.test", source="127.0.0.65") == _FORWARDED
    assert await host.resolve("example.test", source=_OUTSIDER) == ("REFUSED", [])
    assert await host.resolve("web.weave.local", source=_OUTSIDER) == ("NOERROR", [address])
    assert await host.resolve("db.weave.local") == _MISSING
    assert upstream.by_tcp and not any(b"weave" in query for query in upstream.by_udp)


async def test_servers_that_weavedns_has_replaced_in_docker_take_precedence(mesh, upstream, monkeypatch):
    (host,) = mesh.add_hosts(1)
    (host.directory / "resolv.conf").write_text("nameserver 127.0.0.55\n")
    record = host.directory / "dns-default.json"
    config = host.directory / "daemon.json"
    record.write_text(json.dumps({"file": str(config), "servers": ["172.17.0.1"], "upstream": [_UPSTREAM]}))
    monkeypatch.setattr("weave_cli.host.system.replaced_servers.DNS_DEFAULT_RECORD", str(record))
    monkeypatch.setattr("weave_cli.router.dns.server.resolv_conf.CHECK_INTERVAL_S", 0)
    await host.start()
    assert host.report()["DNS"]["Upstream"] == [_UPSTREAM]
    assert await host.resolve("example.test") == _FORWARDED
    config.write_text(json.dumps({"dns": ["172.17.0.1", "192.0.2.2"]}))
    assert host.report()["DNS"]["Upstream"] == [_UPSTREAM]
    written = {"servers": ["172.17.0.1", "192.0.2.1"], "upstream": ["192.0.2.1"]}
    record.write_text(json.dumps({"file": str(config), **written}))
    assert host.report()["DNS"]["Upstream"] == ["192.0.2.2"]


async def test_server_follows_the_address_of_dockers_bridge(mesh, upstream):
    (host,) = mesh.add_hosts(1)
    (host.directory / "resolv.conf").write_text(f"nameserver {_UPSTREAM}\n")
    host.kernel.bridge_addresses["docker7"] = "127.0.0.17"
    await host.start("--dns-follows-bridge", "--docker-bridge=docker7")
    assert await host.call("GET", "/dns-address") == "127.0.0.17"
    assert await host.resolve("example.test", source=_OUTSIDER) == _FORWARDED

    host.kernel.bridge_addresses["docker7"] = "127.0.0.18"
    await eventually(lambda: host.kernel.config.firewall.former_dns_addresses == ("127.0.0.17",))
    assert host.kernel.config.firewall.dns_address == "127.0.0.18"
    assert await host.call("GET", "/dns-address") == "127.0.0.18"
    assert await host.resolve("example.test") == _FORWARDED


async def test_only_a_restart_listens_on_an_address_that_the_host_lacks(mesh):
    (host,) = mesh.add_hosts(1)
    with pytest.raises(HostError, match="this host has no such address"):
        await host.start("--dns-listen-address=192.0.2.53:0")
    host.kernel.has_sentinel = True
    await host.restart("--dns-listen-address=192.0.2.53:0")
    assert host.report()["DNS"]["Address"].startswith("192.0.2.53:")


async def test_names_and_records_reach_other_hosts_and_leave_with_their_host(mesh):
    host, other = await mesh.launch(2, "--dns-domain=mesh.test", "--dns-ttl=7")
    address = await other.run_container("web")
    await other.call("PUT", "/name/c1/10.32.0.9", fqdn="db.mesh.test")
    await other.call("PUT", "/name/c1/fd00::9", fqdn="db.mesh.test")
    await settle()
    assert await host.resolve("web.weave.mesh.test") == ("NOERROR", [address])
    assert await host.resolve("db.mesh.test", "AAAA") == ("NOERROR", ["fd00::9"])
    (records,) = (await host.query("db.mesh.test")).answer
    assert records.ttl == 7
    await other.stop()
    await asyncio.sleep(45)
    assert await host.resolve("db.mesh.test") == _MISSING
    assert await host.resolve("web.weave.mesh.test") == _MISSING


async def test_removed_name_is_forgotten_after_a_while(mesh):
    (host,) = await mesh.launch(1)
    await host.run_container("web")
    await host.remove_container("web")
    assert host.report()["DNS"]["Entries"]
    asyncio.get_running_loop().epoch += 1
    await asyncio.sleep(TOMBSTONE_LIFE_S + 1)
    assert not host.report()["DNS"]["Entries"]


async def test_silent_host_is_left_out_of_answers(mesh):
    host, silent = await mesh.launch(2)
    addresses = [await each.run_container("web") for each in (host, silent)]
    await settle()
    assert (await host.resolve("web.weave.local")).data == sorted(addresses)
    host.hear_nothing_from(silent)
    await eventually(lambda: host.report()["Router"]["SilentPeers"])
    assert (await host.resolve("web.weave.local")).data == addresses[:1]


async def test_restarting_router_serves_former_names_before_its_data_path_is_ready(mesh):
    host, other = await mesh.launch(2)
    addresses = {"web": await host.run_container("web"), "db": await other.run_container("db")}
    await settle()
    host.may_finish_start.clear()
    for _ in range(2):  # the second router stops before any name has returned
        await host.restart()
        for name, address in addresses.items():
            assert await host.resolve(f"{name}.weave.local") == ("NOERROR", [address])
    await asyncio.sleep(15)
    assert await host.resolve("web.weave.local") == _MISSING


async def test_other_hosts_resolve_a_running_container_during_a_relaunch(mesh):
    host, other = await mesh.launch(2)
    addresses = {name: await other.run_container(name) for name in ("web", "job", "renamed")}
    await settle()
    await other.stop()
    await eventually(lambda: not host.knows(other))
    assert await host.resolve("web.weave.local") == ("NOERROR", [addresses["web"]])
    await other.start()
    await eventually(lambda: host.knows(other))
    await asyncio.sleep(2)  # the new router withdraws the names that are not registered yet
    assert await host.resolve("web.weave.local") == ("NOERROR", [addresses["web"]])

    await other.remove_container("job")
    for name in ("web", "renamed"):
        await other.run_container(name, address=addresses[name])
    await other.call("DELETE", "/name", fqdn="renamed.weave.local")
    await settle()
    assert await host.resolve("job.weave.local") == _MISSING
    await host.resolve("renamed.weave.local")  # fills the cache
    await asyncio.sleep(20)
    assert await host.resolve("renamed.weave.local") == _MISSING
    assert await host.resolve("web.weave.local") == ("NOERROR", [addresses["web"]])


async def test_restarting_router_serves_former_records_for_a_while(mesh):
    (host,) = await mesh.launch(1)
    address = await host.run_container("web")
    await host.restart()
    assert await host.resolve("web.weave.weave.local") == ("NOERROR", [address])
    await asyncio.sleep(45)
    assert await host.resolve("web.weave.weave.local") == _MISSING


async def test_added_names_survive_a_power_failure(mesh):
    (host,) = await mesh.launch(1)
    await host.call("POST", "/expose/10.32.0.9/12")
    await host.call("PUT", "/name/weave:expose/10.32.0.9", fqdn="gateway.weave.local")
    await host.call("PUT", "/name/weave:extern/192.0.2.7", fqdn="printer.weave.local")
    await host.lose_power()
    await host.start()
    assert host.list_names() == {"gateway", "printer"}


@pytest.mark.parametrize("name", ["a,b", "a b", "a" * 300], ids=["comma", "space", "long"])
async def test_odd_name_cannot_be_added_but_is_still_loaded_gossiped_and_removed(mesh, name):
    fqdn = f"{name}.weave.local."
    host, other = await mesh.launch(2)
    await host.create_network("shop", "10.32.1.0/24")
    for path in ("/name/weave:extern/192.0.2.7", "/name/c1/192.0.2.7", "/exposure/shop"):
        with pytest.raises(ApiError, match="400 the DNS name"):
            await host.call("PUT", path, fqdn=fqdn)
    assert not host.list_names() and not await host.call("GET", "/exposure")

    with patch("weave_cli.router.http.name_routes.check_dns_name"):  # as before the limit
        await host.call("PUT", "/name/weave:extern/192.0.2.7", fqdn=fqdn)
    await host.restart()
    await eventually(lambda: host.list_names() == other.list_names() == {name})
    await host.call("DELETE", "/name/weave:extern/192.0.2.7", fqdn=fqdn)
    assert not host.list_names()


async def test_compose_services_of_an_absent_host_are_kept_until_it_is_removed(mesh):
    def list_hosts():
        return host.router._dns.records.table.services.by_host.keys()

    host, other = await mesh.launch(2)
    services = [{"Project": "shop", "Service": "db", "Networks": ["name:weave"]}]
    await other.call("PUT", "/compose-services", services=json.dumps(services))
    await eventually(list_hosts)
    await other.stop()
    await eventually(lambda: not host.knows(other))
    await host.restart()
    assert list_hosts() == {other.name}
    await host.call("DELETE", f"/peer/{other.nickname}")
    assert not list_hosts()


async def test_removed_services_stay_hidden_from_a_client_whose_record_is_late(mesh):
    async def list_services(*names):
        services = [{"Project": "shop", "Service": name, "Networks": ["name:weave"]} for name in names]
        await other.call("PUT", "/compose-services", services=json.dumps(services))
        await settle()
        removed = host.router._dns.records.table.services.removed
        return {service.name: removal.interfaces for service, removal in removed.items()}

    host, other = await mesh.launch(2)
    await host.run_container("app", Project="shop", Service="app")
    await list_services("db", "cache")
    await list_services("cache")
    await host.stop()
    await asyncio.sleep(61)  # the router discards its saved records
    await host.start()
    await eventually(lambda: host.reaches(other) and other.reaches(host))
    assert await list_services() == {"db": {"vethwlapp"}, "cache": {"vethwlapp"}}
    await host.remove_container("app")
    assert await list_services("web") == {}


async def test_doctor_names_the_container_that_a_removed_service_hides(mesh):
    async def diagnose_after_listing(*projects):
        services = [{"Project": name, "Service": "db", "Networks": ["name:weave"]} for name in projects]
        await home.call("PUT", "/compose-services", services=json.dumps(services))
        await settle()
        findings = find_removed_services(
            server.report(), lambda name: restart_containers(f"docker restart {name}")
        )
        return "".join(f"{each.message} {each.fix!s}" for each in findings)

    server, home = await mesh.launch(2)
    await server.run_container("app", Project="staging", Service="app")
    await home.run_container("db", Project="prod", Service="db")
    assert not await diagnose_after_listing("prod", "staging")
    diagnosis = await diagnose_after_listing("prod")
    assert "app does not resolve db to db of project prod" in diagnosis and "docker restart app" in diagnosis
    assert not await diagnose_after_listing("prod", "staging")
    assert await diagnose_after_listing("prod")
    await server.remove_container("app")
    assert not await diagnose_after_listing("prod")


async def test_doctor_names_a_stopped_service_that_hides_a_running_one(mesh):
    async def diagnose(host):
        await settle()
        findings = find_leftover_services(host.report(), lambda _: ["shop-db-1"], ())
        return "".join(f"{finding.message} {finding.fix!s}" for finding in findings)

    async def list_db(network):
        services = [{"Project": "shop", "Service": "db", "Networks": [network]}]
        await home.call("PUT", "/compose-services", services=json.dumps(services))

    server, home = await mesh.launch(2)
    await server.run_container("app", Project="shop", Service="app")
    await home.run_container("db", Project="store", Service="db")
    await list_db("key:shop")
    assert not await diagnose(server), "the running one is on a further network"
    await list_db("name:weave")
    assert "is stopped on host2 and hides the running container db from app" in await diagnose(server)
    assert "docker rm shop-db-1" in await diagnose(home)
    await home.run_container("own", Project="shop", Service="db")
    assert not await diagnose(server)
    await home.remove_container("own")
    await server.run_container("db", Project="store", Service="db")
    assert not await diagnose(server), "Docker answers with the one on the client's host"
