"""What comments and pages refer to exists: files, headings of pages, modules. So a reader can open it."""

from __future__ import annotations

import io
import re
import tokenize
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SOURCES = sorted([*(ROOT / "weave_cli").rglob("*.py"), *(ROOT / "tests").rglob("*.py")])
PAGES = [
    *sorted(ROOT.glob("*.md")),
    *sorted((ROOT / "docs").rglob("*.md")),
    *sorted((ROOT / "tests").rglob("*.md")),
]

#: A file of this repository by its path from the top, with a heading if one is named.
_FILE = re.compile(
    r"(?<![\w./-])((?:docs|tests|weave_cli|completions)/[\w./-]*\w\.(?:md|py|sh|txt|json))(#[\w-]+)?"
)
_LINK = re.compile(r"\]\((?!https?:|mailto:)([^)#\s]*)#([^)\s]+)\)")

_IMPORT = re.compile(r"^ *from ((?:tests|weave_cli)[\w.]*) import (\w+)", re.MULTILINE)


def _list_prose(path: Path) -> Iterator[tuple[int, str]]:
    """Comments and docstrings of a source file, with their lines."""
    previous = tokenize.NEWLINE
    for token in tokenize.generate_tokens(io.StringIO(path.read_text()).readline):
        begins_line = previous in (tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT, tokenize.NL)
        if token.type == tokenize.COMMENT or (token.type == tokenize.STRING and begins_line):
            yield token.start[0], token.string
        if token.type != tokenize.COMMENT:
            previous = token.type


@cache
def _list_anchors(page: Path) -> frozenset[str]:
    """The headings of a page as links name them."""
    headings = re.findall(
        r"^#+ (.+)$", re.sub(r"```.*?```", "", page.read_text(), flags=re.DOTALL), re.MULTILINE
    )
    return frozenset(re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings)


def _is_there(file: str, anchor: str) -> bool:
    path = ROOT / file
    return path.exists() and (not anchor or anchor.removeprefix("#") in _list_anchors(path))


def test_files_that_are_named_exist() -> None:
    assert [
        f"{path.relative_to(ROOT)}:{line}: {file}{anchor}"
        for path in (*SOURCES, *PAGES)
        if _FILE.search(content := path.read_text())
        for line, text in (_list_prose(path) if path.suffix == ".py" else enumerate(content.splitlines(), 1))
        for file, anchor in _FILE.findall(text)
        if not _is_there(file, anchor)
    ] == []


@cache
def _can_import(module: str, name: str) -> bool:
    path = ROOT / module.replace(".", "/")
    if (path / name).is_dir() or (path / f"{name}.py").exists():
        return True
    source = file if (file := path.with_suffix(".py")).exists() else path / "__init__.py"
    return source.exists() and re.search(rf"\b{name}\b", source.read_text()) is not None


def test_imports_lead_to_modules() -> None:
    """Also those of programs in strings, which no tool follows when a module moves."""
    assert [
        f"{path.relative_to(ROOT)}: {module}.{name}"
        for path in SOURCES
        for module, name in _IMPORT.findall(path.read_text())
        if not _can_import(module, name)
    ] == []


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_lead_to_headings(page: Path) -> None:
    assert [
        f"{file}#{anchor}"
        for file, anchor in _LINK.findall(page.read_text())
        if anchor not in _list_anchors((page.parent / file).resolve() if file else page)
    ] == []


def test_modules_of_the_architecture_exist() -> None:
    # They are written without the package's name.
    text = (ROOT / "docs" / "internals/architecture.md").read_text()
    named = set(re.findall(r"`((?:\w+/)*\w+(?:/|\.py))`", text))
    assert len(named) > 30
    assert {
        name for name in named if not any((top / name).exists() for top in (ROOT, ROOT / "weave_cli"))
    } == set()
