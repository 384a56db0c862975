"""Reachability on simulated meshes. Nodes and gossip are real; keepalive and echoes are modelled."""

from __future__ import annotations

import itertools
from collections import defaultdict
from functools import partial

import pytest

from tests.fakes.network import FakeNetwork
from weave_cli.router.mesh.reachability import TICK_S, Reachability, Sample
from weave_cli.router.mesh.witnesses import CHANNEL


class Mesh(FakeNetwork):
    """A full mesh. Links are sets of two station numbers."""

    def __init__(self, size=3, *, has_echo=True, witness_channel=lambda number: CHANNEL):
        super().__init__(seed=size)
        self.broken, self.without_tcp, self.closed, self.ever_unreachable = set(), set(), set(), set()
        self.loss, self.has_echo, self.echoes = 0.0, has_echo, 0
        self.cores, self.numbers = {}, {}
        for station in self.add(size):
            number = self.numbers[station.name] = station.number
            self.cores[number] = Reachability(station.node, partial(self.read, number), self.rng)
            station.node.open_channel(witness_channel(number), self.cores[number].witnesses)
            self.connect(number, *range(1, number))
        assert self.run_until(lambda: self.is_full_mesh() and self.agrees_on_topology(), 60)
        self.acked_at = dict.fromkeys(itertools.permutations(self.cores, 2), self.now)
        self.echoed_at, self.due = defaultdict(float), defaultdict(float)
        self.ticks = 0

    def _can_reach(self, first, second):
        return {first.number, second.number} not in self.broken

    def read(self, number, names):
        for name in names & self.stations[number].node.local_peer.linked:
            key = number, self.numbers[name]
            silence_s, echo_s = self.now - self.acked_at[key], self.now - self.echoed_at[key]
            yield Sample(name, silence_s, int(silence_s), 0.001, echo_s if self.has_echo else None)

    def returns(self, key):
        return set(key) not in self.broken and self.rng.random() < (1 - self.loss) ** 2

    def run(self, seconds):
        """Return the stations that the first one cannot reach after this time."""
        for _ in range(round(seconds / TICK_S)):
            self.run_for(TICK_S)
            self.ticks += 1
            for key in self.acked_at:
                if (
                    (self.ticks + sum(key)) % 5 == 0
                    and set(key) not in self.without_tcp
                    and self.returns(key)
                ):
                    self.acked_at[key] = self.now
            for number in self.cores:
                if self.now + 0.01 >= self.due[number]:
                    self.check(number)
        return {self.numbers[name] for name in self.cores[1].unreachable}

    def check(self, number):
        echo, bypass, delay_s = self.cores[number].check(self.now)
        self.due[number] = self.now + (delay_s or 0)
        self.echoes += len(echo)
        self.ever_unreachable |= self.cores[number].unreachable
        for key in filter(self.returns, ((number, self.numbers[name]) for name in echo)):
            self.echoed_at[key] = self.now
        for name in bypass:
            self.closed.add(frozenset({number, self.numbers[name]}))
            self.cut(number, self.numbers[name])
        self.drain(self.stations[number])


LINK = frozenset({1, 2})


@pytest.mark.parametrize(("size", "has_echo", "seconds"), [(3, True, 5), (12, True, 5), (3, False, 28)])
def test_broken_link_is_bypassed(size, has_echo, seconds):
    mesh = Mesh(size, has_echo=has_echo)
    assert not mesh.run(10) and not mesh.echoes
    mesh.broken.add(LINK)
    assert mesh.run(2.4) == {2}
    assert not mesh.run(seconds)
    assert mesh.closed == {LINK}


def test_host_is_reachable_as_soon_as_it_is_relayed_without_a_witness():
    mesh = Mesh(witness_channel=str)
    mesh.broken.add(LINK)
    assert mesh.run(55) == {2}
    mesh.cut(1, 2)  # the timeout
    assert not mesh.run(2)


def test_dead_host_stays_unreachable_while_other_peers_still_list_it():
    mesh = Mesh()
    mesh.broken |= {LINK, frozenset({2, 3})}
    assert mesh.run(55) == {2} and not mesh.closed
    mesh.cut(1, 2)
    assert mesh.run(55) == {2}
    assert not mesh.run(10)


@pytest.mark.refrains("close a broken connection")
def test_end_of_an_outage_closes_no_connection_whose_tcp_has_backed_off():
    mesh = Mesh()
    mesh.broken |= {LINK, frozenset({2, 3})}
    mesh.run(30)
    mesh.broken, mesh.without_tcp = set(), {LINK}
    assert mesh.run(20) == {2}
    mesh.without_tcp.clear()
    assert not mesh.run(2) and not mesh.closed


@pytest.mark.refrains("treat a host as unreachable")
def test_echoes_bridge_a_stall_of_tcp_without_slowing_failover():
    mesh = Mesh()
    mesh.without_tcp.add(LINK)
    mesh.run(10)
    assert not mesh.ever_unreachable
    mesh.broken.add(LINK)
    assert mesh.run(2.4) == {2}


@pytest.mark.parametrize("has_echo", [True, False])
def test_an_hour_of_packet_loss_ends_no_connection(has_echo):
    mesh = Mesh(has_echo=has_echo)
    mesh.loss = 0.1
    mesh.run(3600)
    assert not mesh.closed
    assert bool(mesh.ever_unreachable) is not has_echo


def test_silence_without_unacknowledged_packets_is_no_failure():
    """This happens after this machine was suspended."""
    mesh = Mesh()
    core = Reachability(
        mesh.stations[1].node, lambda names: [Sample(n, 3600, 1, 0, None) for n in names], mesh.rng
    )
    assert core.check(0).delay_s == TICK_S and not core.unreachable


def test_a_connection_is_delayed_until_the_check_after_its_replacement():
    mesh = Mesh(2)
    node = mesh.stations[1].node
    (name,) = node.local_peer.linked
    sample = Sample(name, 0, 0, 0, 0, is_delayed=True)
    core = Reachability(node, lambda names: [sample for _ in names], mesh.rng)
    for now in (0, TICK_S):
        assert core.check(now).echo == [name]
        assert core.delayed == {name}
    sample = sample._replace(is_delayed=False)
    core.check(2 * TICK_S)
    assert not core.delayed


def test_idle_neighbours_cost_few_checks_and_a_dead_one_is_found_in_time():
    mesh = Mesh(12)
    node = mesh.stations[1].node
    phases = {name: index / 11 for index, name in enumerate(node.local_peer.linked)}
    last_packet_at = {}
    reads = []
    now = 0.0

    def read(names):
        reads.append(len(names))
        for name in names:
            silence_s = now - last_packet_at[name] if name in last_packet_at else (now + phases[name]) % 1
            yield Sample(name, silence_s, int(silence_s), 0, echo_age_s=60)

    for dying, phase in phases.items():
        core = Reachability(node, read, mesh.rng)
        core.witnesses.channel = mesh.cores[1].witnesses.channel
        last_packet_at.clear()
        reads.clear()
        now = 0.0
        while now < 100:
            now += core.check(now).delay_s
        assert len(reads) <= 255
        assert sum(reads) <= 105 * len(phases)

        last_packet_at[dying] = now - (now + phase) % 1
        while not (actions := core.check(now)).echo:
            now += actions.delay_s
        assert now - last_packet_at[dying] < 1.41
        while not core.unreachable:
            now += actions.delay_s
            actions = core.check(now)
        assert now - last_packet_at[dying] < 2.41
