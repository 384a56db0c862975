"""What an idle router costs: its wake-ups and its gossip."""

import asyncio

from weave_cli.router.mesh.outbox import Outbox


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


async def test_periodic_gossip_does_not_grow_with_the_containers(mesh, monkeypatch):
    host, _ = await mesh.launch(2, is_encrypted=True)
    sent = []
    take = Outbox.take

    def record(*arguments):
        messages = take(*arguments)
        sent.extend(payload for _, payload in messages)
        return messages

    monkeypatch.setattr(Outbox, "take", record)

    async def count_bytes(numbers):
        for number in numbers:
            await host.run_container(f"web{number}")
        await asyncio.sleep(100)
        sent.clear()
        await asyncio.sleep(300)
        return sum(map(len, sent))

    few = await count_bytes(range(1))
    assert await count_bytes(range(1, 40)) < 1.01 * few
