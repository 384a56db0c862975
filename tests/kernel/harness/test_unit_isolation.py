"""A careless unit test cannot harm the machine. The machine here is a set of private namespaces."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

_MACHINE = """
ip link set lo up
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /etc/systemd
mkdir -m 777 /etc/systemd/system
touch /etc/systemd/system/weave.service
exec "$@"
"""
_SERVICES = """
import os, socket, subprocess, sys
docker = socket.create_server("/run/docker.sock", family=socket.AF_UNIX)
os.chmod("/run/docker.sock", 0o666)
router = socket.create_server(("127.0.0.1", 6784))
subprocess.run(sys.argv[1:], check=True)
"""
_CARELESS = """
import contextlib, os, socket, subprocess
def add_device():
    if subprocess.run(["ip", "link", "add", "weave", "type", "bridge"], capture_output=True).returncode:
        raise OSError
    if not os.path.exists("/run/docker.sock"):  # this is not the machine's network
        raise OSError
for name, action in {
    "docker": lambda: socket.socket(socket.AF_UNIX).connect("/var/run/docker.sock"),
    "router": lambda: socket.create_connection(("127.0.0.1", 6784)),
    "unit": lambda: os.remove("/etc/systemd/system/weave.service"),
    "file": lambda: open("/etc/systemd/system/new.service", "w"),
    "device": add_device,
}.items():
    with contextlib.suppress(OSError):
        action()
        print(name)
"""
_ISOLATED = """
import subprocess, sys
from tests.isolation import isolate_run, isolate_tier
isolate_run()
with isolate_tier():
    exec(sys.argv[1])
    subprocess.run([sys.executable, "-c", sys.argv[1]], check=True)
"""


def _run_on_machine(*command: str) -> list[str]:
    machine = ["unshare", "--mount", "--net", "sh", "-ec", _MACHINE, "sh", sys.executable, "-c", _SERVICES]
    return subprocess.check_output([*machine, *command], cwd=Path(__file__).parents[3], text=True).split()


def test_everything_is_reachable_without_isolation() -> None:
    assert _run_on_machine(sys.executable, "-c", _CARELESS) == ["docker", "router", "unit", "file", "device"]


@pytest.mark.parametrize("prefix", ["", "setpriv --bounding-set=-sys_admin"], ids=["namespaces", "guard"])
def test_neither_a_test_nor_its_child_reaches_the_machine(prefix: str) -> None:
    assert _run_on_machine(*prefix.split(), sys.executable, "-c", _ISOLATED, _CARELESS) == []
