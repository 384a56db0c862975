"""Below `_nearest`, each name of the domain exists again, and prefers the containers of the asking host."""

from functools import partial

import pytest

from tests.unit.router.assembled.hosts import settle
from tests.unit.router.assembled.test_only_networks import launch_pair
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.clients import ClientFinder


async def run_on_edge(host, name, number, service):
    endpoint = {
        "NetworkID": "key:name:edge",
        "Network": "edge",
        "Isolated": True,
        "Addresses": [f"10.32.1.{number}"],
        "Names": [name, service],
        "Interface": f"vethwl{name}",
    }
    await host.run_container(name, network="edge", address=f"10.32.1.{number}", Endpoints=[endpoint])


@pytest.mark.parametrize("is_limited", [False, True])
async def test_nearest_names_prefer_local_replicas_and_reveal_nothing_more(mesh, monkeypatch, is_limited):
    client = Client((parse_cidr("10.32.1.0/24"),), ("vethwlweb",))
    monkeypatch.setattr(ClientFinder, "find", lambda *_: client)
    server, home = await launch_pair(mesh)
    asker, other = (home, server) if is_limited else (server, home)
    await run_on_edge(asker, "web", 2, "front")
    await run_on_edge(asker, "near", 3, "api")
    await run_on_edge(other, "far", 4, "api")
    await run_on_edge(other, "data", 5, "db")
    await server.run_container("desk", network="office", address="10.32.2.3")
    await settle()
    resolve = partial(asker.resolve, source="127.0.0.2")
    assert (await resolve("api.edge.weave.local")).data == ["10.32.1.3", "10.32.1.4"]
    for name in ("api.edge._nearest.weave.local", "API.Edge._Nearest.weave.local"):
        assert await resolve(name) == ("NOERROR", ["10.32.1.3"])
    assert (await resolve("db.edge._nearest.weave.local")).data == ["10.32.1.5"]
    for name in ("desk.office._nearest", "none.edge._nearest", "api.edge_nearest"):
        assert await resolve(f"{name}.weave.local") == ("NXDOMAIN", []), name
    assert await resolve("_nearest.weave.local") == ("NOERROR", [])
    await asker.remove_container("near")
    assert (await resolve("api.edge._nearest.weave.local")).data == ["10.32.1.4"]
