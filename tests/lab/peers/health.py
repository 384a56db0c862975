"""Waits for the status of hosts."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import list_problems


def wait_until_ok(host: LabHost, count: int) -> str:
    def read_status() -> str:
        with host.terminal("NO_COLOR=1 weave status") as terminal:
            text = " ".join(terminal.wait_for("--details").split())
        return text if f"OK {count} hosts HOST" in text else ""

    text = until(read_status, 60, "status is OK")
    assert [problem for problem in list_problems(host, "connections") if "no WireGuard" not in problem] == []
    return text
