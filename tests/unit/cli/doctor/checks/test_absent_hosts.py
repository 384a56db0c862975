from __future__ import annotations

import pytest

from tests.unit.router_api.report.test_host_states import report_of
from weave_cli.cli.doctor.checks.connections import check_absent_hosts
from weave_cli.cli.doctor.findings import Verdict
from weave_cli.router_api.report.host_states import GONE_AFTER_S

_MISMATCH = "Unable to decrypt TCP msg: the password of the peer is not ours"


@pytest.mark.parametrize(
    ("seconds", "refusal", "verdict", "seen"),
    [
        (20, "", Verdict.NOTE, "host7 has not been connected for 20 s: restarting or stopped"),
        (600, "", Verdict.NOTE, "host7 has not been connected for 10 min: it does not try to connect"),
        (20, _MISMATCH, Verdict.FAILURE, "host7 has not been connected for 20 s: it has another password"),
        (
            GONE_AFTER_S * 2,
            "",
            Verdict.WARNING,
            "host7 has not been connected for 2 days: it does not try to connect",
        ),
    ],
)
def test_absent_host_is_explained(seconds: int, refusal: str, verdict: Verdict, seen: str) -> None:
    (found,) = check_absent_hosts(report_of(seconds=seconds, refusal=refusal))
    assert (found.verdict, found.seen) == (verdict, seen)
    assert ("weave rmpeer host7" in found.mend) == (verdict is Verdict.WARNING)


def test_host_that_is_dialled_is_left_to_the_connections_until_it_is_gone() -> None:
    info = "dial tcp 10.0.0.7:6783: i/o timeout"
    assert list(check_absent_hosts(report_of(info=info))) == []
    assert len(list(check_absent_hosts(report_of(info=info, seconds=GONE_AFTER_S)))) == 1
