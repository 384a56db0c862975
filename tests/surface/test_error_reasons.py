"""`error or "fallback"` is always the error, even one without text: `describe_error` is for that."""

from __future__ import annotations

import ast
from pathlib import Path

import weave_cli


def test_no_caught_exception_is_tested_for_truth() -> None:
    mistakes = [
        f"{path}:{node.lineno}"
        for path in Path(weave_cli.__file__).parent.rglob("*.py")
        for handler in ast.walk(ast.parse(path.read_bytes()))
        if isinstance(handler, ast.ExceptHandler) and handler.name
        for node in ast.walk(handler)
        if isinstance(node, ast.BoolOp) and isinstance(node.op, ast.Or)
        if any(isinstance(value, ast.Name) and value.id == handler.name for value in node.values[:-1])
    ]
    assert mistakes == []
