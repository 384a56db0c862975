"""An unsuitable host and garbage on every port are rejected without side effects."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

import pytest

from tests.lab.harness import cleanup
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.fault_points import plugin_hooks
from tests.lab.helpers.operations import connections, launch_joined, report, start
from tests.lab.programs.mesh_garbage import PACKETS

_LEFTOVERS: Final = """
ip -o link | grep -E ': v?weave|: vethw'
(iptables-nft-save; iptables-legacy-save) 2>/dev/null | grep -i weave
ls /run/docker/plugins | grep weave
ss -Hlntu '( sport = :6783 or sport = :6784 )'
true
"""

#: A process that holds a port: kind of socket, address and port are its arguments.
_PORT_HOLDER: Final = """
import signal, socket, sys
held = socket.socket(socket.AF_INET, getattr(socket, sys.argv[1]))
held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # connections of an earlier router may linger
held.bind((sys.argv[2], int(sys.argv[3])))
if held.type == socket.SOCK_STREAM:
    held.listen()
signal.pause()
"""


_REPOSITORY: Final = Path(__file__).resolve().parents[3]
_GARBAGE: Final = f"cd {_REPOSITORY} && exec python -m tests.lab.programs"


def test_non_root_user_is_refused(host: LabHost) -> None:
    nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    for command in ("launch", "launch-router", "launch-plugin", "setup", "stop", "reset --force"):
        assert_refused(
            host.sh(f"{nobody} weave {command}"), "weave must be run as root\nTry again with sudo."
        )
    assert_refused(host.sh(f"{nobody} weave ps foo"), "cannot reach Docker at unix:///var/run/docker.sock: ")
    _assert_no_leftovers(host)


@pytest.mark.parametrize(
    ("kind", "address", "port", "listener"),
    [
        ("SOCK_STREAM", "0.0.0.0", 6783, "port 6783/tcp for the mesh"),
        ("SOCK_STREAM", "127.0.0.1", 6784, "127.0.0.1:6784/tcp for the HTTP API"),
        ("SOCK_DGRAM", "127.0.0.1", 6784, "port 6784/udp for VXLAN"),
        ("SOCK_DGRAM", "172.17.0.1", 53, "172.17.0.1:53/udp for weaveDNS"),
        ("SOCK_STREAM", "0.0.0.0", 53, "172.17.0.1:53/tcp for weaveDNS"),
    ],
)
def test_port_conflict_names_the_process(
    host: LabHost, kind: str, address: str, port: int, listener: str
) -> None:
    holder = f"python3 -c {shlex.quote(_PORT_HOLDER)} {kind} {address} {port}"
    with _running(host, holder, f"ss -Hlntu '( sport = :{port} )' | grep -q .") as process:
        refused = host.sh("weave launch")
        assert_refused(refused, f"cannot use {listener}: in use by python3 (pid {process})")
        assert "Stop that program, or " in refused.stderr, refused
    _assert_no_leftovers(host)


def test_default_range_that_overlaps_a_route_is_refused(host: LabHost) -> None:
    host.run("ip route add 10.33.0.0/16 dev lo")
    refused = host.sh("weave launch")
    host.run("ip route del 10.33.0.0/16")
    assert_refused(refused, "10.32.0.0/12 overlaps with the route 10.33.0.0/16 of this host (lo)")
    _assert_no_leftovers(host)


@pytest.mark.night
def test_garbage_on_every_port_is_refused_and_breaks_nothing(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    host1.run("weave stop-plugin")
    host1.run(f"{plugin_hooks(reconcile_interval_s=5)} weave launch-plugin", timeout=120)
    target = start(host1, "target")
    before, devices, owned = _processes_and_connections(two_hosts), _devices(host1), _addresses_in_use(host1)

    host2.run(f"{_GARBAGE}.mesh_garbage tcp $HOST1", timeout=120)
    with host2.terminal(f"{_GARBAGE}.mesh_garbage hold $HOST1") as idle_clients:
        idle_clients.wait_for("holding")
        assert "(1 established)" in host1.run("weave status")
    names = " ".join(host.run("weave report -f '{{.Router.Name}}'") for host in (host2, host1))
    received = _frames_received(host1)
    host2.run(f"{_GARBAGE}.mesh_garbage udp $HOST1 {names}", timeout=120)
    assert _frames_received(host1) - received > PACKETS / 4, "the garbage did not arrive"
    for driver in ("weavemesh", "weave"):
        host1.run(f"{_GARBAGE}.plugin_garbage /run/docker/plugins/{driver}.sock", timeout=240)

    assert _processes_and_connections(two_hosts) == before
    for host in two_hosts:
        assert "(1 established)" in host.run("weave status")
        assert len(host.run("weave status peers").splitlines()) == 4, "two peers with a connection each"
    _check_logged_reasons(host1)
    # The plugin removes unused resources after two reconciliation passes.
    until(lambda: _devices(host1) == devices, 90, "the devices created by the garbage are removed", every=1)
    until(
        lambda: _addresses_in_use(host1) == owned,
        90,
        "the addresses allocated by the garbage are released",
        every=1,
    )
    start(host1, "later")
    start(host2, "other")
    wait_for_ping(host2, "other", target)


def _processes_and_connections(hosts: tuple[LabHost, LabHost]) -> list[str]:
    """Identify the daemon processes and mesh connections, to detect restarts."""
    inspect = "docker inspect -f '{{.State.StartedAt}} {{.State.Pid}} {{.RestartCount}}' weave weaveplugin"
    links = [
        f"{connection['Address']} {connection['State']}" for host in hosts for connection in connections(host)
    ]
    return [*(host.run(inspect) for host in hosts), *links]


def _devices(host: LabHost) -> set[str]:
    """All devices except those of isolated networks, which are removed after a minute without containers.

    The gateway bridge is also left out: the first endpoint creates it, and it stays.
    """
    return set(host.run("ip -o link | cut -d: -f2 | grep -vE 'weave(br|vx|tp)-|docker_gwbridge'").split())


def _addresses_in_use(host: LabHost) -> int:
    return report(host)["IPAM"]["ActiveIPs"]


def _frames_received(host: LabHost) -> int:
    return int(host.run("cat /sys/class/net/weave-vxlan/statistics/rx_packets"))


def _check_logged_reasons(host: LabHost) -> None:
    log = host.run("docker logs weave 2>&1")
    for reason in (
        "not the weave protocol",
        "no common protocol version",
        "no password specified, but peer requested an encrypted connection",
        "invalid encryption flag",
        "exceeds the limit",
        "gob: ",
        "too many connections without introduction",
    ):
        assert reason in log
    assert "forwarder ended" not in log
    assert "Traceback" not in log, log[log.index("Traceback") - 300 :][:3000]


def _assert_no_leftovers(host: LabHost) -> None:
    with closing(cleanup.connect(host)) as docker:
        assert not cleanup.list_containers(docker) and not cleanup.list_volumes(docker)
        assert not cleanup.list_networks(docker)
    assert host.run(_LEFTOVERS) == ""


@contextmanager
def _running(host: LabHost, command: str, is_up: str) -> Iterator[str]:
    """Run the command in the background, wait until `is_up` succeeds, and yield its PID."""
    process = host.run(f"{command} >/dev/null 2>&1 & echo $!")
    try:
        until(lambda: host.sh(is_up).status == 0, 20, f"{command} is up")
        yield process
    finally:
        host.run(f"kill {process}; while kill -0 {process} 2>/dev/null; do read -t 0.05 <> <(:); done; true")
