"""When a silent connection is redialled, on a simulated clock."""

from __future__ import annotations

import asyncio
import sched
from math import inf

import pytest

from tests.sim.event_loop import SimulatedLoop
from weave_cli.host.system.tcp_info import Silence
from weave_cli.router.peers.redialer import Redialer


def list_redials(link_at, echo_at, tcp_at, backoff_s=0.2):
    """The link fails at 0. The arguments say when new connections, echoes and the old one work again."""
    now = 0.0
    redials = []

    def advance(seconds):
        nonlocal now
        now += seconds

    async def accepts(_address):
        is_up = now >= link_at
        await asyncio.sleep(0.1 if is_up else 2)
        return is_up

    def check():
        is_stalled = now < tcp_at and not redials
        silence = Silence(seconds=now, unanswered=2, round_trip_s=0, backoff_s=backoff_s)
        redialer.update({1: silence} if is_stalled else {}, {1} if is_stalled and now < echo_at else set())

    redialer = Redialer(
        list_addresses=lambda _: [] if redials else ["server"],
        accepts=accepts,
        redial=lambda *_: redials.append(now),
    )
    queue = sched.scheduler(lambda: now, advance)
    with SimulatedLoop(lambda: now, lambda delay_s, action: queue.enter(delay_s, 0, action)):
        for tick in range(11, 310):
            queue.enter(tick / 5, 0, check)
        queue.run()
    return redials


@pytest.mark.parametrize(
    ("link_at", "echo_at", "tcp_at"),
    [(4.6, inf, 5.8), (7, 7.5, 11), (0, 0, 10), (inf, 60, 60)],
    ids=["keepalive recovers", "TCP backs off", "congestion", "host is down"],
)
@pytest.mark.refrains("redial a silent connection")
def test_connection_is_kept(link_at, echo_at, tcp_at):
    assert list_redials(link_at, echo_at, tcp_at) == []


@pytest.mark.parametrize(
    ("link_at", "echo_at", "tcp_at", "latest"),
    [(0, 60, 60, 4), (0, 1, 60, 13), (30, 60, 60, 33), (30, 30, 30, 33)],
    ids=["new address", "only UDP follows", "long stall", "only this end recovers"],
)
@pytest.mark.acts("redial a silent connection")
def test_connection_is_replaced(link_at, echo_at, tcp_at, latest):
    (redialled_at,) = list_redials(link_at, echo_at, tcp_at)
    assert link_at < redialled_at < latest


def test_short_stall_replaces_a_connection_only_after_a_long_backoff():
    assert list_redials(4, 4, 5, backoff_s=6.4) == []
    (redialled_at,) = list_redials(4, 4, 5, backoff_s=12.8)
    assert 4 < redialled_at < 7
