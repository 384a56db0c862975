"""When a silent connection is redialled, on a simulated clock."""

from __future__ import annotations

import asyncio
import sched
from math import inf

import pytest

from tests.sim.event_loop import SimulatedLoop
from weave_cli.router.peers.redialer import Redialer


def list_redials(link_at, echo_at, tcp_at, is_delayed=False):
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
        redialer.update(
            {1: now} if is_stalled else {},
            unreachable={1} if is_stalled and now < echo_at else set(),
            delayed={1} if is_delayed and now < 60 and not redials else set(),
        )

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


def test_delayed_connection_is_replaced_although_it_is_not_silent():
    (redialled_at,) = list_redials(4, 0, 0, is_delayed=True)
    assert 4 < redialled_at < 7


@pytest.mark.refrains("redial a silent connection")
def test_delayed_connection_is_kept_while_the_host_accepts_no_new_one():
    assert list_redials(inf, 0, 0, is_delayed=True) == []
