"""Rosters that exchange records in random orders, with revocations, defiant hosts and autoscaling."""

from __future__ import annotations

import itertools
import random

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.roster import RETENTION_S, Roster

_DAY_S = 24 * 3600


def make_host(rng: random.Random, inviter: Roster | None = None) -> Roster:
    host = Roster(HostKey(rng.randbytes(32)), rng.randbytes, inviter.secret if inviter else None)
    if inviter:
        inviter.admit(host.key.public, "", 0)
        host.merge(inviter.texts())
    host.describe_self(PeerName(rng.randrange(1, 1 << 48)), "", (), 0)
    return host


def tell(sender: Roster, receiver: Roster) -> bool:
    """Pass records as the gate does; returns whether any was new."""
    key, other = sender.key.public, receiver.key.public
    records = sender.texts() if sender.accepts(other) else sender.list_credentials(other)
    new = [] if receiver.accepts(key) else receiver.introduce(key, records)
    return bool(new + (receiver.merge(records) if receiver.accepts(key) else []))


def converge(hosts: list[Roster], rng: random.Random) -> None:
    pairs = list(itertools.permutations(hosts, 2))
    for _ in range(10):
        rng.shuffle(pairs)
        if not sum(tell(*pair) for pair in pairs):
            return
    raise AssertionError("the hosts keep changing their records")


@pytest.mark.parametrize(
    "seed", [*range(6), *(pytest.param(n, marks=pytest.mark.night) for n in range(6, 100))]
)
@pytest.mark.guarantees("get the new secret")
def test_members_agree_on_a_secret_that_no_revoked_host_has(seed: int) -> None:
    rng = random.Random(seed)
    honest, doomed = [make_host(rng) for _ in range(3)], [make_host(rng) for _ in range(3)]
    doomed.append(make_host(rng, honest[0]))
    honest.append(make_host(rng, doomed[0]))
    converge(honest + doomed, rng)
    targets, puppets = list(doomed), list[Roster]()
    for _ in range(40):
        step = rng.random()
        if step < 0.1 and targets:
            rng.choice(honest).revoke([targets.pop().key.public], [])
        elif step < 0.2:
            honest.append(make_host(rng, rng.choice(honest)))
        elif step < 0.3 and not targets:
            # Hosts that have not heard of the revocation believe what a revoked host signs afterwards.
            puppets.append(make_host(rng, rng.choice([None, *doomed, *puppets])))
        elif step < 0.35 and not targets:
            rng.choice(doomed + puppets).revoke([], [])
        else:
            sender, receiver = rng.sample(honest + doomed + puppets, 2)
            tell(sender, receiver)
    for target in targets:
        honest[0].revoke([target.key.public], [])
    converge(honest + doomed + puppets, rng)

    outsiders = {host.key.public for host in doomed + puppets}
    assert len({(host.digest(), host.secret) for host in honest}) == 1
    assert honest[0].members == {host.key.public for host in honest}
    assert honest[0].generation is not None and outsiders.isdisjoint(honest[0].generation.boxes)
    assert honest[0].secret not in {host.secret for host in doomed + puppets}


