"""Random commands and faults give no address twice, leak none, and leave stopped containers their own."""

import logging
import random

import pytest

from tests.sim.addresses.host import Host
from tests.sim.seeds import with_seeds

#: Each subnet keeps the addresses of two stopped containers. The last one is full with two running ones.
_CONTAINERS = {
    "a": "10.0.0.0/27",
    "b": "10.0.0.0/27",
    "c": "10.0.1.0/27",
    "d": "10.0.1.0/27",
    "attached": "10.0.1.0/27 attached",
    "proxied": "10.0.1.0/27 proxied",
    "fixed3": "10.0.0.1/27 proxied",
    "fixed1": "10.0.0.1/27",
    "fixed2": "10.0.0.1/27",
    **dict.fromkeys(("x", "y", "z"), "10.0.2.0/30"),
}
_GROUPS = (
    "a b c d",
    "a b fixed1 fixed2",
    "fixed1 fixed2",
    "c attached",
    "attached",
    "c attached proxied",
    "a fixed1 fixed3",
    "x y z",
    " ".join(_CONTAINERS),
)
_ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.1.1", "10.0.2.1")
_CALLS = (
    "Probe",
    "Allocate",
    "Claim",
    "Release",
    "ReadContainers",
    "ReadUsage",
    "ListOwned",
    "Obtain",
    "Free",
)
_LOSABLE = (
    *(f"{call}-response" for call in _CALLS),
    "Join",
    "Configure",
    "DeleteEndpoint",
    "ReleaseAddress",
    "event",
)
#: The shortest ones end between two messages of one operation.
_WAITS_S = (0.001, 0.002, 0.003, 0.005, 0.1, 0.1, 1, 1, 4, 12, 25, 70)
#: The last four keep both containers.
_ENDS_OF_EDIT = (
    "remove {0}-old",
    "roll-back {0}",
    "swap-back {0}",
    "stop {0}; wait 0.1; start {0}-old",
    "start {0}-old",
    "stop {0}-old",
)
_SCENARIOS_PER_SEED = 25


@pytest.fixture(autouse=True)
def quiet(caplog):
    caplog.set_level(logging.ERROR, "weave_cli")


def choose_fault(rng, names):
    part = rng.choice(("plugin", "plugin", "proxy", "router", "docker"))
    slow = rng.choice((*_CALLS, *_LOSABLE, "CreateEndpoint", "CreateEndpoint", "ReadUsage-docker"))
    weights = {
        f"slow {slow} {rng.choice((0.5, 2, 5, 12, 100))}": 14,
        f"lose {rng.choice((*_LOSABLE, 'RequestAddress-response'))}": 5,
        f"restart {part}": 4,
        f"kill {part}": 1,
        "resume; revive plugin; revive router; revive docker": 6,
        f"start {rng.choice(names)} {rng.choice(names)}": 2,
        f"{rng.choice(('use-elsewhere', 'free-elsewhere', 'expire'))} {rng.choice(_ADDRESSES)}": 2,
        rng.choice(("back-up-journal", "restore-journal", "lose-journal", "lose-router-data")): 3,
        rng.choice(("pause", "lapse")): 1,
    }
    return rng.choices(list(weights), list(weights.values()))[0]


def make_steps(rng):
    names, fault_rate = rng.choice(_GROUPS).split(), rng.choice((0, 0.2, 0.5, 0.9))
    steps = [f"run {name} {_CONTAINERS[name]}" for name in names]
    for _ in range(40):
        name = rng.choice(names)
        if rng.random() < fault_rate:
            steps += choose_fault(rng, names).split("; ")
        commands = (
            f"create {name} {_CONTAINERS[name]}; start {name}",
            f"stop {name}",
            f"remove {name}",
            f"recreate {name}",
            f"edit {name}; wait {rng.choice(_WAITS_S)}; {rng.choice(_ENDS_OF_EDIT).format(name)}",
        )
        steps += rng.choices(commands, (5, 5, 1, 1, 1))[0].split("; ")
        steps.append(f"wait {rng.choice(_WAITS_S)}")
    return steps


def find_violation(steps):
    try:
        Host().do("\n".join(steps)).finish()
    except AssertionError as error:
        return str(error)
    return None


def shrink(steps, fails):
    """Return a part of the steps that still fails, and from which no single step can be removed."""
    while True:
        before = len(steps)
        for size in (16, 4, 1):
            for start in reversed(range(0, len(steps), size)):
                if fails(shorter := steps[:start] + steps[start + size :]):
                    steps = shorter
        if len(steps) == before:
            return steps


@with_seeds(range(400), usual=12)
def test_random_steps_keep_the_rules(seed):
    rng = random.Random(seed)
    for _ in range(_SCENARIOS_PER_SEED):
        if find_violation(steps := make_steps(rng)):
            steps = shrink(steps, find_violation)
            pytest.fail(f"{find_violation(steps)} after: {'; '.join(steps)}", pytrace=False)


def test_a_failure_is_reduced_to_the_steps_that_cause_it():
    assert shrink(list(range(100)), lambda steps: {7, 60} <= set(steps)) == [7, 60]
