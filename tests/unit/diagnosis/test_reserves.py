"""Doctor's verdicts on this host's reserves."""

from __future__ import annotations

from typing import Any

import pytest

from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.reserves import check_reserves


@pytest.mark.parametrize(
    ("owner", "changes", "verdicts"),
    [
        ("absent", {}, [Verdict.WARNING]),
        ("other", {}, [Verdict.NOTE]),
        ("other", {"Free": 1}, [Verdict.OK]),
        ("absent", {"IsRefilling": True}, [Verdict.NOTE]),
        ("absent", {"Minimum": 0}, [Verdict.NOTE]),
        ("us", {}, [Verdict.WARNING]),
        ("us", {"Free": 1}, []),
    ],
)
def test_only_an_absent_owner_or_a_full_network_makes_a_warning(
    owner: str, changes: Any, verdicts: list[Verdict]
) -> None:
    report: Any = {
        "Router": {"Name": "us", "Peers": []},
        "IPAM": {
            "Entries": [{"Peer": owner, "IsKnownPeer": owner != "absent", "Size": 256}],
            "PendingAllocates": None,
            "Reserves": [{"Network": "shop", "Free": 0, "Minimum": 8, "IsRefilling": False, **changes}],
        },
    }
    findings = list(check_reserves(report))
    assert [finding.verdict for finding in findings] == verdicts
    assert all("network shop" in finding.message for finding in findings)
