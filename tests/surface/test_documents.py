"""Links in the documentation lead to files that exist, and its commands are accepted."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import click
import pytest

from weave_cli.cli.root import weave

ROOT = Path(__file__).parents[2]
PAGES = [ROOT / "README.md", ROOT / "CHANGELOG.md", *sorted((ROOT / "docs").rglob("*.md"))]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_links_to_files_lead_somewhere(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:|#|mailto:)([^)#\s]+)", page.read_text())
    assert [link for link in links if not (page.parent / link).exists()] == []


def test_the_index_links_to_every_page() -> None:
    docs = ROOT / "docs"
    linked = {docs / "README.md"} | {
        index.parent / link
        for index in docs.rglob("README.md")
        for link in re.findall(r"\]\(([^)#]+)", index.read_text())
    }
    assert set(docs.rglob("*.md")) - linked == set()


@pytest.mark.parametrize(
    ("page", "index", "example"),
    [
        ("README.md", 0, "shop/compose.yaml"),
        ("README.md", 1, "https/home/compose.override.yaml"),
        ("docs/tutorial.md", 0, "shop/compose.yaml"),
        ("docs/guides/https.md", 0, "https/home/compose.override.yaml"),
    ],
)
def test_a_snippet_is_from_a_file_that_a_lab_test_runs(page: str, index: int, example: str) -> None:
    snippet = re.findall(r"^```yaml\n(.*?)^```", (ROOT / page).read_text(), re.DOTALL | re.MULTILINE)[index]
    remaining = iter((ROOT / "docs/examples" / example).read_text().splitlines())
    assert [line for line in snippet.splitlines() if line not in remaining] == []


def _list_commands(text: str) -> Iterator[str]:
    """Command lines of `weave` in code, but for those that show a form: [OPTIONS], {a|b}, PEER... ."""
    blocks = re.findall(r"^```[^\n]*\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    lines = [line for block in blocks for line in block.replace("\\\n", " ").splitlines()]
    outside = re.sub(r"^```[^\n]*\n.*?^```", "", text, flags=re.DOTALL | re.MULTILINE)
    for line in [*lines, *re.findall(r"`([^`\n]+)`", outside)]:
        code = line.split(" #")[0].strip()
        for found in re.findall(r"(?:^|[$#(&] ?)weave ([^&|)\\]+)", code):
            if not re.search(r"[\[{]|\.\.\.|…|--- ", found):
                yield found


@pytest.mark.parametrize("page", PAGES, ids=lambda page: str(page.relative_to(ROOT)))
def test_commands_of_a_page_are_accepted(page: Path) -> None:
    for line in _list_commands(page.read_text()):
        name, *arguments = shlex.split(line)
        if name.startswith("-") or name.isupper() or not arguments:  # only a name
            continue
        command = weave.get_command(click.Context(weave), name)
        assert command is not None, f"weave {line}: no such command"
        try:
            command.make_context(name, arguments)
        except click.exceptions.Exit:
            pass  # --help
        except click.BadOptionUsage as error:
            # A sentence may name an option without a value.
            assert "requires an argument" in error.message and line.endswith(error.option_name), line
        except click.ClickException as error:
            pytest.fail(f"weave {line}: {error.format_message()}")
