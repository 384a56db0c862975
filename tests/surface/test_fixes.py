"""Every fix in doctor's source is a shell command, and a test runs those that change something."""

from __future__ import annotations

import ast
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from itertools import product
from pathlib import Path
from typing import NamedTuple

from tests.surface.untested_fixes import UNTESTED

ROOT = Path(__file__).parents[2]
SOURCES = sorted(
    path
    for folder in ("cli/doctor", "router_api/report")
    for path in (ROOT / "weave_cli" / folder).rglob("*.py")
    if path.name != "findings.py"
)
#: Stands for a value that is known only at run time.
VALUE = "X"
PROGRAMS = (
    r"weave|docker|systemctl|journalctl|ip|iptables\S*|ebtables|nft|firewall-cmd|ufw|update-alternatives"
    r"|apt-get|dnf|modprobe|resolvectl|sysctl|timedatectl|chronyc|nsenter|kill|ping|getent|df|sed|echo|printf"
    r"|\$\{EDITOR:-vi\}"
)
STEP_END = re.compile(r"; | && | \|\| ")
ONLY_READS = re.compile(
    r"(WEAVE_DEBUG=1 )?weave (doctor|status)|docker (logs|version|system df)|journalctl|df|ping|getent"
    r"|iptables\S* -S|ebtables -L|nft list"
)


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


def find_codes(call: ast.Call, scope: ast.AST, path: Path) -> set[str]:
    """Fixes that are not part of a finding are named after the command that prints them."""
    if ast.unparse(call.func) == "Advice":
        return {"connections.state"}
    if path.parent.name in ("connectivity", "report"):
        return {"connectivity" if path.parent.name == "connectivity" else "status"}
    return expand(call.args[0], scope, parse(path))


def list_sites() -> Iterator[Site]:
    for path in SOURCES:
        for scope in parse(path).body:
            for call in (node for node in ast.walk(scope) if isinstance(node, ast.Call)):
                fixes = [keyword.value for keyword in call.keywords if keyword.arg == "fix"]
                for fix in fixes or (call.args[1:] if ast.unparse(call.func) == "Advice" else ()):
                    commands = {text.partition("# ")[0].strip() for text in expand(fix, scope, parse(path))}
                    where = f"{path.relative_to(ROOT)}:{call.lineno}"
                    codes = find_codes(call, scope, path)
                    yield Site(where, ast.unparse(call), codes, commands - {""})


def list_calls(path: Path, *functions: str) -> Iterator[ast.Call]:
    calls = (node for node in ast.walk(parse(path)) if isinstance(node, ast.Call))
    return (call for call in calls if ast.unparse(call.func) in functions)


def list_declarations() -> Iterator[str]:
    """Yield the arguments of `covers` in all tests, and the findings that test_host_fixes.py fixes."""
    for call in list_calls(ROOT / "tests/lab/doctor/test_host_fixes.py", "follow"):
        yield ast.literal_eval(call.args[1])
    for path in (ROOT / "tests").rglob("test_*.py"):
        if "@covers(" in path.read_text():
            for call in list_calls(path, "covers"):
                yield from map(ast.literal_eval, call.args)


def list_phrases() -> Iterator[str]:
    """Yield the phrases by which two lab tests select the findings whose fixes they run."""
    for name in ("doctor/test_fixes.py", "discovery/test_discovery.py"):
        for call in list_calls(ROOT / "tests/lab" / name, "follow", "find_fix"):
            yield from (argument.value for argument in call.args if isinstance(argument, ast.Constant))


def is_meant(site: Site, declaration: str) -> bool:
    code, _, phrase = declaration.partition(": ")
    patterns = (re.escape(pattern).replace(VALUE, r"[\w-]+") for pattern in site.codes)
    return phrase in site.source and any(re.fullmatch(pattern, code) for pattern in patterns)


def is_command(text: str) -> bool:
    return (
        all(re.match(rf"(\w+=\S+ )?({PROGRAMS}|{VALUE})( |$)", step) for step in STEP_END.split(text))
        and not re.search(r"\.\.\.|<\w| (or|then|on) ", text)
        and subprocess.run(["sh", "-nc", text], check=False).returncode == 0
    )


def test_fixes_are_shell_commands() -> None:
    assert not [(site.where, text) for site in list_sites() for text in site.commands if not is_command(text)]


def changes_something(site: Site) -> bool:
    return not all(ONLY_READS.match(step) for text in site.commands for step in STEP_END.split(text))


def test_each_fix_that_changes_something_has_a_test_or_a_reason() -> None:
    """Decorate the test with `covers` from tests/advice.py, or else add the finding to `UNTESTED`."""
    sites = list(filter(changes_something, list_sites()))
    matches = [[site for site in sites if phrase in site.source] for phrase in list_phrases()]
    matches += [[site for site in sites if is_meant(site, text)] for text in list_declarations()]
    # A phrase or code that matches different findings covers none. The verdict is no difference.
    unambiguous = (match for match in matches if len({site.source.partition("(")[2] for site in match}) == 1)
    tested = [site for match in unambiguous for site in match]
    untested = [site for site in sites if site not in tested]
    unexplained = [site for site in untested if not any(is_meant(site, text) for text in UNTESTED)]
    assert not "\n".join(f"{site.where}: {site.source}" for site in unexplained)
    assert not [text for text in UNTESTED if not any(is_meant(site, text) for site in untested)]
