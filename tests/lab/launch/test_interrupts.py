"""An interrupted command is rolled back or completed, and reports which in one line."""

from __future__ import annotations

import math
import re
import time
from contextlib import closing
from typing import Final

import pytest

from tests.lab.harness import cleanup
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import Result
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report
from tests.lab.helpers.queries import enter

pytestmark = pytest.mark.night

#: What a command may change outside of Docker, except what router and plugin keep in memory.
_STATE: Final = r"""
ip -o link | cut -d: -f2 | grep -oE '(weave|vethwe)[^@]*' | grep -v -e-vxlan -e-tap |
    sed 's/epl.*/epl/' | sort
ip -o -4 address show dev weave 2>/dev/null | grep -oE 'inet [^ ]+'
(iptables-nft-save; iptables-legacy-save) 2>/dev/null | grep -i weave | grep -v '^:' | sort
ls /run/docker/plugins 2>/dev/null | grep weave
weave dns-lookup web 2>/dev/null | sort
true
"""


def state(host: LabHost) -> str:
    """The host's state, with allocated addresses masked because they differ on each run."""
    with closing(cleanup.connect(host)) as docker:
        lines = sorted(f"{row['Names'][0][1:]} {row['State']}" for row in docker.containers(all=True))
        lines += sorted(
            f"{row['Name']} {row['Driver']}" for row in docker.networks(filters={"type": "custom"})
        )
        lines += sorted(row["Name"] for row in docker.volumes()["Volumes"] or ())
    if "web running" in lines:
        lines += re.findall(
            r"inet \S+", host.sh(f"{enter(host, 'web')} ip -o -4 address show dev ethwe").stdout
        )
    seen = re.sub(r"\b10\.32\.\d+\.\d+", "10.32.x.x", "\n".join([*lines, host.run(_STATE)]))
    if "weave running" in lines:
        seen += f"\n{report(host)['IPAM']['ActiveIPs']} addresses in use"
    return seen


def interrupted(host: LabHost, command: str, after_s: float) -> Result:
    """Run the command and send SIGINT to all of its processes, like Ctrl-C."""
    return host.sh(f"timeout --preserve-status --signal=INT {after_s:.3f} weave {command}", timeout=90)


def check_one_line_message(result: Result) -> None:
    """Assert that the command succeeded, or reported the outcome of the interrupt in one line."""
    if result.status == 0:
        assert "interrupted" not in result.stderr, result
        return
    if "KeyboardInterrupt" in result.stderr and ", in main" not in result.stderr:
        return  # interrupted during Python's startup or imports
    assert result.status == 130, result
    lines = [line for line in result.stderr.splitlines() if line and not line.startswith(("Cut off", "WARN"))]
    # A bare "interrupted" means that the command had not started its work.
    assert len(lines) == 1 and lines[0].startswith("interrupted") and "incomplete" not in lines[0], result


@pytest.fixture
def launched(launched_host: LabHost) -> LabHost:
    """A host on which weave runs, with container `web`."""
    launched_host.run("docker run -tdi --name web -h web.weave.local busybox")
    return launched_host


@pytest.mark.parametrize(
    ("command", "undo", "count"),
    [
        ("attach 10.2.1.1/24 net:default --rewrite-hosts web", "weave detach 10.2.1.1/24 net:default web", 4),
        ("expose 10.2.1.9/24 net:default", "weave hide 10.2.1.9/24 net:default", 2),
        ("run 10.2.1.2/24 net:default --name job -ti busybox", "docker rm -f job >/dev/null", 3),
    ],
    ids=["attach", "expose", "run"],
)
def test_attach_expose_and_run_do_all_or_nothing(
    launched: LabHost, command: str, undo: str, count: int
) -> None:
    _check_atomic(launched, command, undo, count)


def test_detach_and_hide_do_all_or_nothing(launched: LabHost) -> None:
    host = launched
    host.run("weave attach 10.2.1.1/24 net:default web && weave expose 10.2.1.9/24")
    _check_atomic(
        host, "detach 10.2.1.1/24 net:default web", "weave attach 10.2.1.1/24 net:default web >/dev/null", 2
    )
    _check_atomic(host, "hide 10.2.1.9/24", "weave expose 10.2.1.9/24 >/dev/null", 2)
    host.run("weave hide 10.2.1.9/24")


def test_launch_does_all_or_nothing(host: LabHost) -> None:
    _check_atomic(host, "launch", "weave reset --force", 2)


def test_stop_and_reset_do_all_or_nothing(host: LabHost) -> None:
    # A running mesh may have docker_gwbridge from an earlier test, which a launch would not bring back.
    host.run("weave launch", timeout=120)
    _check_atomic(host, "stop", "weave launch", 1)
    _check_atomic(host, "reset", "weave launch", 1)


def _check_atomic(host: LabHost, command: str, undo: str, count: int) -> None:
    """undo: a shell command that reverts `command`."""
    unchanged = state(host)

    def revert() -> None:
        host.run(undo, timeout=120)
        # The address of a removed container is released after `docker rm` has returned.
        until(lambda: state(host) == unchanged, 30, f"'{undo}' has taken effect")

    began = time.monotonic()
    host.run(f"weave {command}", timeout=120)
    lasted = time.monotonic() - began
    changed = state(host)
    assert changed != unchanged
    revert()
    for index in range(count):
        # Denser towards the end, since a command spends its first half on imports.
        moment = lasted * math.sqrt((index + 0.5) / count)
        result = interrupted(host, command, moment)
        if index or result.stderr:  # the first signal can precede Python's own handler on a busy machine
            check_one_line_message(result)
        current = state(host)
        context = f"after {moment:.2f} s of 'weave {command}': {result}"
        if result.status == 0 or "was completed first" in result.stderr:
            assert current == changed, context
        else:
            assert current == unchanged, context
            if "rolled back" not in result.stderr:
                continue
            host.run(f"weave {command}", timeout=120)
            assert state(host) == changed, f"run again {context}"
        revert()
    if current == unchanged and "rolled back" not in result.stderr:
        host.run(f"weave {command}", timeout=120)
        assert state(host) == changed, f"run again {context}"
        revert()
