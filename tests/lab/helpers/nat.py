"""Puts a lab host behind a NAT that accepts no connection. The switch is the NAT."""

from __future__ import annotations

import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from tests.lab.harness.hosts import Lab, LabHost

Hide = Callable[..., None]


@contextmanager
def translating(lab: Lab) -> Iterator[Hide]:
    """Yield `hide(home, *servers)`, after which only home can connect to the servers, until it reboots."""
    gateway = lab.switch.address(254)

    def on_switch(command: str) -> None:
        subprocess.run(["ip", "netns", "exec", lab.switch.namespace, "bash", "-c", command], check=True)

    def hide(home: LabHost, *servers: LabHost) -> None:
        for server in servers:
            home.run(f"ip route add {server.ip} via {gateway}")
            undo.callback(home.sh, f"ip route del {server.ip}")
            rule = f"INPUT -t mangle -s {server.ip} -m conntrack --ctstate NEW -j DROP"
            home.run(f"iptables -w -I {rule}")
            undo.callback(home.sh, f"iptables -w -D {rule}")

    with ExitStack() as undo:
        on_switch("ip neighbour flush all")  # a host that an earlier test has replaced has a new MAC address
        on_switch("sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,br0}.send_redirects=0")
        undo.callback(on_switch, "sysctl -qw net.ipv4.ip_forward=0 net.ipv4.conf.{all,br0}.send_redirects=1")
        for rule in ("POSTROUTING -t nat -j MASQUERADE", "INPUT -j DROP"):
            on_switch(f"iptables -w -A {rule}")
            undo.callback(on_switch, f"iptables -w -D {rule}")
        yield hide
