"""With --only-networks, the router keeps applying the definition that it has accepted."""

import asyncio
from dataclasses import replace

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually
from weave_cli.net.networks import derive_isolated_network

_ONLY_EDGE = "--only-networks=edge"


async def test_a_network_keeps_its_subnet_and_devices_until_the_operator_accepts_others(mesh):
    async def read_applied():
        entry = (await home.list_networks())["edge"]
        await home.call("PUT", f"/realm/{entry['key']}")
        assert home.kernel.is_listening_on(derive_isolated_network(entry["key"]).bridge), "weaveDNS"
        return entry["key"], entry["subnet"], entry["internal"]

    async def redefine():
        channel = server.router._shared_networks.channel
        weaker = replace(channel.latest["edge"], subnet="10.32.2.0/24", options=(), is_internal=False)
        channel.define("edge", weaker, server.router._context.clock())

    server, home = await mesh.launch(2)
    await server.create_network(
        "edge", "10.32.1.0/24", option="works.weave.isolated=containers", internal=True
    )
    await eventually(home.router.networks.networks)
    await home.restart(_ONLY_EDGE)
    await server.run(redefine())
    await asyncio.sleep(30)
    await home.lose_power()
    await home.start(_ONLY_EDGE)
    assert await read_applied() == ("isolate-containers:edge", "10.32.1.0/24", True)
    home.set_writable(False)
    with pytest.raises(ApiError, match="cannot write"):
        await home.call("POST", "/network/edge/accept")
    home.set_writable(True)
    await asyncio.sleep(30)
    assert home.router._shared_networks.channel.list_unaccepted("edge")
    assert (await server.list_networks())["edge"]["subnet"] == "10.32.2.0/24", "home does not dispute it"

    await home.call("DELETE", "/realm/isolate-containers:edge")
    await home.call("POST", "/network/edge/accept")
    await asyncio.sleep(30)
    assert await read_applied() == ("name:edge", "10.32.2.0/24", False)
