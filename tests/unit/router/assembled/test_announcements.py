"""No single packet matters: the router repeats announcements, and gossip that a connection has lost."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import eventually
from weave_cli.base.connection_failures import Failure
from weave_cli.host.devices.bindings import Binding
from weave_cli.net.networks import AUTOMATIC

_WEB = Binding(0x0A200007, "02:00:00:00:00:07", AUTOMATIC, "vethwl1", 7)
_GATEWAY = Binding(0xC0A86301, "02:00:00:00:00:0b", AUTOMATIC, AUTOMATIC.bridge, 1)


async def count_announcements(host, within_s, binding=_WEB):
    host.kernel.announced.clear()
    await asyncio.sleep(within_s)
    return host.kernel.announced.count((binding.mac, binding.address, AUTOMATIC.uplinks))


async def test_new_address_is_announced_each_second_and_not_for_ever(mesh):
    host, _ = await mesh.launch(2)
    await asyncio.sleep(5)
    host.kernel.add_binding(_WEB)
    assert [await count_announcements(host, 1) for _ in range(8)] == [1] * 8
    await asyncio.sleep(70)
    assert await count_announcements(host, 100) == 0


async def test_address_that_has_left_its_interface_is_not_announced(mesh):
    host, _ = await mesh.launch(2)
    host.kernel.add_binding(_WEB)
    assert await count_announcements(host, 1)
    host.kernel.bindings.clear()  # the kernel sends no event for a change inside a container
    assert await count_announcements(host, 80) == 0


async def test_address_is_announced_when_a_silent_or_stopped_peer_returns(mesh):
    host, other = await mesh.launch(2)
    runner = host.router._peers.runner
    read_silence = runner.silence
    host.refuse_to_dial()
    host.hear_nothing_from(other)
    host.kernel.add_binding(_WEB)
    await asyncio.sleep(40)
    runner.silence = read_silence
    assert await count_announcements(host, 3) >= 2
    await other.stop()
    await asyncio.sleep(100)
    await other.start(host.address)
    await eventually(lambda: host.reaches(other))
    assert await count_announcements(host, 3) >= 2


async def test_exposed_address_of_two_hosts_is_not_announced_even_if_probes_are_lost(mesh):
    host, _ = await mesh.launch(2)
    await asyncio.sleep(5)
    host.kernel.answered.add(_GATEWAY.address)
    host.kernel.add_binding(_GATEWAY)
    assert await count_announcements(host, 2, _GATEWAY) == 0
    host.kernel.answered.clear()
    assert await count_announcements(host, 80, _GATEWAY) == 0

    host.kernel.bindings.clear()  # `weave hide`
    host.kernel.add_binding(_WEB)
    await asyncio.sleep(1)
    host.kernel.add_binding(_GATEWAY)
    assert await count_announcements(host, 4.5, _GATEWAY) >= 3


@pytest.mark.parametrize("is_shared", [True, False])
async def test_exposed_address_is_announced_to_a_new_peer_only_after_several_probes(mesh, is_shared):
    (host,) = await mesh.launch(1)
    host.kernel.add_binding(_GATEWAY)
    await asyncio.sleep(100)
    (other,) = mesh.add_hosts(1)
    await other.start(host.address)
    await eventually(lambda: host.reaches(other))
    await asyncio.sleep(0.7)  # the first probe is lost
    if is_shared:
        host.kernel.answered.add(_GATEWAY.address)
    await asyncio.sleep(10)
    assert bool(host.kernel.announced) != is_shared


async def test_gossip_that_a_broken_connection_has_lost_follows_on_the_next_one(mesh):
    host, other, _ = await mesh.launch(3)
    await asyncio.sleep(30)
    for node in (each.router._context.node for each in mesh._hosts):
        node._next_gossip += 1000
    (link,) = (link for link in host.router._peers.runner._links.values() if link.peer == other.name)
    link.send = lambda *_: None
    await host.run_container("web")
    await asyncio.sleep(5)  # the name is sent twice
    assert "web" not in other.list_names()
    link.close(Failure("connection reset"))
    await eventually(lambda: "web" in other.list_names())
