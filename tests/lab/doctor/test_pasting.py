"""Fixes are safe in an interactive zsh, which by default has no comments, and in fish."""

from __future__ import annotations

import pytest

from tests.advice import decided
from tests.lab.harness.hosts import LabHost
from tests.unit.base.test_fixes import NAMES, make_fix
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import advise
from weave_cli.cli.output.wrapping import wrap_fix

_PASTE = 'cd "$(mktemp -d)" && setsid -w zsh -f -i >/dev/null 2>&1; ls; rm -r "$PWD"'


@pytest.mark.parametrize("is_terminal", [True, False])
def test_zsh_runs_no_part_of_a_decision(
    host: LabHost, monkeypatch: pytest.MonkeyPatch, is_terminal: bool
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    monkeypatch.setenv("COLUMNS", "60")
    for name in NAMES:
        assert host.run(_PASTE, stdin=wrap_fix("   ", make_fix(name)) + "\n") == "", name
    assert host.run(_PASTE, stdin=decided(make_fix("web")) + "\n").split() == ["first", "fourth", "second"]
    for name in (*NAMES, "a () touch x"):  # without a command that has operators
        assert host.run(_PASTE, stdin=wrap_fix("   ", advise(f"Start {name}")) + "\n# next\n") == "", name

    fish = _PASTE.replace("zsh -f -i", "fish --no-config")
    assert host.run(fish, stdin="".join(wrap_fix("   ", make_fix(name)) + "\n" for name in NAMES)) == ""
    for shell in (_PASTE, fish):
        for name in ("a\\", "a\\\\b", "\\'\\'; touch x #"):
            assert host.run(shell, stdin=f"touch {quote_argument(name)}\n") == name
