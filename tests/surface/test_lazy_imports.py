"""Imports inside functions work with the installed dependencies, which `make pythons` varies."""

from __future__ import annotations

import re
from pathlib import Path

import weave_cli


def test_names_imported_from_libraries_exist() -> None:
    pattern = re.compile(r"^ +(from (?!weave_cli|_typeshed)[\w.]+ import (?:\([^)]*\)|.+))", re.MULTILINE)
    files = Path(weave_cli.__file__).parent.rglob("*.py")
    statements = {statement for file in files for statement in pattern.findall(file.read_text())}
    assert statements
    for statement in sorted(statements):
        exec(compile(statement, statement, "exec"), {})
