"""Traefik gets no labels with which it would publish more than the user has chosen."""

import asyncio
import json
from contextlib import closing

from tests.unit.router.assembled.hosts import request, settle

_PRIVATE = {"Traefik.Enable": "true", "zone": "only for the office"}


async def read_labels(host):
    containers = await request(host.find_discovery_socket(), "GET", "/containers/json")
    return {
        row["Names"][0][1:]: {name: value for name, value in row["Labels"].items() if "weave" not in name}
        for row in containers
    }


async def put_traefik(host, *, is_on_network=True, **used):
    endpoint = {
        "NetworkID": "name:weave",
        "Network": "weave",
        "Isolated": False,
        "Addresses": ["10.32.0.99"],
        "Names": [],
        "Interface": "vethwlproxy",
    }
    record = {"ContainerID": "c1", "Name": "proxy", "Endpoints": [endpoint] * is_on_network}
    details = {"Image": "traefik", "Created": 0, "Ports": [], "Labels": {}, **used}
    await host.call("PUT", "/container/c1", record=json.dumps(record), details=json.dumps(details))
    await settle()


async def connect_as_traefik(host):
    reader, writer = await asyncio.open_unix_connection(host.find_discovery_socket())
    with closing(writer):
        writer.write(b"GET /version HTTP/1.0\r\nUser-Agent: Traefik 3.7\r\n\r\n")
        assert b" 200 " in await reader.read()
    return await read_labels(host)


async def serve_sites(mesh):
    server, home = await mesh.launch(2)
    await home.run_container("private", _PRIVATE)
    await home.run_container("public", {"traefik.enable": "true", "description": "a long text"})
    await server.enable_discovery(real_names=True)
    await settle()
    return server


async def test_container_is_disabled_while_traefik_uses_its_withheld_label(mesh):
    server = await serve_sites(mesh)
    await put_traefik(server, UsedLabels=["zone"])
    await put_traefik(server)  # as `weave attach` does
    labels = await read_labels(server)
    assert (labels["private"], labels["public"]) == ({"traefik.enable": "false"}, {"traefik.enable": "true"})

    await server.enable_discovery(real_names=True, prefix=["traefik.", "zone"])
    await settle()
    assert (await read_labels(server))["private"] == _PRIVATE


async def test_traefik_on_another_socket_disables_nothing(mesh):
    server = await serve_sites(mesh)
    await put_traefik(server, UsedLabels=["zone"], Sockets=["other"])
    assert (await read_labels(server))["private"] == {"Traefik.Enable": "true"}


async def test_traefik_on_the_hosts_network_waits_for_its_record(mesh):
    server = await serve_sites(mesh)
    first_list = asyncio.create_task(connect_as_traefik(server))
    await asyncio.sleep(5)
    await put_traefik(server, is_on_network=False, UsedLabels=["zone"], Sockets=["weave"])
    labels = await first_list
    assert (labels["private"], labels["public"]) == ({"traefik.enable": "false"}, {"traefik.enable": "true"})
    assert "proxy" not in labels


async def test_known_traefik_does_not_wait_but_a_second_one_does(mesh):
    server = await serve_sites(mesh)
    await put_traefik(server, is_on_network=False, UsedLabels=[])
    async with asyncio.timeout(5):
        await connect_as_traefik(server)
    reader, writer = await asyncio.open_unix_connection(server.find_discovery_socket())
    with closing(writer):
        writer.write(b"GET /events HTTP/1.0\r\nUser-Agent: Traefik 3.7\r\n\r\n")
        await reader.readline()
        second = asyncio.create_task(connect_as_traefik(server))
        await asyncio.sleep(5)
        assert not second.done()
        assert "public" in await second, "a Traefik outside Docker is only delayed"


async def test_constraint_outlasts_a_restart_of_traefik_but_not_its_removal(mesh):
    server = await serve_sites(mesh)
    await put_traefik(server, is_on_network=False, UsedLabels=["zone"])
    await server.call("DELETE", "/container/c1")
    await asyncio.sleep(5)
    assert (await read_labels(server))["private"] == {"traefik.enable": "false"}
    await asyncio.sleep(15)
    assert (await read_labels(server))["private"] == {"Traefik.Enable": "true"}


async def test_traefik_waits_for_its_own_record(mesh):
    server = await serve_sites(mesh)
    server.kernel.add_container("10.32.0.99/24", "weave", "vethwlproxy")
    first_list = asyncio.create_task(connect_as_traefik(server))
    await asyncio.sleep(5)
    assert "public" in await read_labels(server), "other clients do not wait"
    await put_traefik(server, UsedLabels=["zone"])
    assert (await first_list)["private"] == {"traefik.enable": "false"}


async def test_interface_that_never_gets_a_record_only_delays_traefik(mesh):
    server = await serve_sites(mesh)
    server.kernel.add_container("10.32.0.99/24", "weave", "vethwlstale")
    assert "public" in await connect_as_traefik(server)


async def test_udp_router_gets_no_entry_point_that_it_does_not_name(mesh):
    server = await serve_sites(mesh)
    labels = {"traefik.UDP.routers.vpn.service": "vpn", "traefik.udp.routers.Game.entryPoints": "public"}
    labels["traefik.udp.routers.dns.entryPoints"] = ""
    await server.run_container("udp", labels)
    await settle()
    options = ("traefik.udp.routers.vpn.entrypoints", "traefik.udp.routers.dns.entryPoints")
    added = dict.fromkeys(options, "needs-entrypoints-label")
    assert (await read_labels(server))["udp"] == labels | added
