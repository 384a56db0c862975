"""A router whose process is stopped still has open sockets, but never responds."""

from __future__ import annotations

import json
from typing import Final

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once
from tests.lab.helpers.queries import find_pid

_COMMANDS: Final = ("status", "status connections", "status -o json", "doctor", "doctor -o json")
#: Their output is part of a `docker run`, which would go on without it.
_WAITING_COMMANDS: Final = ("dns-args", "docker-bridge-ip")
#: Less than the timeout of other requests to the router.
_PATIENCE_S: Final = 40


def test_status_and_doctor_say_that_it_hangs_and_how_to_restart_it(launched_host: LabHost) -> None:
    host = launched_host
    host.run(f"kill -STOP {find_pid(host, 'weave')}")
    results = at_once(*(lambda c=c: host.sh(f"weave {c}", timeout=_PATIENCE_S) for c in _COMMANDS))
    for result in results:
        output = " ".join((result.stdout + result.stderr).split())
        assert result.status != 0 and "hangs" in output and "docker restart weave" in output, result
    findings = json.loads(results[-1].stdout)["data"]["findings"]
    (failure,) = (finding for finding in findings if finding["verdict"] == "failure")
    assert failure["code"] == "daemons.router"
    host.run(failure["mend"])
    until(lambda: host.run("weave status"), 60, "the router responds again")


def test_dns_arguments_warn_and_wait_for_it(launched_host: LabHost) -> None:
    host = launched_host
    expected = [host.run(f"weave {command}") for command in _WAITING_COMMANDS]
    pid = find_pid(host, "weave")
    logs = " ".join(f"/tmp/{command}.log" for command in _WAITING_COMMANDS)

    def resume_after_warnings() -> str:
        try:
            until(lambda: not host.sh(f"grep -L hangs {logs}").stdout, _PATIENCE_S, "both commands warn")
        finally:
            host.run(f"kill -CONT {pid}")
        return ""

    host.run(f"touch {logs} && kill -STOP {pid}")
    commands = (lambda c=c: host.run(f"weave {c} 2>/tmp/{c}.log") for c in _WAITING_COMMANDS)
    *printed, _ = at_once(*commands, resume_after_warnings)
    assert printed == expected