class Fleet:
    """Three permanent hosts, and ephemeral ones that join, are destroyed, and sometimes return."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.now = rng, 1000 * _DAY_S
        self.permanent = [make_host(rng) for _ in range(3)]
        self.running = list(self.permanent)
        self.destroyed: list[Roster] = []
        self.revoked: list[Roster] = []
        self.names: dict[Roster, PeerName] = {}
        converge(self.running, rng)

    def run(self, host: Roster) -> None:
        if host in self.names:
            host.describe_self(self.names[host], "", (), self.now, is_ephemeral=True)
        host.set_time(self.now + self.rng.randint(-900, 900))

    def scale_up(self) -> None:
        inviter = self.rng.choice(self.running)
        host = Roster(HostKey(self.rng.randbytes(32)), self.rng.randbytes, inviter.secret)
        inviter.admit(host.key.public, "", self.now)
        host.merge(inviter.texts())
        self.names[host] = PeerName(len(self.names) + 1)
        self.run(host)
        tell(host, inviter)
        self.running.append(host)

    def restart(self, old: Roster) -> None:
        """Storing and loading the records changes nothing."""
        new = Roster(old.key, self.rng.randbytes, old.secret)
        new.merge(old.texts())
        assert (new.members, new.digest()) == (old.members, old.digest())
        self.run(old)
        self.running.append(old)

    def revoke(self, host: Roster) -> None:
        converge(self.running, self.rng)
        self.running.remove(host)
        present = {self.names[other] for other in self.running if other in self.names}
        self.rng.choice(self.running).revoke([host.key.public], [], present)
        self.revoked += (host, *self.destroyed)
        self.destroyed.clear()
        converge(self.running, self.rng)

    def step(self) -> None:
        rng, step = self.rng, self.rng.random()
        ephemeral = [host for host in self.running if host in self.names]
        if step < 0.3:
            self.now += rng.randrange(4 * _DAY_S)
            for host in self.running:
                self.run(host)
            converge(self.running, rng)
        elif step < 0.55 and len(ephemeral) < 4:
            self.scale_up()
        elif step < 0.75 and ephemeral:
            converge(self.running, rng)
            self.running.remove(host := rng.choice(ephemeral))
            self.destroyed.append(host)
        elif step < 0.8 and self.destroyed:
            self.restart(self.destroyed.pop(rng.randrange(len(self.destroyed))))
        elif step < 0.84 and ephemeral:
            self.revoke(rng.choice(ephemeral))
        elif step < 0.92:
            if (host := rng.choice(self.permanent[1:])) in self.running:
                converge(self.running, rng)
                self.running.remove(host)
            else:
                self.restart(host)
        elif self.revoked:
            self.run(host := rng.choice(self.revoked))
            converge(self.running, rng)
            tell(host, member := rng.choice(self.running))
            assert not member.accepts(host.key.public)


@pytest.mark.parametrize(
    "seed", [*range(4), *(pytest.param(n, marks=pytest.mark.night) for n in range(4, 40))]
)
def test_an_autoscaling_mesh_keeps_only_the_records_that_it_needs(seed: int) -> None:
    fleet = Fleet(random.Random(seed))
    for _ in range(150):
        fleet.step()
    fleet.scale_up()
    for _ in range(2):
        fleet.now += RETENTION_S
        for host in fleet.running:
            fleet.run(host)
        converge(fleet.running, fleet.rng)
    for host in fleet.permanent:
        if host not in fleet.running:
            fleet.restart(host)
    fleet.now += _DAY_S // 48 - fleet.now % (_DAY_S // 24)  # so that all clocks show the same hour
    for host in fleet.running:
        fleet.run(host)
    converge(fleet.running, fleet.rng)

    one, running = fleet.running[0], {host.key.public for host in fleet.running}
    assert len({(host.digest(), host.secret) for host in fleet.running}) == 1
    assert one.list_active({fleet.names[host] for host in fleet.running if host in fleet.names}) == running
    assert not any(one.accepts(host.key.public) for host in fleet.revoked)
    needed = running | {admission.signer for records in one.admissions.values() for admission in records}
    needed |= {one.generation.signer} if one.generation else set()
    if one.revocations:
        needed |= one.members.intersection(*(revocation.known for revocation in one.revocations))
    newest = max(admission.time for records in one.admissions.values() for admission in records)
    assert all(key in needed or records[0].time == newest for key, records in one.admissions.items())
    assert len(one.profiles) < len(fleet.names)


def test_hosts_that_revoke_each_other_are_both_out() -> None:
    rng = random.Random(1)
    one, two, *others = hosts = [make_host(rng) for _ in range(4)]
    converge(hosts, rng)
    one.revoke([two.key.public], [])
    two.revoke([one.key.public], [])
    tell(one, others[0])
    tell(two, others[1])
    converge(others, rng)
    assert others[0].members == {host.key.public for host in others}
    assert others[0].secret == others[1].secret not in (one.secret, two.secret)
