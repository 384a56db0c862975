"""Polling, and assertions that many lab tests share."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from typing import TypeVar

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError, Result
from tests.lab.helpers.queries import enter

T = TypeVar("T")


def until(condition: Callable[[], T], timeout: float, what: str, *, every: float = 0.2) -> T:
    """Poll the condition and return its first true value; fail with `what` after `timeout` seconds.

    An AssertionError or a failed command counts as false. The interval grows to 2 s, because a `weave`
    command in a tight loop takes half a core from other tests.
    """
    began = time.monotonic()
    deadline = began + timeout
    last: object = None
    while True:
        try:
            value = condition()
            if value:
                return value
            last = value
        except (AssertionError, CommandError) as error:
            last = error
        if time.monotonic() >= deadline:
            raise AssertionError(f"not within {timeout:g} s: {what}; last seen: {last}")
        time.sleep(max(every, min((time.monotonic() - began) / 4, 2)))


def assert_refused(result: Result, message: str, status: int = 1) -> None:
    """Assert that a command failed cleanly: this status and message, no stdout, no internal error."""
    assert (result.status, result.stdout) == (status, ""), result
    assert message in result.stderr, result
    assert "bug in weave" not in result.stderr and "Traceback" not in result.stderr, result


def ping(host: LabHost, container: str, target: str, *, timeout: float = 2) -> bool:
    """Whether one ping from the container to the target succeeds within `timeout` seconds."""
    return (
        host.sh(f"docker exec {container} ping -c1 -W{timeout:g} -q {target}", timeout=timeout + 20).status
        == 0
    )


def wait_for_ping(host: LabHost, container: str, target: str, *, timeout: float = 20) -> None:
    """Wait until a ping from the container to the target succeeds."""
    until(
        lambda: host.run(f"{enter(host, container)} ping -c1 -W2 -q {target}"),
        timeout,
        f"{container} on {host.name} reaches {target}",
    )


def resolves(host: LabHost, container: str, name: str) -> str | None:
    """The IPv4 address that the container's resolver returns for the name, or None."""
    output = host.sh(f"docker exec {container} ping -c1 -W1 -q {name}").stdout
    match = re.match(r"PING \S+ \(([\d.]+)\)", output)
    return match[1] if match else None
