"""The limits of numeric options appear in errors, and not in the help."""

from __future__ import annotations

import re

import pytest

from weave_cli.cli.registry import COMMANDS
from weave_cli.cli.root import run


def test_help_shows_no_ranges(capsys: pytest.CaptureFixture[str]) -> None:
    for name in COMMANDS:
        assert run(["help", name]) == 0
        assert not re.search("x[<>]=", capsys.readouterr().out), name


@pytest.mark.parametrize(
    ("value", "message"),
    [("0", "at least 1, not 0"), ("10001", "at most 10000, not 10001"), ("many", "not a valid integer")],
)
def test_error_names_the_limit(value: str, message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["invite", "--uses", value]) == 1
    assert message in capsys.readouterr().err
