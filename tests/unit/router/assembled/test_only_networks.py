"""What another host can change on a router with --only-networks, and what it learns from it."""

import asyncio
import json
from functools import partial

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.clients import ClientFinder

_EDGE = "10.32.1.0/24"
_CLIENTS = {
    "127.0.0.2": Client((parse_cidr(_EDGE),), ("vethwlapp",)),
    "127.0.0.3": Client((parse_cidr("172.18.0.0/16"),)),
}
#: The hosts have no upstream server.
_FORWARDED = ("SERVFAIL", [])
_MISSING = ("NXDOMAIN", [])


async def launch_pair(mesh, *options):
    (server,) = await mesh.launch(1, *options)
    await server.create_network("edge", _EDGE)
    await server.create_network("office", "10.32.2.0/24")
    (home,) = mesh.add_hosts(1)
    await home.start(server.address, "--only-networks=edge,later")
    await eventually(lambda: home.reaches(server) and server.reaches(home))
    await settle()
    return server, home


@pytest.mark.guarantees("Other hosts' containers resolve only as")
async def test_other_hosts_decide_only_names_inside_a_listed_network(mesh, monkeypatch):
    monkeypatch.setattr(ClientFinder, "find", lambda _, client: _CLIENTS[client[0]])
    server, home = await launch_pair(mesh)
    on_edge, elsewhere = (partial(home.resolve, source=source) for source in _CLIENTS)
    await home.run_container("app", network="edge", address="10.32.1.2")
    for name, address in (("web", "10.32.1.3"), ("updates.example.org", "10.32.1.4"), ("far", "192.0.2.7")):
        await server.run_container(name, network="edge", address=address)
    await server.run_container("desk", network="office", address="10.32.2.3")
    for name in ("nas", "*", "false.edge", "app"):
        await server.call("PUT", "/name/weave:extern/192.0.2.66", fqdn=f"{name}.weave.local")
    await settle()

    assert await on_edge("web.edge.weave.local") == ("NOERROR", ["10.32.1.3"])
    assert await elsewhere("web.edge.weave.local") == _MISSING
    assert (await on_edge("web.edge"), await elsewhere("web.edge")) == (("NOERROR", []), _FORWARDED)
    assert await on_edge("3.1.32.10.in-addr.arpa", "PTR") == ("NOERROR", ["web.edge.weave.local."])
    assert await elsewhere("3.1.32.10.in-addr.arpa", "PTR") == _FORWARDED
    for ask in (on_edge, elsewhere):
        assert await ask("app.weave.local") == ("NOERROR", ["10.32.1.2"])
        assert await ask("2.1.32.10.in-addr.arpa", "PTR") == ("NOERROR", ["app.weave.local."])
        for name in ("web", "nas", "anything", "far.edge", "false.edge", "desk.office"):
            assert await ask(f"{name}.weave.local") == _MISSING, name
        for name in ("web", "nas", "tasks.web", "example.edge", "desk.office", "updates.example.org"):
            assert await ask(name) == _FORWARDED, name
        for address in ("66.2.0.192", "7.2.0.192", "3.2.32.10"):
            assert await ask(f"{address}.in-addr.arpa", "PTR") == _FORWARDED, address


async def test_only_listed_networks_get_devices_and_their_filters_precede_any_peer(mesh, monkeypatch):
    admitted = []
    monkeypatch.setattr(
        "weave_cli.router.datapath.isolated_networks.ensure_ports",
        lambda *_, **options: (admitted.append(options["admitted"]), None, ()),
    )
    server, home = await launch_pair(mesh)
    assert home.kernel.config.is_limited and not server.kernel.config.is_limited
    for key in ("name:office", "name:later", "isolate-containers:edge", "0123abcd"):
        with pytest.raises(ApiError, match="not available on a host with --only-networks edge,later"):
            await home.call("PUT", f"/realm/{key}")
    with pytest.raises(ApiError, match="--only-networks"):
        await home.call("PUT", "/exposure/edge")
    (response,) = await server.call("GET", "/inquiry/responder", about="name:edge")
    assert response["content"]["limited"] and not home.kernel.networks and not home.kernel.wires

    await home.run_container("app", network="edge", address="10.32.1.2")
    await server.stop()
    await home.restart("--only-networks=edge")
    await home.restart("--only-networks=office")
    assert admitted == [(parse_cidr(_EDGE),), (parse_cidr(_EDGE),), ()]


@pytest.mark.guarantees("do not lower its MTU below 1280")
async def test_another_host_does_not_lower_the_mtu_below_the_minimum_of_ipv6(mesh):
    _, home = await launch_pair(mesh, "--mtu=576")
    await asyncio.sleep(30)
    assert home.kernel.config.mtu == 1280


@pytest.mark.guarantees("Labels and names of other containers do not leave the host")
async def test_services_on_other_networks_are_not_published(mesh):
    server, home = await launch_pair(mesh)
    services = [
        {"Project": "photos", "Service": "db", "Networks": ["key:name:office"]},
        {"Project": "photos", "Service": "app", "Networks": ["key:name:edge", "name:weave"]},
    ]
    await home.call("PUT", "/compose-services", services=json.dumps(services))
    published = await eventually(lambda: server.router._dns.records.table.services.by_host.get(home.name))
    assert [(service.name, service.networks) for service in published] == [("app", ("key:name:edge",))]
