"""Hosts behind NAT join a server with the README's commands, and outlast it."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.lab.checks import wait_for_ping
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import start, wait_for_connections
from tests.lab.peers.health import wait_until_ok
from tests.sealed_overlay import sealed_overlay


@pytest.fixture
def server_and_home(lab: Lab, three_hosts: tuple[LabHost, ...]) -> Iterator[tuple[LabHost, ...]]:
    """The switch masquerades what the last two hosts send to the first."""
    gateway = lab.switch.address(254)

    def configure(*, is_on: bool) -> None:
        script = (
            f"sysctl -qw net.ipv4.ip_forward={is_on:d} net.ipv4.conf.{{all,br0}}.send_redirects={not is_on:d}"
            f" && iptables -w -t nat -{'A' if is_on else 'D'} POSTROUTING -j MASQUERADE"
        )
        subprocess.run(["ip", "netns", "exec", lab.switch.namespace, "bash", "-c", script], check=True)
        for host in three_hosts[1:]:
            host.run(f"ip route {'add' if is_on else 'del'} $HOST1 via {gateway}")

    configure(is_on=True)
    yield three_hosts
    configure(is_on=False)


def test_hosts_at_home_outlast_their_inviter(server_and_home: tuple[LabHost, ...]) -> None:
    server, one, two = server_and_home
    server.run("weave launch --encrypt", timeout=120)
    for host in (one, two):
        host.run(f"weave launch --join {server.run('weave invite -q')}", timeout=120)
    wait_for_connections(one, 2, timeout=60)
    assert "NatPeers" in server.run("weave report")
    note = f"note: the kernel of this host ({one.name}) has no WireGuard"
    assert (note in wait_until_ok(one, 3)) == (sealed_overlay() == "sleeve")

    server.run("weave reset")
    wait_until_ok(one, 2)
    for command in ("weave stop", "weave launch --resume"):
        for host in (one, two):
            host.run(command, timeout=120)
    wait_until_ok(two, 2)
    assert two.run("weave status targets") == ""
    start(one, "client")
    wait_for_ping(one, "client", start(two, "target"))
