"""What an idle router costs: its wake-ups and its gossip."""

import asyncio

from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.wire.messages import Tag, decode_gossip


async def test_a_single_router_wakes_up_every_two_seconds_and_little_more(mesh, monkeypatch):
    (host,) = await mesh.launch(1, is_encrypted=True)
    await host.run_container("web")
    await asyncio.sleep(300.5)
    loop = asyncio.get_running_loop()
    times = set()
    call_at = loop.call_at

    def record(when, *arguments, **options):
        times.add(round(when, 2))
        return call_at(when, *arguments, **options)

    monkeypatch.setattr(loop, "call_at", record)
    await asyncio.sleep(240)
    assert 120 <= len(times) <= 160


def record_messages(monkeypatch):
    """Return a list that receives the tag and the payload of each message that a router sends."""
    sent = []
    take = Outbox.take

    def record(*arguments):
        messages = take(*arguments)
        sent.extend(messages)
        return messages

    monkeypatch.setattr(Outbox, "take", record)
    return sent


async def test_periodic_gossip_does_not_grow_with_the_containers(mesh, monkeypatch):
    host, _ = await mesh.launch(2, is_encrypted=True)
    sent = record_messages(monkeypatch)

    async def count_bytes(numbers):
        for number in numbers:
            await host.run_container(f"web{number}")
        await asyncio.sleep(100)
        sent.clear()
        await asyncio.sleep(300)
        return sum(len(payload) for _, payload in sent)

    few = await count_bytes(range(1))
    assert await count_bytes(range(1, 40)) < 1.01 * few


async def test_unchanged_networks_are_not_sent_again(mesh, monkeypatch):
    host, _ = await mesh.launch(2, is_encrypted=True)
    await host.create_network("shop")
    await asyncio.sleep(100)
    sent = record_messages(monkeypatch)
    await asyncio.sleep(100)
    channels = {decode_gossip(payload).channel for tag, payload in sent if tag == Tag.GOSSIP}
    assert "topology" in channels
    assert channels.isdisjoint({"networks", "network-hosts"})
