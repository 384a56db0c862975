"""Tests of the lab itself: hosts are independent, and failures can be injected."""

from __future__ import annotations

import subprocess
import sys
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.harness import cleanup, engines
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.harness.shell import CommandError
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.fault_points import FAULT_FILE, plugin_hooks

TwoHosts = tuple[LabHost, LabHost]


def reaches(source: LabHost, target: LabHost) -> bool:
    return source.sh(f"busybox ping -c1 -W1 -q {target.ip}").status == 0


def _read_bridge_filter(host: LabHost) -> list[str]:
    return host.run("sysctl -n net.bridge.bridge-nf-call-{ip,ip6}tables").split()


@on_engines(engines.DEFAULT)
def test_the_default_host_is_typical_again_after_each_boot(host: LabHost) -> None:
    versions = host.run("docker version -f '{{.Server.Version}} {{.Server.MinAPIVersion}}'").split()
    assert versions[0].startswith(f"{host.engine.version}.")
    assert versions[1] == "1.44" or host.engine.version != engines.DEFAULT
    assert "io.containerd.snapshotter" in host.run("docker info -f '{{.DriverStatus}}'")
    assert host.run("docker run --rm busybox sh -c 'ulimit -n'") == "1024"
    assert host.run("iptables -S FORWARD").splitlines()[0] == "-P FORWARD DROP"
    assert _read_bridge_filter(host) == ["0", "0"]
    host.run("docker network create -o com.docker.network.bridge.enable_icc=false closed")
    host.run("docker network rm closed")
    assert _read_bridge_filter(host)[0] == "1"
    host.power_off()
    host.boot()
    assert _read_bridge_filter(host) == ["0", "0"]


@on_engines("20.10")
def test_a_host_with_an_old_engine_filters_bridges(host: LabHost) -> None:
    assert host.run("docker version -f '{{.Server.Version}}'").startswith("20.10.")
    assert _read_bridge_filter(host) == ["1", "1"]


def test_changes_to_the_operators_things_are_noticed(host: LabHost) -> None:
    host.check_operators_things()
    host.run("iptables -D DOCKER-USER-WAN 2 && ip route flush table 77 && docker container prune -f")
    host.run("docker network rm weave_default && docker volume rm weave_data")
    with pytest.raises(AssertionError, match=r"-j DROP.*container.*table 77.*notes.*network weave_default"):
        host.check_operators_things()


def test_a_host_is_cleaned_after_a_test_that_ran_no_command(host: LabHost) -> None:
    assert host.clean() is None  # the fixture may have run commands
    with closing(cleanup.connect(host)) as docker:
        docker.create_container("busybox")
        assert host.clean() is None
        assert cleanup.list_containers(docker) == []


def test_an_engine_may_be_in_a_directory() -> None:
    known = engines.prepare(engines.DEFAULT)
    assert engines.prepare(str(Path(known.path[0]).parents[1])).version == known.version
    with pytest.raises(engines.EngineUnavailableError, match="does not run"):
        engines.prepare("/nowhere")
    with pytest.raises(engines.EngineUnavailableError, match="move it"):
        engines.prepare("/tmp/engine")


def test_a_static_build_of_a_newer_engine_replaces_the_default() -> None:
    with tempfile.TemporaryDirectory(dir="/var/tmp") as root:
        program = Path(root, "docker/dockerd")
        program.parent.mkdir()
        program.write_text("#!/bin/sh\necho Docker version 29.7.2, build 0\n")
        program.chmod(0o755)
        for directory in (root, str(program.parent)):
            engine = engines.prepare(directory)
            assert (engine.version, engine.path[0]) == ("29.7", str(program.parent))
        assert [engines.choose(wanted, root) for wanted in ("20.10", engines.DEFAULT)] == ["20.10", root]


@pytest.mark.breaks_join
def test_a_failed_join_is_noticed(lab: Lab, spare_host: LabHost) -> None:
    host = spare_host
    boot_with_systemd(host)
    host.run(
        f"{plugin_hooks(reconcile_interval_s=60, has_faults=True)} weave launch --proxy=false", timeout=120
    )
    host.run(f"docker run --rm --net=weave busybox true && echo NetworkDriver.Join before >{FAULT_FILE}")
    assert lab.take_failed_joins() == []
    assert host.sh("docker run --rm --net=weave busybox true").status != 0
    host.replace()
    assert lab.take_failed_joins() != []


def test_hosts_have_distinct_identities(two_hosts: TwoHosts) -> None:
    for command in (
        "cat /etc/machine-id",
        "cat /proc/sys/kernel/random/boot_id",
        "hostname",
        "docker info --format '{{.ID}}'",
    ):
        assert two_hosts[0].run(command) != two_hosts[1].run(command)


def test_shell_returns_output_and_status(two_hosts: TwoHosts) -> None:
    result = two_hosts[0].sh("echo out; echo err >&2; exit 3")
    assert (result.stdout, result.stderr, result.status) == ("out\n", "err\n", 3)
    assert two_hosts[0].run("echo $HOST2") == two_hosts[1].ip
    assert two_hosts[0].run("command -v weave")


def test_timeout_kills_the_command_and_its_children(host: LabHost) -> None:
    with pytest.raises(CommandError, match="before"):
        host.sh("echo before; sleep 4321 & sleep 4321", timeout=1)
    assert host.sh("pgrep -f 'sleep 4321' -x").stdout == ""


