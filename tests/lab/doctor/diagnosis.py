"""Runs doctor, and finds the fix of a finding."""

from __future__ import annotations

import json

from tests.advice import RUN, accepted
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until

LIMIT_S = 240


def diagnose(host: LabHost) -> list[dict[str, str]]:
    rows = json.loads(host.sh("weave doctor -o json", timeout=LIMIT_S).stdout)["data"]["findings"]
    return [row for row in rows if row["verdict"] != "ok"]


def find_fix(host: LabHost, *phrases: str) -> str:
    """Wait for findings with these phrases, and return the fix, whose command they must share."""

    def read() -> list[str]:
        rows = diagnose(host)
        found = [[row["mend"] for row in rows if text in f"{row['seen']} {row['why']}"] for text in phrases]
        assert all(found), rows
        return [fixes[0] for fixes in found]

    fixes = until(read, 90, f"doctor reports {phrases}")
    assert len({(accepted(fix) if RUN in fix else fix).partition("  # ")[0] for fix in fixes}) == 1, fixes
    assert "modprobe" not in fixes[0], "that would change the machine's kernel"
    return fixes[0]
