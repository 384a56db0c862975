"""Each automatic action in the reference logs a line, and CI tests when it happens and when it must not."""

import re
from pathlib import Path

import pytest

from tests.surface.declarations import list_declared

_ROOT = Path(__file__).parents[2]
_LINES = (_ROOT / "docs/reference/automatic-actions.md").read_text().splitlines()
_CELLS = [line.strip("| ").split(" | ") for line in _LINES if line.startswith("|")][2:]
_LOGS = {re.sub(r"\[(.*?)\]\(.*?\)", r"\1", cells[0]): cells[-1] for cells in _CELLS}


@pytest.mark.parametrize("mark", ["acts", "refrains"])
def test_each_action_has_tests_in_ci(mark):
    declared = list_declared(mark)
    assert not "\n".join(sorted(_LOGS.keys() - declared)), f"no test in CI has the mark `{mark}` for these"
    assert not declared - _LOGS.keys(), "the reference does not list these"


def test_the_source_has_the_log_lines():
    source = "".join(path.read_text() for path in (_ROOT / "weave_cli").rglob("*.py"))
    for action, cell in _LOGS.items():
        texts = re.findall("`(.+?)`", cell)
        assert texts and all(text in source for text in texts), action
