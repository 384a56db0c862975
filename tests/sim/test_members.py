"""Rosters that exchange records in random orders, with concurrent revocations and defiant hosts."""

from __future__ import annotations

import itertools
import random

import pytest

from weave_cli.base.names import PeerName
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.roster import Roster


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
