"""The combination matrix covers what it claims to."""

from __future__ import annotations

from itertools import combinations, product
from typing import get_args, get_type_hints

from tests.lab.combinations.rows import ALL, Configuration
from tests.releases import RELEASES


def test_every_pair_of_settings_occurs() -> None:
    values = {name: get_args(hint) or (False, True) for name, hint in get_type_hints(Configuration).items()}
    assert all(value in values[name] for row in ALL for name, value in row._asdict().items())
    missing = [
        {first: left, second: right}
        for first, second in combinations(values, 2)
        for left, right in product(values[first], values[second])
        if not any((getattr(row, first), getattr(row, second)) == (left, right) for row in ALL)
    ]
    assert missing == []


def test_upgrades_start_from_the_last_two_releases() -> None:
    assert {row.release for row in ALL} == {"current", *RELEASES[-2:]}
