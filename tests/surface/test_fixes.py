"""Every fix in doctor's source is a shell command, and a lab test runs those that are weave commands."""

from __future__ import annotations

import ast
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from itertools import product
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).parents[2]
SOURCES = sorted(
    path
    for folder in ("cli/doctor", "router_api/report")
    for path in (ROOT / "weave_cli" / folder).rglob("*.py")
)
#: Stands for a value that is known only at run time.
VALUE = "X"
PROGRAMS = (
    r"weave|docker|systemctl|journalctl|ip|iptables\S*|ebtables|nft|firewall-cmd|ufw|update-alternatives"
    r"|modprobe|resolvectl|sysctl|timedatectl|chronyc|nsenter|kill|ping|getent|df|sed|echo|printf"
    r"|\$\{EDITOR:-vi\}"
)
#: Lab hosts share the machine's kernel, so no case can load a module.
CHANGES_HOST = re.compile(r"^(?!modprobe)(.*; |.*&& )?(\w+=\S+ )?weave (?!doctor|status)")


class Site(NamedTuple):
    """A call that creates a finding or advice."""

    where: str
    source: str
    codes: set[str]
    commands: set[str]
    """The texts that its fix can have, without comments."""


@cache
def parse(path: Path) -> ast.Module:
    return ast.parse(path.read_text())


def find_values(
    name: str, scope: ast.AST, module: ast.Module
) -> Iterator[tuple[ast.expr, ast.AST, ast.Module]]:
    """Yield what a variable is set to or a function returns, each with its scope and module."""
    for node in (*ast.walk(scope), *module.body):
        match node:
            case ast.Assign([ast.Name(target)], value) | ast.AnnAssign(ast.Name(target), _, value):
                if target == name and value:
                    yield value, scope, module
            case ast.FunctionDef() if node.name == name:
                returns = (child.value for child in ast.walk(node) if isinstance(child, ast.Return))
                yield from ((value, node, module) for value in returns if value)
            case ast.ImportFrom(str(origin), names) if any(alias.name == name for alias in names):
                if (path := ROOT / f"{origin.replace('.', '/')}.py").exists():
                    yield from find_values(name, ast.Pass(), parse(path))


def expand(
    node: ast.expr, scope: ast.AST, module: ast.Module, parents: tuple[ast.expr, ...] = ()
) -> set[str]:
    """Return the texts that an expression can have."""
    if node in parents:
        return {VALUE}
    parents += (node,)

    def join(separator: str, parts: list[ast.expr]) -> set[str]:
        return set(map(separator.join, product(*(expand(part, scope, module, parents) for part in parts))))

    match node:
        case ast.Constant(str(text)):
            return {text}
        case ast.JoinedStr(parts):
            return join("", parts)
        case ast.BinOp(left, ast.Add(), right):
            return join("", [left, right])
        case ast.Call(ast.Attribute(ast.Constant(str(separator)), "join"), [ast.List(parts)]):
            return join(separator, parts)
        case ast.FormattedValue(value):
            choices = [(value, scope, module)]
        case ast.IfExp(_, first, second) | ast.BoolOp(_, [first, second]):
            choices = [(first, scope, module), (second, scope, module)]
        case ast.Name(name) | ast.Call(ast.Name(name)):
            choices = list(find_values(name, scope, module))
        case _:
            choices = []
    return {text for choice in choices for text in expand(*choice, parents)} or {VALUE}


def list_sites() -> Iterator[Site]:
    for path in SOURCES:
        for scope in parse(path).body:
            for call in (node for node in ast.walk(scope) if isinstance(node, ast.Call)):
                fixes = [keyword.value for keyword in call.keywords if keyword.arg == "fix"]
                for fix in fixes or (call.args[1:] if ast.unparse(call.func) == "Advice" else ()):
                    commands = {text.partition("# ")[0].strip() for text in expand(fix, scope, parse(path))}
                    where = f"{path.relative_to(ROOT)}:{call.lineno}"
                    has_code = call.args and ast.unparse(call.func) != "Advice"
                    codes = expand(call.args[0], scope, parse(path)) if has_code else {"connections.state"}
                    yield Site(where, ast.unparse(call), codes, commands - {""})


def list_declarations() -> Iterator[str]:
    """Yield the arguments of `covers` in all tests."""
    for path in (ROOT / "tests").rglob("test_*.py"):
        if "@covers(" in path.read_text():
            for call in ast.walk(parse(path)):
                if isinstance(call, ast.Call) and ast.unparse(call.func) == "covers":
                    yield from map(ast.literal_eval, call.args)


def is_meant(site: Site, declaration: str) -> bool:
    code, _, phrase = declaration.partition(": ")
    patterns = (re.escape(pattern).replace(VALUE, r"[\w-]+") for pattern in site.codes)
    return phrase in site.source and any(re.fullmatch(pattern, code) for pattern in patterns)


def is_command(text: str) -> bool:
    steps = re.split(r"; | && | \|\| ", text)
    return (
        all(re.match(rf"(\w+=\S+ )?({PROGRAMS}|{VALUE})( |$)", step) for step in steps)
        and not re.search(r"\.\.\.|<\w| (or|then|on) ", text)
        and subprocess.run(["sh", "-nc", text], check=False).returncode == 0
    )


def test_fixes_are_shell_commands() -> None:
    assert not [(site.where, text) for site in list_sites() for text in site.commands if not is_command(text)]


def test_each_finding_whose_fix_is_a_weave_command_has_a_lab_case() -> None:
    """To add a case, decorate a test with `covers` from tests/advice.py."""
    phrases = {
        argument.value
        for name in (
            "doctor/test_fixes.py",
            "discovery/test_discovery.py",
            "networks/test_recreated_networks.py",
        )
        for call in ast.walk(parse(ROOT / "tests/lab" / name))
        if isinstance(call, ast.Call) and ast.unparse(call.func) in ("follow", "find_fix")
        for argument in call.args
        if isinstance(argument, ast.Constant)
    }
    sites = [
        site
        for site in list_sites()
        if ("/checks/" in site.where or site.source.startswith("Advice"))
        and any(map(CHANGES_HOST.search, site.commands))
    ]
    matches = [[site.where for site in sites if phrase in site.source] for phrase in phrases]
    matches += [[site.where] for text in list_declarations() for site in sites if is_meant(site, text)]
    assert sites
    assert not "\n".join(f"{site.where}: {site.source}" for site in sites if [site.where] not in matches)
