"""Snapshots of the host state that weave may change, compared before the launch and after the reset."""

from __future__ import annotations

from typing import Final

from tests.lab.harness.hosts import LabHost

COMMANDS: Final = {
    "link": "ip -o link | cut -d' ' -f2",
    "address": "ip -o address show scope global | awk '{print $2, $4}'",
    "route": "ip -4 route show table all; ip -6 route show table all | grep -vE 'fe80:|ff00:|^anycast'",
    "routing rule": "ip -4 rule; ip -6 rule",
    "IPsec policy": "ip xfrm policy",
    "iptables": "iptables-save | grep -aE '^-A|^:[^ ]+ [^A]' | cut -d[ -f1",
    "ip6tables": "ip6tables-save | grep -aE '^-A|^:[^ ]+ [^A]' | cut -d[ -f1",
    # As a service, containerd listens on another random port after each restart.
    "listener": "ss -Hlntup | awk '!/containerd/ {print $1, $5}'",
    "sysctl": "cd /proc/sys/net; grep -rs . bridge ipv4/ip_* ipv[46]/conf/{all,default,eth0}; true",
    # The lock file must stay: another command may be waiting for it.
    "file": "find /etc /run /var/lib -path /var/lib/docker -prune"
    " -o -ipath '*weave*' ! -type d ! -path /run/weave.lock -print",
    "daemon.json": "awk 1 /etc/docker/daemon.json 2>/dev/null",  # adds a missing final newline
    "container": "docker ps -a --format '{{.Names}}'",
    "network": "docker network ls --format '{{.Name}}'",
    "volume": "docker volume ls -q",
}


def take_snapshot(host: LabHost) -> set[str]:
    """One line per resource, prefixed with its kind."""
    script = "\n".join(f"{{ {command}; }} | sed 's/^/{kind}: /'" for kind, command in COMMANDS.items())
    return set(host.run(script).splitlines())
