"""A container that restarts with the same address, on either host, is reachable immediately.

Containers on both hosts ping it continuously. With `-s`, the tests print how long the other host kept its MAC
address after each kind of stop, and how soon both clients reached it after each kind of start.
"""

from __future__ import annotations

import ipaddress
import itertools
import sys
import time
from collections.abc import Callable
from typing import Final

import pytest

from tests.lab.checks import until
from tests.lab.dns_client import a, ask
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import address, launch_joined, report
from tests.lab.queries import enter

TwoHosts = tuple[LabHost, LabHost]

#: Stale ARP entries would cause 20 to 50 s of delay; on an idle machine it takes 0.1 s.
_LIMIT_S: Final = 5.0
#: A host that loses power sends no notice; on an idle machine its peers detect that within 2.5 s.
_POWER_LOSS_LIMIT_S: Final = 10.0

#: All times are of the machine's uptime, the same clock on all hosts of the lab.
_BEGIN: Final = 'cut -d" " -f1 /proc/uptime >/began'
_PING: Final = "ping -i 0.1 $0 | while read -r line; do read -r now _ </proc/uptime; echo $now $line; done"
_SERVE: Final = f"busybox sh -c '{_BEGIN}; exec sleep 1d'"

_OVERLAYS: Final = {"vxlan": "", "sealed": "--password=secret"}


def _cases(*usual: str) -> pytest.MarkDecorator:
    """Run the test with this overlay and network in `make test-all`, and with the others in `make night`."""
    return pytest.mark.parametrize(
        ("overlay", "network"),
        [
            pytest.param(*case, marks=() if case == usual else pytest.mark.night)
            for case in itertools.product(_OVERLAYS, ("weave", "shop"))
        ],
    )


class MovingContainer:
    """Container `db` on a two-host network, and the clients that ping it."""

    def __init__(self, hosts: TwoHosts, network: str) -> None:
        self._hosts = hosts
        self._network = network
        hosts[0].run(f"docker run -d --init --name probe --net={network} busybox sleep 1d")
        shown = hosts[0].run(
            f"docker inspect -f '{{{{.NetworkSettings.Networks.{network}.IPAddress}}}}' probe"
        )
        hosts[0].run("docker rm -f probe")
        #: High enough that no container without `--ip` gets it when the engine starts them all at once.
        self.ip = ipaddress.ip_address(shown) + 50
        self.run(hosts[0])
        for host in hosts:
            self.watch(host)

    def run(self, host: LabHost, options: str = "") -> None:
        """Run `db` with its address."""
        options = f"--name db --net={self._network} --ip {self.ip} {options}"
        host.run(f"docker run -d --init --restart=always {options} {_SERVE}")

    def end(self, host: LabHost, command: str) -> None:
        """Stop `db` with the command, and assert that the other host soon forgets its MAC address."""
        mac = host.run("docker exec db sh -c 'cat /sys/class/net/ethwe*/address'")
        (other,) = (lab_host for lab_host in self._hosts if lab_host is not host)
        assert _has_fdb_entry(other, mac), "the MAC address was learned"
        host.run(command)
        _assert_within(lambda: not _has_fdb_entry(other, mac), _LIMIT_S, f"{command}: forgotten")

    def connect(self, host: LabHost) -> None:
        """Reconnect `db` to its network."""
        host.run(f"docker exec db sh -c '{_BEGIN}'")
        host.run(f"docker network connect --ip {self.ip} {self._network} db")

    def watch(self, host: LabHost) -> None:
        """Start a container on the host that pings `db` continuously."""
        host.run(
            f"docker run -d --init --restart=always --name client --net={self._network}"
            f" busybox sh -c '{_BEGIN}; {_PING}' {self.ip}"
        )
        until(lambda: len(_reply_times(host)) > 3, 60, f"the container on {host.name} reaches db")

    def is_reached(self, host: LabHost, way: str) -> None:
        """Assert that all clients reach `db`, which runs on `host`, soon after it started."""
        began = _start_time(host, "db")
        since = {
            lab_host: max(began, _start_time(lab_host, "client"))
            for lab_host in self._hosts
            if lab_host.is_on
        }
        took = [_first_reply(lab_host, start) - start for lab_host, start in since.items()]
        sys.stdout.write(f"\n{way}: reached after {', '.join(f'{seconds:.2f}' for seconds in took)} s")
        assert max(took) < _LIMIT_S, f"{way}: {took}"


def _has_fdb_entry(host: LabHost, mac: str) -> bool:
    """Whether any of its bridges or VXLAN devices has an entry for the MAC address."""
    return mac in host.run("bridge fdb show")


def _assert_within(condition: Callable[[], bool], limit_s: float, what: str) -> None:
    """Wait for the condition, print the time it took, and assert that it is within the limit."""
    began = time.monotonic()
    until(condition, 90, what, every=0.05)
    took = time.monotonic() - began
    sys.stdout.write(f"\n{what} after {took:.2f} s")
    assert took < limit_s, what


