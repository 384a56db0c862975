"""Tests in CI name the statements of security.md that they check."""

from pathlib import Path

from tests.surface.declarations import list_declared

_PAGE = (Path(__file__).parents[2] / "docs/security.md").read_text()


def _normalize(text):
    return " ".join(text.split())


def test_each_declared_guarantee_is_on_the_page():
    page = _normalize(_PAGE)
    assert not [phrase for phrase in list_declared("guarantees") if _normalize(phrase) not in page]
