"""Hosts on which weave keeps running from one test to the next, since a launch and a reset take seconds.

After each test, its containers, networks and volumes are removed. The hosts are used again only if daemons,
devices, rules, addresses and names are then as they were after the launch.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import Any, Final, NamedTuple

from docker.errors import DockerException

from tests.lab.harness import cleanup
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import launch_invited, launch_joined
from tests.lab.helpers.queries import ask_router

_API: Final = "curl -sf -m 10 --unix-socket /run/weave/router.sock localhost"
#: Without the devices of isolated networks, which stay for a minute, and Docker's rules for them.
_IN_KERNEL: Final = """
ls /sys/class/net | grep -E '^(weave|vethw)' | grep -vE '^weave(br|vx|tp)-'
cat /sys/class/net/weave/mtu; ip -br address show weave; ls /run/weave /run/docker/plugins
iptables-save | grep -i weave | grep -v '^:' | sort; sysctl -e net.bridge.bridge-nf-call-iptables
"""
#: For a restarted router to connect again.
_SETTLE_S: Final = 10


class MeshKind(NamedTuple):
    size: int
    is_encrypted: bool = False
    """The hosts join with invitations, and have the created network `shop`."""


class Mesh:
    """The first hosts of a lab, launched and connected."""

    def __init__(self, lab: Lab, kind: MeshKind) -> None:
        self.kind = kind
        self.hosts = lab.hosts(kind.size)
        self._networks = ("shop",) if kind.is_encrypted else ()
        if kind.is_encrypted:
            launch_invited(self.hosts)
            self.hosts[0].run("weave network create shop")
        else:
            launch_joined(self.hosts)
        self._launched = until(self._read_state, _SETTLE_S, "the daemons have registered with the router")

    def restore(self) -> bool:
        """Remove what a test has added. Returns whether the hosts are as they were after the launch."""
        with suppress(AssertionError, CommandError, DockerException, OSError):
            for host in self.hosts:
                for placement in ask_router(host, "/placement")["Placements"]:
                    host.run(f"{_API}/placement/{placement['Project']} -X DELETE")
                cleanup.remove_users_objects(host)
            return until(self._is_restored, _SETTLE_S, "the mesh is as it was", every=0.1)
        return False

    def _is_restored(self) -> bool:
        first = self.hosts[0]
        for network in ask_router(first, "/network"):
            if not network["removed"] and network["name"] not in self._networks:
                first.run(f"{_API}/network/{network['name']} -X DELETE")
        return self._read_state() == self._launched

    def _read_state(self) -> list[dict[str, Any]]:
        return [_read_host(host, has_proxy=not self.kind.is_encrypted) for host in self.hosts]


def _read_host(host: LabHost, *, has_proxy: bool) -> dict[str, Any]:
    report = ask_router(host, "/report")
    assert {"IPAM", "DNS", "Plugin"} <= report.keys()
    assert ("Proxy" in report) == has_proxy
    router = report["Router"]
    with closing(cleanup.connect(host)) as docker:
        containers = {
            (row["Names"][0], row["Command"], row["State"]) for row in cleanup.list_containers(docker)
        }
        networks = {row["Name"] for row in cleanup.list_networks(docker)} - {cleanup.GATEWAY_NETWORK}
    return {
        "containers": containers,
        "networks": networks,
        "kernel": host.run(_IN_KERNEL),
        "sections": report.keys(),
        "targets": router["Targets"],
        "connections": [(row["State"], row.get("Fallback")) for row in router["Connections"]],
        "addresses": report["IPAM"]["ActiveIPs"],
        "names": [entry["Hostname"] for entry in report["DNS"]["Entries"] or () if not entry["Tombstone"]],
    }
