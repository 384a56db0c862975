"""Lists the mutants of a module, and puts one in place of the loaded module.

A mutant lacks one statement, simple or compound, or one argument of a call. The entries of a dict display
count as arguments, because the wiring passes tasks and handlers that way.

Left out are docstrings, imports, annotations, definitions as a whole, logging calls, and blocks that contain
nothing else. No other mutant is excused, not even one that cannot change the behavior.
"""

from __future__ import annotations

import ast
import importlib
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
STATEMENT = "statement"
ARGUMENT = "argument"

_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)


@dataclass(frozen=True)
class Mutant:
    path: str
    #: The position among the module's removals.
    index: int
    kind: str
    line: int
    function: str
    text: str
    #: A test can notice the mutant only if it executes one of these lines. Empty if they run on import.
    lines: range

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.kind} {self.text}"


@dataclass(frozen=True)
class _Removal:
    node: ast.AST
    parent: ast.AST
    statement: ast.stmt
    #: The name of the enclosing function, if any.
    function: str

    def describe(self) -> str:
        if self.node is self.statement:
            return f"`{_shorten(self.node)}`"
        owner = _shorten(self.parent.func) if isinstance(self.parent, ast.Call) else "a dict"
        return f"`{_shorten(self.node)}` of {owner}"

    def apply(self) -> None:
        if isinstance(self.parent, ast.Dict):
            del self.parent.keys[self.parent.values.index(self.node)]
        for _, children in ast.iter_fields(self.parent):
            if isinstance(children, list) and self.node in children:
                position = children.index(self.node)
                filler = [ast.copy_location(ast.Pass(), self.node)] if self.node is self.statement else []
                children[position : position + 1] = filler


def list_mutants(path: str) -> list[Mutant]:
    """path: relative to the repository."""
    mutants = []
    for index, removal in enumerate(_find_removals(ast.parse((ROOT / path).read_text()))):
        statement = removal.statement
        kind = STATEMENT if removal.node is statement else ARGUMENT
        lines = range(statement.lineno, statement.end_lineno + 1) if removal.function else range(0)
        mutants.append(
            Mutant(path, index, kind, removal.node.lineno, removal.function, removal.describe(), lines)
        )
    return mutants


def import_module(path: str):
    return importlib.import_module(path.removesuffix(".py").replace("/", "."))


def install(mutant: Mutant) -> None:
    """Execute the mutant in the namespace of the loaded module, and update the names that others imported."""
    tree = ast.parse((ROOT / mutant.path).read_text())
    list(_find_removals(tree))[mutant.index].apply()
    module = import_module(mutant.path)
    namespace = vars(module)
    old = {name: namespace.pop(name) for name in list(namespace) if not name.startswith("__")}
    exec(compile(tree, module.__file__, "exec", dont_inherit=True), namespace)
    replacements = {
        id(old[node.name]): namespace[node.name] for node in tree.body if isinstance(node, _DEFINITIONS)
    }
    for name, importer in list(sys.modules.items()):
        if name.startswith(("weave_cli.", "tests.")):
            imported = vars(importer)
            imported |= {
                key: replacements[id(value)] for key, value in imported.items() if id(value) in replacements
            }


def _find_removals(parent: ast.AST, statement=None, function="") -> Iterator[_Removal]:
    if isinstance(parent, (ast.FunctionDef, ast.AsyncFunctionDef)):
        function = parent.name
    for node in ast.iter_child_nodes(parent):
        if _is_left_out(node):
            continue
        is_statement = isinstance(node, ast.stmt)
        enclosing = node if is_statement else statement
        if (is_statement and not isinstance(node, _DEFINITIONS)) or node in _list_arguments(parent):
            yield _Removal(node, parent, enclosing, function)
        yield from _find_removals(node, enclosing, function)


def _list_arguments(node: ast.AST) -> list[ast.AST]:
    if isinstance(node, ast.Call):
        return [*node.args, *node.keywords]
    return node.values if isinstance(node, ast.Dict) else []


def _is_left_out(node: ast.AST) -> bool:
    match node:
        case (
            ast.Import()
            | ast.ImportFrom()
            | ast.Pass()
            | ast.Expr(ast.Constant())
            | ast.AnnAssign(value=None)
        ):
            return True
        case ast.Expr(ast.Call(function)) | ast.Assign(value=ast.Call(function)):
            return ast.unparse(function).startswith(("log.", "logging."))
        case ast.If() | ast.For():
            return all(map(_is_left_out, (*node.body, *node.orelse)))
    return False


def _shorten(node: ast.AST) -> str:
    text = ast.unparse(node).partition("\n")[0]
    return text if len(text) <= 90 else f"{text[:87]}..."
