"""Seeds for simulations that take a second or so each."""

from __future__ import annotations

import pytest


def with_seeds(seeds: range, *, usual: int) -> pytest.MarkDecorator:
    """Run the test with the first `usual` seeds in `make test`, and with the others in `make night`."""
    extra = [pytest.param(seed, marks=pytest.mark.night) for seed in seeds[usual:]]
    return pytest.mark.parametrize("seed", [*seeds[:usual], *extra])
