"""Checks shared by the machine tests."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.machines.machine import Machine

SETTLE_S: Final = 300.0
Host = Machine | LabHost


def find_problems(machine: Machine) -> Mapping[str, str]:
    """Map the code of each doctor finding, other than ok and note, to its fix."""
    findings = json.loads(machine.sh("weave doctor -o json").stdout)["data"]["findings"]
    return {
        finding["code"]: finding["mend"] for finding in findings if finding["verdict"] not in ("ok", "note")
    }


def wait_for_ping(host: Host, ping: str) -> None:
    """Retry the ping until it succeeds; routes and names may still be propagating."""
    until(lambda: host.sh(ping).status == 0, SETTLE_S, f"{host.name}: {ping}")
