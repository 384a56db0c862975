"""All advice that opens access, or stops or removes something, has a row in the table of its lab test."""

from __future__ import annotations

import ast
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

from tests.lab.doctor.risky_advice import IN_OTHER_TESTS, NIGHT_ROWS, NOT_RUN, ROWS

ROOT = Path(__file__).parents[2]
#: The commands of each kind. Those of weave refuse without --force while the user's containers are affected.
KINDS = {
    "stop": r"docker (?:compose )?(?:stop|restart|kill)\b|\b[Ss]top (?:the|its|all|their) containers",
    "engine": r"(?:systemctl|snap) (?:restart|stop) docker",
    "remove": (
        r"docker (?:rmi?|compose (?:down|rm)|(?:network|volume|plugin|system|image) (?:rm|prune))\b"
        r"|docker (?:network disconnect|plugin disable)|ip (?:link|route|addr\w*) (?:del|flush)"
        r"|nft (?:delete|flush)|(?<![\w-])rm -|: rm |weave reset --force"
    ),
    "open": (
        r"ufw (?:prepend )?allow|--add-(?:port|rich-rule)|--zone=trusted|-j ACCEPT|nft insert|^ accept\b"
        r"|\b[Oo]pen (?:TCP|UDP)|--allow-from[ =]\d|WEAVE_HTTP_CHANGES=|rpfilter=no"
    ),
}
#: Functions and values that stand for such a command.
NAMES = {"advise_on_restart": "restart", "advise_on_vacating": "restart", "START_OVER": "remove"}
#: These hold weave's own rules and units, and the generated copy of the help.
NOT_ADVICE = re.compile(
    r"host/firewall/(?!gateway_isolation|guest_bridges|lan_bridges)|reference/commands\.md"
)
#: The table omits these.
_FOLDERS = re.compile(r"^(weave_cli/(cli/doctor/)?|docs/)")


def list_kinds(text: str) -> Iterator[str]:
    return (kind for kind, pattern in KINDS.items() for _ in re.findall(pattern, text))


def read_source(path: Path) -> Iterator[str]:
    nodes = list(ast.walk(ast.parse(path.read_text())))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        match node:
            case ast.Constant(str(text)) if node not in docstrings:
                yield from list_kinds(text)
            case ast.Name(name, ast.Load()) if name in NAMES:
                yield NAMES[name]
            case ast.Attribute(owner, "restart") if re.search("service|SNAP", ast.unparse(owner)):
                yield "engine"


def read_page(path: Path) -> Iterator[str]:
    """The reference also mentions commands to describe their effects, so only its code blocks are recipes."""
    text = path.read_text()
    return list_kinds("".join(text.split("```")[1::2]) if path.parent.name == "reference" else text)


def count_advice() -> Counter[str]:
    """Count by `FILE KIND`."""
    docs = ROOT / "docs"
    pages = [ROOT / "README.md", docs / "tutorial.md", docs / "security.md"]
    pages += [*docs.glob("guides/*.md"), *docs.glob("reference/*.md")]
    return Counter(
        f"{_FOLDERS.sub('', str(path.relative_to(ROOT)))} {kind}"
        for path in (*(ROOT / "weave_cli").rglob("*.py"), *pages)
        if not NOT_ADVICE.search(str(path))
        for kind in (read_source if path.suffix == ".py" else read_page)(path)
    )


def test_each_risky_command_has_a_row() -> None:
    """Add the command to a row of tests/lab/doctor/risky_advice.py that applies to it, or write a new row."""
    found = count_advice()
    listed = Counter[str]()
    rows = [row.advice for row in (*ROWS, *NIGHT_ROWS)]
    rows += [*(advice for _, _, advice in IN_OTHER_TESTS), *NOT_RUN.values()]
    for entry in map(str.split, ",".join(rows).split(",")):
        listed[" ".join(entry[:2])] += int(entry[2]) if entry[2:] else 1
    assert not found - listed, "without a row"
    assert not listed - found, "no longer there"


def test_the_other_tests_exist() -> None:
    for path, name, _ in IN_OTHER_TESTS:
        assert f"def {name}(" in (ROOT / "tests" / path).read_text()
