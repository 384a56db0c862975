"""Kills the plugin during one of Docker's calls, and checks that Docker's command can be repeated.

A fault point is a call and a moment: `before` it has any effect, or `after` it took effect but before the
reply.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final

import weave_cli
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until

_HOOKS: Final = Path(__file__).with_name("fault_hooks") / "sitecustomize.py"
#: Both the host and the plugin's container see this directory.
FAULT_FILE: Final = "/run/docker/plugins/weave.fault"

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
    "NetworkDriver.Leave": _END,
    "NetworkDriver.DeleteEndpoint": _END,
    "IpamDriver.ReleaseAddress": _END,
}
_UNDO: Final = {_CREATE: _REMOVE, _RUN: _END}
_PREPARE: Final = {_REMOVE: _CREATE, _END: _RUN}

ALL_POINTS: Final = tuple((call, moment) for call in _DURING for moment in ("before", "after"))


def plugin_hooks(*, reconcile_interval_s: int, has_faults: bool = False) -> str:
    """The variable assignment for `weave launch` that loads fault_hooks/sitecustomize.py into the plugin."""
    # The image has the package at the same path as the host, and its parent directory is in PYTHONPATH.
    target = Path(weave_cli.__file__).resolve().parents[1] / _HOOKS.name
    arguments = ["-v", f"{_HOOKS}:{target}:ro", "-e", f"LAB_RECONCILE_INTERVAL_S={reconcile_interval_s}"]
    if has_faults:
        arguments += ["-e", f"LAB_FAULT_FILE={FAULT_FILE}"]
    return f"WEAVEPLUGIN_DOCKER_ARGS={shlex.quote(shlex.join(arguments))}"


def kill_at(host: LabHost, call: str, moment: str) -> None:
    """Kill the plugin at that point; then check that the command can be repeated and undone."""
    command = _DURING[call]
    if command in _PREPARE:
        host.run(_PREPARE[command])
    host.run(f"echo {call} {moment} >{FAULT_FILE}")
    first = host.sh(command)
    assert host.sh(f"rm {FAULT_FILE}").status, f"Docker did not call {call}"
    until(lambda: host.run("weave status | grep plugin"), 60, "Docker has started the plugin again")
    # Docker's restart delay grows with each crash; an explicit restart resets it.
    host.run("docker restart -t 0 weaveplugin")
    if first.status != 0:
        if command in (_RUN, _END):
            host.sh(_END)
        again = host.sh(command)
        assert again.status == 0 or command in (_REMOVE, _END), (call, moment, again)
    if command in _UNDO:
        host.run(_UNDO[command])