def test_disconnected_host_is_unreachable_until_healed(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, other = two_hosts
    assert reaches(host1, other)
    lab.cut(other)
    assert not reaches(host1, other)
    lab.heal(other)
    until(lambda: reaches(host1, other), 10, "the healed host answers")


def test_partition_separates_only_the_groups(lab: Lab, three_hosts: tuple[LabHost, LabHost, LabHost]) -> None:
    host1, host2, host3 = three_hosts
    lab.partition([host1, host2], [host3])
    assert reaches(host1, host2)
    assert not reaches(host1, host3)
    assert not reaches(host3, host2)
    lab.unblock()
    assert reaches(host1, host3)


def test_one_udp_port_can_be_blocked(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, other = two_hosts
    receive = (
        "import socket; s = socket.socket(type=socket.SOCK_DGRAM); s.bind(('', {0}))"
        "; print('bound', flush=True); print(s.recv(99).decode(), flush=True)"
    )
    for port in (5000, 5001):
        other.run(f'timeout 20 python3 -c "{receive.format(port)}" >/tmp/{port} &')
    until(lambda: other.run("cat /tmp/5000 /tmp/5001") == "bound\nbound", 10, "both ports are bound")
    lab.block_udp(5000, other)
    for port in (5000, 5001):
        host1.run(f"echo sent >/dev/udp/{other.ip}/{port}")
    until(lambda: other.run("cat /tmp/5001") == "bound\nsent", 10, "the open port gets its packet")
    assert other.run("cat /tmp/5000") == "bound"


@pytest.mark.plain_hosts
def test_a_power_cut_ends_everything_and_keeps_the_disk(host: LabHost) -> None:
    identity = host.run("cat /etc/machine-id")
    host.run("docker run -d --init --name kept --restart=always busybox sleep 1d")
    host.run("docker volume create disk; touch /etc/kept /run/lost /tmp/lost")
    host.run("docker pause $(docker run -d --init busybox sleep 1d)")
    host.power_off()
    host.boot()
    until(lambda: host.sh("docker exec kept true").status == 0, 30, "the container is up again")
    assert host.run("cat /etc/machine-id") == identity
    assert host.run("docker volume ls -q") == "disk"
    assert host.run("ls /etc/kept") == "/etc/kept"
    assert host.run("ls /run/lost /tmp/lost 2>/dev/null || true") == ""


def test_a_reboot_changes_no_mac_address(lab: Lab, two_hosts: TwoHosts) -> None:
    """Otherwise, stale ARP entries would lose packets for 8 s."""
    host1, other = two_hosts
    assert reaches(host1, other)
    known = host1.run(f"ip neighbour show to {other.ip} | grep -o 'lladdr .*' | cut -d' ' -f2")
    other.power_off()
    assert not reaches(host1, other)
    other.boot()
    assert known == other.run("cat /sys/class/net/eth0/address")
    gateway = lab.switch.address(254)
    entry = host1.run(f"ping -c 1 {gateway} >/dev/null && ip neighbour show to {gateway}")
    assert lab.switch.hardware_address(254) in entry
    assert reaches(host1, other)


@pytest.mark.plain_hosts
def test_a_killed_engine_leaves_its_containers(host: LabHost) -> None:
    container = host.run("docker run -d --init --name kept busybox sleep 1d")
    host.kill_engine()
    assert host.sh("docker version", timeout=20).status != 0
    assert host.run("pgrep -f 'sleep 1d' | head -1")
    host.start_engine()
    assert host.run("docker ps -aq --no-trunc") == container


@pytest.mark.night
def test_two_labs_do_not_collide(lab: Lab, host: LabHost) -> None:
    with Lab(engines.prepare(engines.DEFAULT)) as second:
        other = second.host(1)
        assert other.ip != host.ip
        assert other.run("docker run --rm busybox hostname -i")
        namespace = second.switch.namespace
        assert Path(f"/run/netns/{namespace}").exists()
    assert not Path(f"/run/netns/{namespace}").exists()
    assert host.run("docker run --rm busybox echo here") == "here"


_DOOMED = """
import sys, time
from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab

lab = Lab(engines.prepare(engines.DEFAULT))
lab.host(1).run("docker run -d busybox sleep 1d")
print(lab.switch.namespace, lab.host(1).run("cat /etc/machine-id"), flush=True)
time.sleep(60)
"""


@pytest.mark.night
def test_killed_lab_is_cleaned_up_by_the_next() -> None:
    doomed = subprocess.Popen([sys.executable, "-c", _DOOMED], stdout=subprocess.PIPE, text=True)
    with doomed:
        assert doomed.stdout is not None
        namespace, machine = doomed.stdout.readline().split()
        doomed.kill()
    prefix = namespace.removesuffix("-net")
    until(lambda: not _processes_in(prefix), 10, "its processes are gone")
    with Lab(engines.prepare(engines.DEFAULT)) as following:
        left = [
            path for path in Path("/run/netns").glob(f"{prefix}-*") if following.switch.namespace != path.name
        ]
        assert left == []
        assert following.host(1).run("cat /etc/machine-id") != machine


def _processes_in(prefix: str) -> list[str]:
    """Processes in a control group of this lab."""
    groups = [path for path in Path("/proc").glob("[0-9]*/cgroup") if f"/{prefix}-host" in _text(path)]
    return [path.parent.name for path in groups]


def _text(path: Path) -> str:
    try:
        return path.read_text()
    except OSError:  # it ended meanwhile
        return ""
