"""The JSON output contract: every kind has a documented schema, and nothing promised is removed."""

from __future__ import annotations

import ast
import json
import re
from functools import cache
from pathlib import Path
from typing import Any

import click
import pytest

import weave_cli
from tests.documents import SCHEMAS, list_kinds
from tests.surface.reference import list_promises, render_output
from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.cli.registry import COMMANDS, HIDDEN
from weave_cli.cli.root import weave

_ROOT = Path(__file__).parents[2]
_PACKAGE = Path(weave_cli.__file__).parent
_PROMISED = Path(__file__).with_name("promised-v1.txt")

#: Kinds that come from a table instead of a literal in an `emit` call.
_TABLE_KINDS = {
    "Targets",
    "Connections",
    "Peers",
    "Members",
    "Services",
    "Names",
    "AddressShares",
    "Topology",
}


def test_every_kind_has_a_schema_and_every_schema_a_kind() -> None:
    assert _kinds_in_code() | _TABLE_KINDS == list_kinds()


@pytest.mark.parametrize("path", sorted(SCHEMAS.glob("*.json")), ids=lambda path: path.stem)
def test_schema_promises_every_key_that_it_names(path: Path) -> None:
    schema = json.loads(path.read_text())
    assert schema["title"] == path.stem
    assert schema["description"] and (path.stem == "envelope" or schema["$comment"])
    for part in _objects(schema):
        assert part["required"] == list(part["properties"])


def test_page_is_current() -> None:
    assert (_ROOT / "docs" / "reference/output.md").read_text() == render_output(), "run: make reference"


def test_promises_are_kept() -> None:
    """Lines may be added to promised-v1.txt, but never removed while the output is weave/v1."""
    promised = _PROMISED.read_text().splitlines()
    kept = list(list_promises())
    assert [line for line in promised if line not in kept] == [], "programs rely on it"
    assert [line for line in kept if line not in promised] == [], f"add these to {_PROMISED.name}"


@pytest.mark.parametrize("name", [*COMMANDS, *HIDDEN])
def test_every_command_supports_json(name: str) -> None:
    command = weave.get_command(click.Context(weave), name)
    assert command is not None
    is_ours = not command.context_settings.get("ignore_unknown_options")
    spellings = [set(parameter.opts) for parameter in command.params]
    assert ({"-o", "--output"} in spellings) == is_ours, "arguments for docker must not be parsed as ours"
    assert {"-o", "--output"} in [set(parameter.opts) for parameter in weave.params]


def test_every_code_is_used() -> None:
    users = "\n".join(text for module, text in _read_sources().items() if module != "base/error_codes.py")
    used = set(re.findall(r"\b(?:Notice)?Code\.\w+", users))
    assert {f"{type(code).__name__}.{code.name}" for code in (*Code, *NoticeCode)} - used == set()


def test_codes_and_statuses_have_distinct_meanings() -> None:
    for codes in (Code, NoticeCode):
        assert len({code.meaning for code in codes}) == len(codes)
    assert len({status.meaning for status in ExitStatus}) == len(ExitStatus)


def test_exit_statuses_have_names() -> None:
    """No command exits with a bare number."""
    wrong = []
    for module, node in _nodes("exit"):
        match node:
            case ast.Call(func=ast.Attribute(attr="exit"), args=[ast.Constant(value=int(number))]) if number:
                wrong.append(f"{module}: exit({number})")
            case ast.Assign(
                targets=[ast.Name(id="exit_status") | ast.Attribute(attr="exit_status")],
                value=ast.Constant(value=number),
            ):
                wrong.append(f"{module}: exit_status = {number!r}")
    assert wrong == []


def _kinds_in_code() -> set[str]:
    kinds = {"Done", "Error"}
    for _, node in _nodes(".emit("):
        match node:
            case ast.Call(func=ast.Attribute(attr="emit"), args=[ast.Constant(value=str(kind)), *_]):
                kinds.add(kind)
    return kinds


@cache
def _read_sources() -> dict[str, str]:
    return {str(path.relative_to(_PACKAGE)): path.read_text() for path in sorted(_PACKAGE.rglob("*.py"))}


def _nodes(containing: str) -> list[tuple[str, ast.AST]]:
    """Return the syntax nodes of all modules that contain a text; parsing every module takes seconds."""
    nodes = [
        (module, node)
        for module, source in _read_sources().items()
        if containing in source
        for node in ast.walk(ast.parse(source))
    ]
    assert nodes
    return nodes


def _objects(schema: Any) -> list[dict[str, Any]]:
    """Return the parts of a schema that are objects with properties."""
    if isinstance(schema, list):
        return [part for child in schema for part in _objects(child)]
    if not isinstance(schema, dict):
        return []
    inner = [part for child in schema.values() for part in _objects(child)]
    return [schema, *inner] if "properties" in schema and "type" in schema else inner
