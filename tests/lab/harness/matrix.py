"""Runs a lab test on other engines than the typical one."""

from __future__ import annotations

import pytest


def on_engines(*versions: str, night: tuple[str, ...] = ()) -> pytest.MarkDecorator:
    """Run the test on `versions` in CI, and on those in `night` in `make night`.

    This is for behavior that depends on the version. Other tests run on the engine of `--engine`.
    """
    extra = [pytest.param(version, marks=pytest.mark.night) for version in night]
    return pytest.mark.parametrize("engine", [*versions, *extra], indirect=True)