def _start_time(host: LabHost, container: str) -> float:
    """Docker returns before the container's shell has written the file."""
    read = f"{enter(host, container)} cat /began"
    return float(until(lambda: host.run(read), 30, f"{container} has recorded its start"))


def _has_restarted(host: LabHost, container: str, since: float) -> bool:
    """Whether the container started after `since`. Raises CommandError unless it is running."""
    return float(host.run(f"{enter(host, container)} cat /began") or 0) > since


def _reply_times(host: LabHost) -> list[float]:
    """The times at which the host's client received ping replies."""
    output = host.run("docker logs --tail 2000 client")
    return [float(line.split()[0]) for line in output.splitlines() if " seq=" in line]


def _first_reply(host: LabHost, since: float) -> float:
    def find() -> float | None:
        return next((at for at in _reply_times(host) if at >= since), None)

    reply_time = until(find, 90, f"the container on {host.name} reaches db again")
    assert reply_time is not None
    return reply_time


def _launch(hosts: TwoHosts, overlay: str, network: str) -> None:
    """Connect both hosts, and create the network unless it is the automatic one."""
    launch_joined(hosts, _OVERLAYS[overlay])
    if network != "weave":
        hosts[0].run(f"weave network create {network}")
        until(lambda: network in hosts[1].run("docker network ls"), 30, "both hosts have the network")


@_cases("vxlan", "weave")
def test_a_container_that_comes_back_is_reached_at_once(
    two_hosts: TwoHosts, overlay: str, network: str
) -> None:
    host1, host2 = two_hosts
    _launch(two_hosts, overlay, network)
    db = MovingContainer(two_hosts, network)

    host1.run("docker restart db")
    db.is_reached(host1, "restart")
    db.end(host1, "docker stop db")
    host1.run("docker start db")
    db.is_reached(host1, "start")
    db.end(host1, "docker rm -f db")
    db.run(host1)
    db.is_reached(host1, "run")
    db.end(host1, f"docker network disconnect {network} db")
    db.connect(host1)
    db.is_reached(host1, "connect")
    began = _start_time(host1, "db")
    host1.run("kill -KILL $(docker inspect -f '{{.State.Pid}}' db)")
    until(lambda: _has_restarted(host1, "db", began), 30, "Docker started it again")
    db.is_reached(host1, "crash and restart policy")

    db.end(host1, "docker rm -f db")
    db.run(host2)
    db.is_reached(host2, "run on the other host")
    db.end(host2, "docker rm -f db")
    db.run(host1, "--mac-address 02:00:00:00:00:99")
    db.is_reached(host1, "run with another MAC address")
    db.end(host1, "docker rm -f db")
    db.run(host1)
    db.is_reached(host1, "run with its own MAC address again")

    began = _start_time(host1, "db")
    host1.restart_engine()
    until(lambda: all(_has_restarted(host1, name, began) for name in ("db", "client")), 60, "both run again")
    db.is_reached(host1, "restart of the engine")

    host1.power_off()
    host2.run("weave rmpeer host1")
    db.run(host2)
    db.is_reached(host2, "after the other host lost power")
    host1.replace()  # its containers would try to start with addresses that it has lost


@_cases("sealed", "shop")
def test_a_host_that_loses_power_is_forgotten_at_once(
    lab: Lab, two_hosts: TwoHosts, overlay: str, network: str
) -> None:
    """Simulated by cutting the link, which looks the same to the other host and is reversible."""
    host1, host2 = two_hosts
    _launch(two_hosts, overlay, network)
    db = MovingContainer(two_hosts, network)
    host2.run(
        f"docker run -d --init --name db2 --net={network} --network-alias www.weave.local busybox sleep 1d"
    )
    host1.run(
        f"docker run -d --init --name db1 --net={network} --network-alias www.weave.local busybox sleep 1d"
    )
    addresses = [address(host, name) for host, name in ((host1, "db1"), (host2, "db2"))]

    def resolves_to(name: str, *wanted: str) -> bool:
        return ask(host2, a(f"{name}.weave.local.")) == [("NOERROR", sorted(wanted))]

    until(lambda: resolves_to("www", *addresses), 30, "both containers have the name")
    mac = host1.run("docker exec db sh -c 'cat /sys/class/net/ethwe*/address'")
    assert _has_fdb_entry(host2, mac), "the MAC address was learned"
    ended = report(host2)["Router"]["TerminationCount"]

    lab.cut(host1)
    _assert_within(
        lambda: not _has_fdb_entry(host2, mac) and resolves_to("www", addresses[1]),
        _POWER_LOSS_LIMIT_S,
        "its host lost power: forgotten",
    )
    assert resolves_to("db", str(db.ip)), "the only address of a name stays"

    lab.heal(host1)
    began = time.monotonic()
    until(lambda: resolves_to("www", *addresses), 60, "weaveDNS answers with the host's containers again")
    until(lambda: _has_fdb_entry(host2, mac), 60, "the container is reached again")
    sys.stdout.write(f"\nits host is back: known again after {time.monotonic() - began:.2f} s")
    assert report(host2)["Router"]["TerminationCount"] == ended, "the connection survived"
