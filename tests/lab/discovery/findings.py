"""Reads doctor's findings about discovery."""

from __future__ import annotations

from tests.lab.hosts import LabHost
from tests.lab.operations import list_problems


def list_codes(host: LabHost) -> set[str]:
    return {problem.partition(":")[0] for problem in list_problems(host, "discovery")}
