"""The comparison with the last release plays the same steps twice, and notices a worse diagnosis."""

from __future__ import annotations

from tests.lab.upgrades.comparison import Diagnosis
from tests.lab.upgrades.operator_steps import Operator


def test_a_seed_always_gives_the_same_steps() -> None:
    assert list(Operator(1).plan(5)) == list(Operator(1).plan(5)) != list(Operator(2).plan(5))


def test_a_worse_diagnosis_is_accepted_only_for_listed_findings() -> None:
    healthy = Diagnosis(0, {})
    warned = Diagnosis(10, {"daemons.unreachable-owner": ""})
    assert warned.is_worse_than(healthy)
    assert Diagnosis(11, warned.problems).is_worse_than(warned)
    assert not healthy.is_worse_than(warned) and not warned.is_worse_than(warned)
    assert not Diagnosis(10, {"networks.overlap": ""}).is_worse_than(healthy)
    assert Diagnosis(10, {"networks.overlap": "", **warned.problems}).is_worse_than(healthy)
