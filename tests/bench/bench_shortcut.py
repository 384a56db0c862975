"""CPU cost of the shortcut on hosts with 500 local and 5,000 remote containers, compared with one of each.

    python -m tests.bench.bench_shortcut

Hosts are namespaces without Docker, and the other containers are bridge ports and forwarding entries. As far
as the tables have room, each remote one sends to a local one and receives from the measured one. The measured
flows are added last, behind a full bucket.
"""

from __future__ import annotations

import random
import statistics
import subprocess
from contextlib import ExitStack, closing
from functools import partial
from typing import Final

from tests.bench.measure import BenchError, Row, paired_ratio, run_benchmark
from tests.bench.path_cost import Connection, measure_costs
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.lab.helpers.checks import until
from weave_cli.base.constants import VXLAN_DEVICE
from weave_cli.host.devices.port_guard import guard_port
from weave_cli.host.devices.tc_bpf import add_qdisc
from weave_cli.host.netlink.links import get_link, list_links, pack_mac
from weave_cli.router.datapath.shortcut.flows import FlowCache

_LOCAL, _REMOTE = 500, 5000
_RANDOM: Final = random.Random(1)


def collect() -> list[Row]:
    with ExitStack() as stack:
        underlay = stack.enter_context(closing(Underlay()))
        connections = {
            "bridge": _connect(underlay, stack, has_shortcut=False, is_crowded=False),
            "shortcut": _connect(underlay, stack, has_shortcut=True, is_crowded=False),
            "shortcut, crowded": _connect(underlay, stack, has_shortcut=True, is_crowded=True),
        }
        return [
            Row(
                measure=f"{measure}: {name}",
                value=f"{statistics.median(values):.1f} us",
                compared=f"{paired_ratio(values, samples['shortcut']):.3f} x shortcut",
            )
            for measure, samples in measure_costs(connections, 5).items()
            for name, values in samples.items()
        ]


def _connect(underlay: Underlay, stack: ExitStack, *, has_shortcut: bool, is_crowded: bool) -> Connection:
    hosts = underlay.host(), underlay.host()
    for host, peer in (hosts, hosts[::-1]):
        host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=0 net.ipv6.conf.default.disable_ipv6=1")
        host.run("ip link add weave up mtu 1450 type bridge")
        host.run(
            f"ip link add {VXLAN_DEVICE} up master weave mtu 1450"
            f" type vxlan id 1 dstport 6784 remote {peer.address}"
        )
    near, far = (host.container() for host in hosts)
    connection = Connection(near, far, f"10.32.{hosts[1].number}.1", stack)
    macs = [pack_mac(call_in(name, lambda: get_link("eth0").mac)) for name in (near, far)]
    for host, (own, remote) in zip(hosts if has_shortcut else (), (macs, macs[::-1]), strict=False):
        others = _add_crowd(host, own, remote) if is_crowded else []
        call_in(host.namespace, partial(_add_flows, others, [own + remote, remote + own]))
    return connection


def _add_crowd(host: Host, own: bytes, remote: bytes) -> list[bytes]:
    """Add the other containers, and return their flows."""
    macs = [b"\2" + _RANDOM.randbytes(5) for _ in range(_LOCAL + _REMOTE - 2)]
    local, remotes = macs[: _LOCAL - 1], macs[_LOCAL - 1 :]
    ports = {mac: f"vethwlx{number}" for number, mac in enumerate(local)}
    links = [
        f"link add {port} up master weave mtu 1450 type veth peer name x{port}" for port in ports.values()
    ]
    links += [f"link set x{port} up" for port in ports.values()]
    entries = [f"fdb add {mac.hex(':')} dev {ports.get(mac, VXLAN_DEVICE)} master dynamic" for mac in macs]
    _run_batch(host, "ip", links)
    until(lambda: "state disabled" not in host.run("bridge link"), 60, "all ports forward", every=1)
    _run_batch(host, "bridge", entries)
    flows = [flow for mac in remotes for flow in (_RANDOM.choice(local) + mac, mac + own)]
    # Keep room for the measured flows in their second bucket.
    return [flow for flow in flows if flow[5] not in (own[5], remote[5])]


def _run_batch(host: Host, program: str, lines: list[str]) -> None:
    subprocess.run([program, "-n", host.namespace, "-b", "-"], input="\n".join(lines).encode(), check=True)


def _add_flows(others: list[bytes], measured: list[bytes]) -> None:
    for link in list_links():
        if link.master:
            guard_port(link)
    cache, vxlan = FlowCache(), get_link(VXLAN_DEVICE).index
    add_qdisc(vxlan)
    cache.add(vxlan, others)
    if not all(cache.add(vxlan, [flow]) for flow in measured):
        raise BenchError("the measured flows got no shortcut")


if __name__ == "__main__":
    run_benchmark(collect)
