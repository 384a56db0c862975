"""Doctor names a missing IPsec policy. tests/kernel/peers/test_passwords.py reads the real one."""

import errno
import os
from unittest.mock import Mock

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.checks import ipsec_policy
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Verdict

_REFUSAL = OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))


@pytest.mark.parametrize(
    ("is_encrypted", "answer", "text"),
    [
        (True, _REFUSAL, "the kernel refuses the IPsec policy"),
        (True, False, "is missing"),
        (True, True, None),
        (False, _REFUSAL, None),
    ],
)
def test_a_missing_policy_is_a_note_on_a_host_with_a_password(monkeypatch, is_encrypted, answer, text):
    monkeypatch.setattr(ipsec_policy, "has_guard", Mock(side_effect=[answer]))
    for name in ("read_firewall", "check_firewall", "check_unfiltered_bridges"):
        monkeypatch.setattr(runner, name, lambda _: ())
    report = mesh_report(1)
    report["Router"]["Encryption"] = is_encrypted
    findings = runner.run_check("firewall", CheckContext(settings=read_settings({}), report=report))
    assert [(item.verdict, text in item.message) for item in findings] == [(Verdict.NOTE, True)] * bool(text)
