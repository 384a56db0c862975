"""The shortcut around the bridge on the oldest and the newest kernel."""

from __future__ import annotations

import json

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, wait_for_ping
from tests.machines.machine import Machine
from tests.machines.matrix import DEBIAN_12, DEBIAN_UNSTABLE, Row
from tests.short_run import mark_others_full
from weave_cli.engine.gateway_settings import NAME_OPTION

_ROWS = (
    Row(userland=DEBIAN_12, kernel="bullseye", firewall="legacy"),
    Row(userland=DEBIAN_UNSTABLE, kernel="sid", firewall="none"),
)
_COUNT_BUSY_FILTERS = (
    "for port in $(ls /sys/class/net/weave/brif); do tc -s filter show dev $port ingress; done"
    " | grep -c 'Sent [1-9]' || true"
)


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("row", mark_others_full(_ROWS, _ROWS[0]), ids=str)
def test_frames_take_the_shortcut_until_a_rule_applies(machine: Machine, peer: LabHost) -> None:
    peer.run("weave launch --proxy=false", timeout=600)
    # On the user-mode machine, Docker can take longer to create this network than the plugin waits.
    machine.run(f"docker network create -o {NAME_OPTION}=docker_gwbridge docker_gwbridge", timeout=300)
    machine.run(f"modprobe br_netfilter; weave launch --proxy=false {peer.ip}", timeout=600)
    for host in (machine, peer):
        host.run("docker run -d --init --name box --net=weave busybox sleep 1d", timeout=300)
    far = peer.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' box")
    ping = f"docker exec box ping -c3 -i0.2 -W2 -q {far}"
    wait_for_ping(machine, ping)
    _wait_for_shortcut(machine, ping)
    assert "bypasses the bridge" in _ask_doctor(machine)
    _assert_drops_link_local_frames(machine, peer)

    # On a slow machine the filters are about to expire. The router replaces them after a capture.
    machine.run("ip link set weave promisc on")
    until(lambda: machine.run(_COUNT_BUSY_FILTERS) == "0", SETTLE_S, "a capture ends the shortcut")
    machine.run("ip link set weave promisc off")
    _wait_for_shortcut(machine, ping)
    machine.run(f"iptables -t mangle -A FORWARD -d {far} -j DROP")
    until(lambda: machine.sh(ping).status, SETTLE_S, "the rule applies")
    assert "-t mangle -A FORWARD" in _ask_doctor(machine)


def _wait_for_shortcut(machine: Machine, ping: str) -> None:
    until(lambda: machine.run(ping) and machine.run(_COUNT_BUSY_FILTERS) == "2", SETTLE_S, "both directions")


def _assert_drops_link_local_frames(machine: Machine, peer: LabHost) -> None:
    """Send a frame to the last link-local address and to the next one. The peer learns what arrives."""
    for last in ("0f", "10"):
        frame = f'bytes.fromhex("0180c20000{last} 02deadbeef{last} 88b6") + bytes(46)'
        send = f'socket.socket(socket.AF_PACKET, socket.SOCK_RAW).sendto({frame}, ("weave-vxlan", 0))'
        machine.run(f"python3 -c 'import socket; {send}'")
    until(lambda: "02:de:ad:be:ef:10" in peer.run("bridge fdb show"), SETTLE_S, "other multicast arrives")
    assert "02:de:ad:be:ef:0f" not in peer.run("bridge fdb show")


def _ask_doctor(machine: Machine) -> str:
    findings = json.loads(machine.sh("weave doctor -o json", timeout=300).stdout)["data"]["findings"]
    return str([finding for finding in findings if finding["code"] == "connections.shortcut"])
