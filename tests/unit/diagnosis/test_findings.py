from __future__ import annotations

from weave_cli.diagnosis.findings import Verdict, find_worst, note, ok


def test_worst_verdict_counts() -> None:
    assert find_worst({}) is Verdict.OK
    assert find_worst({"a": [ok("a", "a")], "b": [note("b", "b")]}) is Verdict.NOTE
