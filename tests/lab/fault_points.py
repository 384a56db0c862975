"""Kills the plugin during one of Docker's calls, and checks that Docker's command can be repeated.

A fault point is a call and a moment: `before` it has any effect, or `after` it took effect but before the
reply.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import weave_cli
from tests.lab.checks import until
from tests.lab.hosts import LabHost

_HOOKS: Final = Path(__file__).with_name("fault_hooks") / "sitecustomize.py"
#: Both the host and the plugin's container see this directory.
FAULT_FILE: Final = "/run/docker/plugins/weave.fault"
#: Time limit for a docker command to finish, successfully or not.
LIMIT_S: Final = 20.0

#: The command during which Docker makes the call, and those that prepare and undo it.
_CREATE: Final = "docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.32.8.0/24 tried"
_REMOVE: Final = "docker network rm tried"
_RUN: Final = "docker run -d --init --name tried --net weave busybox sleep 1d"
_END: Final = "docker rm -f tried"

_DURING: Final = {
    "IpamDriver.RequestPool": _CREATE,
    "NetworkDriver.CreateNetwork": _CREATE,
    "NetworkDriver.DeleteNetwork": _REMOVE,
    "IpamDriver.ReleasePool": _REMOVE,
    "IpamDriver.RequestAddress": _RUN,
    "NetworkDriver.CreateEndpoint": _RUN,
    "NetworkDriver.Join": _RUN,
    "NetworkDriver.ProgramExternalConnectivity": _RUN,
    "NetworkDriver.EndpointOperInfo": _RUN,
    "NetworkDriver.RevokeExternalConnectivity": _END,
    "NetworkDriver.Leave": _END,
    "NetworkDriver.DeleteEndpoint": _END,
    "IpamDriver.ReleaseAddress": _END,
}
_UNDO: Final = {_CREATE: _REMOVE, _RUN: _END}
_PREPARE: Final = {_REMOVE: _CREATE, _END: _RUN}

MOMENTS: Final = ("before", "after")
ALL_POINTS: Final = tuple((call, moment) for call in _DURING for moment in MOMENTS)


def plugin_hooks(*, reconcile_interval_s: int, has_faults: bool = False) -> str:
    """The variable assignment for `weave launch` that loads fault_hooks/sitecustomize.py into the plugin."""
    # The image has the package at the same path as the host, and its parent directory is in PYTHONPATH.
    target = Path(weave_cli.__file__).resolve().parents[1] / _HOOKS.name
    arguments = ["-v", f"{_HOOKS}:{target}:ro", "-e", f"LAB_RECONCILE_INTERVAL_S={reconcile_interval_s}"]
    if has_faults:
        arguments += ["-e", f"LAB_FAULT_FILE={FAULT_FILE}"]
    return f"WEAVEPLUGIN_DOCKER_ARGS={shlex.quote(shlex.join(arguments))}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a fault at one point."""

    call: str
    moment: str
    was_reached: bool
    """False if this engine does not make the call."""
    status: int
    seconds: float
    error: str

    def __str__(self) -> str:
        result = f"{'success' if self.status == 0 else 'error'} after {self.seconds:4.1f} s"
        summary = result if self.was_reached else "never called"
        return f"{self.call:<42} {self.moment:<7} {summary} {self.error}"


def kill_at(host: LabHost, call: str, moment: str) -> Outcome:
    """Kill the plugin at that point; then check that the command can be repeated and undone."""
    command = _DURING[call]
    if command in _PREPARE:
        host.run(_PREPARE[command])
    host.run(f"echo {call} {moment} >{FAULT_FILE}")
    started = time.monotonic()
    first = host.sh(command, timeout=LIMIT_S)
    seconds = time.monotonic() - started
    was_reached = host.sh(f"rm {FAULT_FILE}").status != 0
    until(lambda: host.sh("weave status | grep -q plugin").status == 0, 30, "Docker started the plugin again")
    if was_reached:
        # Docker's restart delay grows with each crash; an explicit restart resets it.
        host.run("docker restart -t 0 weaveplugin")
    if first.status != 0:
        host.sh(_END if command in (_RUN, _END) else "true")
        again = host.sh(command, timeout=LIMIT_S)
        assert again.status == 0 or command in (_REMOVE, _END), again
    if command in _UNDO:
        host.run(_UNDO[command], timeout=LIMIT_S)
    return Outcome(
        call=call,
        moment=moment,
        was_reached=was_reached,
        status=first.status,
        seconds=seconds,
        error=next((line[:150] for line in first.stderr.splitlines() if "daemon" in line), ""),
    )


def kill_at_each(host: LabHost, points: tuple[tuple[str, str], ...]) -> Iterator[Outcome]:
    """Run the faults one after the other on the same host."""
    return (kill_at(host, call, moment) for call, moment in points)
