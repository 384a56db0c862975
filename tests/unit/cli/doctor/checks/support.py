"""Helpers for the tests of doctor's checks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

from tests.fakes.mesh_reports import mesh_report
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, Verdict
from weave_cli.engine.container_values import OurContainer


def list_problems(findings: Iterable[Finding]) -> list[str]:
    """Return code and verdict of findings that are not ok, and check that each has a reason and a fix."""
    problems = [finding for finding in findings if finding.verdict is not Verdict.OK]
    for finding in problems:
        if finding.verdict >= Verdict.WARNING:
            assert finding.why and finding.fix, finding
    return [f"{finding.code} {finding.verdict.label}" for finding in problems]


def stub(**attributes: object) -> Any:
    return SimpleNamespace(**attributes)


def make_context(**changes: Any) -> CheckContext:
    """A host on which Docker and the router are running."""
    usual = CheckContext(settings=read_settings(), report=mesh_report(1), client=stub(version=dict))
    return replace(usual, **changes)


CONTAINER = OurContainer(
    id="4711", name="weave", status="running", image="", version="1", command=(), restart_count=0
)
