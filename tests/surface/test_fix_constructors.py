"""Only base/fixes.py decides which commands run when a fix is pasted."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest

SOURCE = Path(__file__).parents[2] / "weave_cli"


def list_callers(function: str) -> set[str]:
    return {
        str(path.relative_to(SOURCE))
        for path in SOURCE.rglob("*.py")
        if f"{function}(" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and ast.unparse(node.func).rpartition(".")[2] == function
    }


@pytest.mark.parametrize(
    ("constructor", "caller"),
    [
        ("Fix", "base/fixes.py"),
        ("allow_traffic", "cli/doctor/firewall_fixes.py"),
        ("restart_containers", "engine/restarts/restart_advice.py"),
    ],
)
def test_a_constructor_that_takes_any_command_has_one_caller(constructor: str, caller: str) -> None:
    assert list_callers(constructor) == {caller}


def test_suggested_commands_are_not_quoted_with_shlex() -> None:
    """fish reads its backslashes differently. The other two modules write for shlex itself and for sh."""
    texts = {str(path.relative_to(SOURCE)): path.read_text() for path in SOURCE.rglob("*.py")}
    assert {name for name, text in texts.items() if "shlex.quote" in text or "shlex.join" in text} == {
        "base/escaping.py",
        "deploy/config/extra_options.py",
        "engine/connection/ssh_transport.py",
    }
