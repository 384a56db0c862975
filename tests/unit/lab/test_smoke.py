from __future__ import annotations

from pathlib import Path

from tests.smoke import SHORT_SMOKE_TESTS, SMOKE_TESTS


def test_no_listed_test_has_been_renamed_or_removed() -> None:
    for file, names in SMOKE_TESTS.items():
        (path,) = (Path(__file__).parents[2] / "lab").rglob(file)
        source = path.read_text()
        assert [name for name in names if f"def {name}(" not in source] == []
    assert {*SHORT_SMOKE_TESTS} <= {name for names in SMOKE_TESTS.values() for name in names}
