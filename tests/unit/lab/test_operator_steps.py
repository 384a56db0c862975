"""A seed reproduces the steps of the comparison with the last release."""

from tests.lab.upgrades.operator_steps import Operator


def test_a_seed_always_gives_the_same_steps():
    assert list(Operator(1).plan()) == list(Operator(1).plan()) != list(Operator(2).plan())
