"""One traffic check for all paths, on lab hosts and on whole machines.

It sends each kind of traffic in traffic_probe.py in both directions, as root and as another user, through
the bridge and, on hosts that filter bridges, through the shortcut. No packet may be lost.
"""

from __future__ import annotations

import json
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from tests.lab.datapath import traffic_probe
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once

_PROGRAM = Path(traffic_probe.__file__).read_text()
#: Sleeve's MTU can be lower than the containers', and path MTU discovery then costs a datagram.
_USUAL = tuple(kind for kind in traffic_probe.KINDS if kind != "sizes")
_REPORT = "curl -fsS -H 'Accept: application/json' 127.0.0.1:6784/report"
_TIMEOUT_S = 240
#: Each round of pings takes two seconds.
_MAX_ROUNDS = 30


@dataclass(frozen=True)
class Endpoint:
    """An address of a container or, without `pid`, of an exposed host."""

    host: Any
    address: str
    pid: str = ""
    port: str = ""
    bridge: str = ""

    def run(self, command, stdin=""):
        """Run a program of the host in the endpoint's network namespace."""
        enter = f"nsenter -t {self.pid} -n " if self.pid else ""
        return self.host.run(enter + command, stdin=stdin, timeout=_TIMEOUT_S)

    def is_filtered(self):
        return "1" in self.host.sh("cat /proc/sys/net/bridge/bridge-nf-call-ip*tables").stdout

    def has_shortcut(self):
        return "mirred" in self.host.run(f"tc filter show dev {self.port} ingress pref 65530")


def find_endpoint(host, container, *, ipv6=False):
    """Describe a container that is on one network of the plugin."""
    (details,) = json.loads(host.run(f"docker inspect {container}"))
    (network,) = details["NetworkSettings"]["Networks"].values()
    pid = str(details["State"]["Pid"])
    inside = json.loads(host.run(f"nsenter -t {pid} -n ip -j link"))
    (index,) = (link["link_index"] for link in inside if link["ifname"].startswith("ethwe"))
    (port,) = (link for link in json.loads(host.run("ip -j link")) if link["ifindex"] == index)
    address = network["GlobalIPv6Address" if ipv6 else "IPAddress"]
    return Endpoint(host, address, pid, port["ifname"], port["master"])


def check_traffic(one, two, *, has_shortcut=True, with_sizes=False):
    """Check the path between two containers. Only VXLAN and WireGuard have a shortcut."""
    with _serving(one, two), ExitStack() as stack:
        for end in (one, two) if has_shortcut else ():
            stack.enter_context(_without_shortcut(end) if end.is_filtered() else _needing_no_shortcut(end))
        _wait_for_path(one, two)
        _exchange(one, two, _list_kinds(with_sizes), "through the bridge")
    if has_shortcut and one.is_filtered() and two.is_filtered():
        check_shortcut(one, two, with_sizes=with_sizes)


def check_shortcut(one, two, *, with_sizes=False):
    """Check the path between two containers on hosts that filter bridges."""
    with _serving(one, two):
        _wait_for_path(one, two)
        for _ in range(_MAX_ROUNDS):
            _exchange(one, two, ["ping"], "while the shortcut starts")
            if one.has_shortcut() and two.has_shortcut():
                break
        else:
            raise AssertionError("the shortcut does not start")
        _exchange(one, two, _list_kinds(with_sizes), "through the shortcut")


def _list_kinds(with_sizes):
    return (*_USUAL, "sizes") if with_sizes else _USUAL


def check_sizes(one, two):
    """Check datagrams of all sizes and a download, in both directions."""
    with _serving(two), _serving(one):
        _wait_for_path(one, two)
        _exchange(one, two, ["sizes", "download"], "with large packets")


def check_sizes_from_host(host, container):
    """Check datagrams of all sizes from an exposed host, and their echoes."""
    with _serving(container):
        _wait_for_path(host, container)
        failures = _send(host, container, ["sizes"])
    assert not failures, failures


def check_exposure(host, container):
    """Check the path from an exposed host, which takes no part in multicast, to a container."""
    with _serving(container):
        _wait_for_path(host, container)
        failures = _send(host, container, [kind for kind in _USUAL if kind != "multicast"])
    assert not failures, failures


def _wait_for_path(source, target):
    source.run(f"sh -c 'for attempt in $(seq 60); do ping -qc1 -W1 {target.address} && exit; done; false'")


def _send(source, target, kinds):
    output = source.run(f"python3 -IS - send {source.address} {target.address} {' '.join(kinds)}", _PROGRAM)
    return [f"{source.host.name} to {target.address}: {line}" for line in output.splitlines()]


def _exchange(one, two, kinds, when):
    there, back = at_once(partial(_send, one, two, kinds), partial(_send, two, one, kinds))
    assert not there + back, "\n".join([f"{when}:", *there, *back])


@contextmanager
def _serving(*endpoints):
    with ExitStack() as stack:
        for endpoint in endpoints:
            pid = endpoint.run(f"python3 -IS - serve {endpoint.address}", _PROGRAM)
            stack.callback(endpoint.host.run, f"kill {pid}")
        yield


@contextmanager
def _needing_no_shortcut(endpoint):
    """The router takes some seconds to notice that bridge filtering has been turned off."""
    until(lambda: "IsUnneeded" in endpoint.host.run(_REPORT), _TIMEOUT_S, "the shortcut ends", every=1)
    yield
    assert not endpoint.has_shortcut()


@contextmanager
def _without_shortcut(endpoint):
    """The router adds no shortcut around a bridge that filters, even if only the other address family.

    A capture alone would not do: the bridge then forwards copies of frames, which have no owner.
    """
    option = "nf_call_iptables" if ":" in endpoint.address else "nf_call_ip6tables"
    change = f"ip link set {endpoint.bridge} type bridge {option}"
    endpoint.host.run(f"{change} 1")
    # The router reads that option when it sees a new flow. A capture removes the existing ones.
    endpoint.host.run(f"ip link set {endpoint.bridge} promisc on")
    try:
        until(lambda: not endpoint.has_shortcut(), _TIMEOUT_S, "the shortcut ends", every=1)
        endpoint.host.run(f"ip link set {endpoint.bridge} promisc off")
        yield
        assert not endpoint.has_shortcut()
    finally:
        endpoint.host.run(f"{change} 0")
