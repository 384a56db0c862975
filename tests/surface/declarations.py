"""Reads the marks by which tests declare what they cover, without importing those tests."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

_TESTS = Path(__file__).parents[1]
_TIERS_OF_CI = ("unit", "surface", "sim", "kernel", "lab")


@cache
def list_declared(mark: str) -> set[str]:
    """Return the arguments of `@pytest.mark.MARK(...)` on the tests that CI runs."""
    files = [path for tier in _TIERS_OF_CI for path in (_TESTS / tier).rglob("test_*.py")]
    files.append(_TESTS / "machines/test_typical_hosts.py")
    return {
        ast.literal_eval(argument)
        for path in files
        if f"mark.{mark}(" in (source := path.read_text())
        for decorator in _list_decorators_in_ci(ast.parse(source))
        if isinstance(decorator, ast.Call) and ast.unparse(decorator.func) == f"pytest.mark.{mark}"
        for argument in decorator.args
    }


def _list_decorators_in_ci(module: ast.Module) -> Iterator[ast.expr]:
    statements = (ast.unparse(node) for node in module.body if isinstance(node, ast.Assign))
    if any(text.startswith("pytestmark") and "mark.night" in text for text in statements):
        return
    for node in ast.walk(module):
        decorators = getattr(node, "decorator_list", [])
        if "pytest.mark.night" not in map(ast.unparse, decorators):
            yield from decorators
