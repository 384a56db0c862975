"""Every host reserves the names of a stopped container, and forwards those of a removed one again."""

import asyncio
import json

import dns.message
import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import Unanswered

_MINUTE_S = 60
#: Until its record arrives, a client counts as a member of all networks.
_CLIENT = Client(interfaces=("unrecorded",))


def is_forwarded(host, name="pihole.weave"):
    query = dns.message.make_query(name, "A").to_wire()
    prepared = host.router._dns.server._responder.prepare(query, over_udp=True, find_client=lambda: _CLIENT)
    return prepared is Unanswered.ASK_UPSTREAM


async def list_connected(host, *names):
    await host.call("PUT", "/connected-containers", ids=json.dumps([host._identify(n)[:12] for n in names]))
    await settle()


async def launch_pair(mesh):
    """The container pihole runs on the second host. The first keeps the network in use."""
    other, home = await mesh.launch(2)
    await other.run_container("client")
    await home.run_container("pihole")
    await list_connected(home, "pihole")
    return other, home


async def test_name_is_reserved_until_a_while_after_the_removal(mesh):
    other, home = pair = await launch_pair(mesh)
    await home.remove_container("pihole")
    await asyncio.sleep(_MINUTE_S)
    await list_connected(home, "pihole")
    await asyncio.sleep(_MINUTE_S)
    assert not any(map(is_forwarded, pair)), "it is only stopped"
    await list_connected(home)
    await asyncio.sleep(30)
    assert not any(map(is_forwarded, pair)), "it may be recreated"
    generation = other.router._dns.resolver.generation
    await asyncio.sleep(15)
    assert all(map(is_forwarded, pair))
    assert other.router._dns.resolver.generation != generation, "cached denials end too"


async def test_successor_keeps_the_name_reserved_when_it_stops(mesh):
    other, home = pair = await launch_pair(mesh)
    await home.remove_container("pihole")
    await list_connected(home)
    await other.run_container("pihole")
    await other.remove_container("pihole")
    await asyncio.sleep(_MINUTE_S)
    assert not any(map(is_forwarded, pair))


@pytest.mark.parametrize("exists", [True, False])
@pytest.mark.parametrize("stops_first", [True, False])
async def test_names_of_an_absent_host_stay_until_it_returns_without_the_container(mesh, stops_first, exists):
    other, home = await launch_pair(mesh)
    if stops_first:
        await home.remove_container("pihole")
    await home.stop()
    await asyncio.sleep(2 * _MINUTE_S)
    await home.start()
    await eventually(lambda: other.reaches(home))
    await asyncio.sleep(_MINUTE_S)
    assert not is_forwarded(other), "the plugin has said nothing yet"
    await list_connected(home, *(["pihole"] if exists else []))
    await asyncio.sleep(_MINUTE_S)
    assert is_forwarded(other) != exists


async def test_container_that_is_removed_during_a_restart_of_its_router_is_released(mesh):
    other, home = pair = await launch_pair(mesh)
    await home.restart()
    await eventually(lambda: other.reaches(home))
    await list_connected(home)
    await asyncio.sleep(_MINUTE_S)
    assert all(map(is_forwarded, pair))


async def test_names_of_a_removed_host_are_released(mesh):
    other, home = await launch_pair(mesh)
    await home.stop()
    await asyncio.sleep(_MINUTE_S)
    await other.call("DELETE", f"/peer/{home.nickname}")
    await asyncio.sleep(_MINUTE_S)
    assert is_forwarded(other)


async def test_compose_service_stays_reserved(mesh):
    _, home = pair = await launch_pair(mesh)
    services = [{"Project": "home", "Service": "pihole", "Networks": ["name:weave"]}]
    await home.call("PUT", "/compose-services", services=json.dumps(services))
    await home.remove_container("pihole")
    await list_connected(home)
    await asyncio.sleep(_MINUTE_S)
    assert not any(map(is_forwarded, pair))
    with pytest.raises(ApiError, match="400 invalid list of containers"):
        await home.call("PUT", "/connected-containers", ids="[7]")
