"""Weave beside Docker's overlay, a Docker bridge and VXLAN set up by hand.

    python -m tests.bench.bench_compare [--engine 28.5] [--br-netfilter] [--chart docs/benchmarks.svg]

Measures CPU cost (see path_cost.py), iperf3 throughput, `docker run` and memory. The overlay has two hosts
of its own, so that it passes none of weave's firewall rules. The bridge connects two containers of one host.
Manual VXLAN connects namespaces on hosts without Docker or firewall rules.

On a kernel with WireGuard and ESP, the encrypted networks follow; `python -m tests.machines.compare` runs
those in an emulated machine. Their references are in routed_wireguard.py.

The CPU cost is the mean over all turns, from a flow's start until after its shortcut has expired and been
replaced. br_netfilter starts out turned off, and each engine decides whether to turn it on: the overlay's
hosts always filter, because they are a swarm. The router's own CPU time is not included. The figures in
docs/benchmarks.md use `--seconds 30`.
"""

from __future__ import annotations

import argparse
import pathlib
import re
import statistics
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from typing import Final

from tests.bench.chart import draw_chart
from tests.bench.container_paths import Path, manual_vxlan_path, path_in, wait_for_weave_rules
from tests.bench.docker_hosts import Hosts, launch, on_new_hosts, restore, time_on
from tests.bench.kernel_profile import profile
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_benchmark, spread
from tests.bench.path_cost import Connection, Samples, measure_costs
from tests.bench.routed_wireguard import route_docker_bridges, route_namespaces
from tests.bench.shortcut_share import FrameCounter, find_port
from tests.lab.harness import engines
from tests.lab.harness.hosts import LabHost
from weave_cli.router.datapath.shortcut.flows import LIFETIME_S

_OVERLAY, _MANUAL, _BRIDGE = "Docker's overlay", "manual VXLAN, no Docker", "Docker bridge, one host"
_ISOLATED, _BRIDGED = "weave, isolated network", "weave, no shortcut"
_ROUTED: Final = "routed WireGuard, no Docker"
_ROUTED_DOCKER: Final = "routed WireGuard, Docker"
_NETWORKS: Final = {_OVERLAY: "overlay", "weave": "weave", _ISOLATED: "isolated"}
_CAN_ENCRYPT: Final = (
    "unshare --net sh -c 'ip link add wg type wireguard && ip xfrm state add src 127.0.0.1 dst 127.0.0.1"
    f' proto esp spi 256 aead "rfc4106(gcm(aes))" 0x{"1" * 40} 128\''
)
_CANNOT_ENCRYPT: Final = "the kernel lacks WireGuard or ESP"
#: Not in /root, which lab hosts share with this machine.
_PASSWORD_FILE: Final = "/etc/weave-password"
_BR_NETFILTER: Final = "net.bridge.bridge-nf-call-iptables"
_PROFILE_S: Final = 2


@dataclass(frozen=True, kw_only=True)
class Options:
    runs: int
    seconds: int
    chart: pathlib.Path | None
    encrypted_only: bool
    br_netfilter: bool
    profile: bool


def collect(hosts: Hosts, options: Options) -> list[Row]:
    def compare(*, is_encrypted: bool) -> list[Row]:
        with ExitStack() as stack:
            return list(_compare(hosts, stack, options, is_encrypted=is_encrypted))

    can_encrypt = hosts[0].sh(_CAN_ENCRYPT).status == 0
    if options.encrypted_only:
        if not can_encrypt:
            raise BenchError(_CANNOT_ENCRYPT)
        return compare(is_encrypted=True)
    rows = compare(is_encrypted=False)
    if not can_encrypt:
        return [*rows, Row(measure="encrypted", value=f"not measured: {_CANNOT_ENCRYPT}")]
    restore(hosts)
    return [*rows, *compare(is_encrypted=True)]


def _compare(hosts: Hosts, stack: ExitStack, options: Options, *, is_encrypted: bool) -> Iterator[Row]:
    one = hosts[0]
    prefix, runs = "encrypted, " if is_encrypted else "", options.runs
    swarm = _start_docker_hosts(one, (6, 7), stack, options)
    for host in hosts:
        _restart_engine(host, options)
        host.run(f"umask 077; echo a long and random one >{_PASSWORD_FILE}")
    launch(hosts, f"--password-file={_PASSWORD_FILE}" if is_encrypted else "")
    engine_mb = _read_memory(swarm[0], "-x dockerd")
    paths = {_OVERLAY: _make_overlay(swarm, is_encrypted=is_encrypted)}
    swarm_mb = _read_memory(swarm[0], "-x dockerd") - engine_mb
    for host in hosts:
        host.run(
            "docker network create -d weave --ipam-driver weave --subnet 10.33.1.0/24"
            " -o works.weave.network=bench isolated"
        )
    references = _make_routed_paths(one, stack, options) if is_encrypted else _make_references(hosts, stack)
    for host in hosts:
        wait_for_weave_rules(host)
    paths |= {"weave": path_in(hosts, "weave"), _ISOLATED: path_in(hosts, "isolated"), **references}
    counters = {
        name: [
            stack.enter_context(closing(counter)) for counter in map(FrameCounter, hosts, paths[name].pids)
        ]
        for name in ("weave", _ISOLATED)
        if _is_filtered(one)  # otherwise there is no shortcut, and counting would slow every frame
    }
    connections = {name: path.connect(stack) for name, path in paths.items()}
    costs = measure_costs(connections, options.seconds)
    for name in ("weave", _OVERLAY, _ROUTED_DOCKER):
        if name in paths:
            yield _describe_engine(paths[name].hosts[0], name)
    for name, (near, far) in counters.items():
        bridged, total = map(sum, zip(near.read(), far.read(), strict=True))
        yield Row(
            measure=f"{prefix}frames by shortcut: {name}", value=f"{1 - bridged / total:.2%} of {total}"
        )
    for measure, samples in costs.items():
        yield from _list_costs(f"{prefix}{measure}", samples)
    if options.profile:
        for name in (_OVERLAY, "weave", *references):
            yield from _list_parts(f"{prefix}64 kB: {name}", connections[name])
    if is_encrypted:
        _check_encryption(one, swarm[0])
    elif options.chart:
        options.chart.write_text(_draw(costs))
    if runs:
        rates = alternate(runs, **{name: partial(path.gigabits, 1) for name, path in paths.items()})
        yield from _list_rows(f"{prefix}iperf3", rates, "Gbit/s")
    if runs and not is_encrypted:
        starts = {
            name: partial(time_on, paths[name].hosts[0], f"docker run --rm --net={network} busybox true")
            for name, network in (_NETWORKS | {_BRIDGE: "local"}).items()
        }
        yield from _list_rows("docker run", alternate(runs, **starts), "ms")
        yield Row(
            measure="memory (PSS) of a host: weave",
            value=f"{_read_memory(one, '-f [w]eave_cli[.]')} MB",
            baseline=f"dockerd {engine_mb} MB, and {swarm_mb} MB more as a swarm manager with an overlay",
        )


def _is_filtered(host: LabHost) -> bool:
    return host.run(f"sysctl -n {_BR_NETFILTER}") == "1"


def _describe_engine(host: LabHost, network: str) -> Row:
    version = host.run("docker version -f '{{.Server.Version}}'")
    state = "on" if _is_filtered(host) else "off"
    return Row(measure=f"hosts of {network}: Docker {version}", value=f"br_netfilter {state}")


def _start_docker_hosts(
    neighbor: LabHost, numbers: tuple[int, int], stack: ExitStack, options: Options
) -> Hosts:
    hosts = neighbor.neighbor(numbers[0]), neighbor.neighbor(numbers[1])
    for host in hosts:
        stack.callback(host.power_off)
        host.replace()
        _restart_engine(host, options)
    return hosts


def _restart_engine(host: LabHost, options: Options) -> None:
    """Set bridge filtering before the engine starts: in the shared kernel, the module is already loaded."""
    host.stop_engine()
    host.set_bridge_filter(options.br_netfilter)
    host.start_engine()


def _make_overlay(hosts: Hosts, *, is_encrypted: bool) -> Path:
    one, other = hosts
    one.run(f"docker swarm init --advertise-addr {one.ip}")
    other.run(f"docker swarm join --token {one.run('docker swarm join-token -q worker')} {one.ip}:2377")
    one.run(f"docker network create -d overlay --attachable {'--opt encrypted ' * is_encrypted}overlay")
    path = path_in(hosts, "overlay")
    for host in hosts:
        # The overlay's bridge is in a namespace of its own. On a real host, it filters if the host does.
        sysctl = f"sysctl -qw {_BR_NETFILTER}={_is_filtered(host):d}"
        host.run(f"for name in /run/docker/netns/1-*; do nsenter --net=$name {sysctl}; done")
    return path


def _check_encryption(host: LabHost, swarm_host: LabHost) -> None:
    """Raise BenchError unless the overlay has used ESP, and weave WireGuard."""
    states = swarm_host.run("ip xfrm state")
    if not re.search(r"oseq 0x0*[1-9a-f]", states):
        raise BenchError(f"the overlay has sent no ESP packets: {states}")
    connections = host.run("weave status connections")
    if not re.search(r"encrypted +wireguard", connections):
        raise BenchError(f"weave does not use WireGuard: {connections}")


def _start_plain_hosts(neighbor: LabHost, stack: ExitStack) -> Hosts:
    plain = neighbor.neighbor(8), neighbor.neighbor(9)
    for host in plain:
        stack.callback(host.power_off)
        host.run(f"sysctl -qw {_BR_NETFILTER}=0")
    return plain


def _make_routed_paths(neighbor: LabHost, stack: ExitStack, options: Options) -> dict[str, Path]:
    return {
        _ROUTED_DOCKER: route_docker_bridges(_start_docker_hosts(neighbor, (4, 5), stack, options)),
        _ROUTED: route_namespaces(_start_plain_hosts(neighbor, stack)),
    }


def _make_references(hosts: Hosts, stack: ExitStack) -> dict[str, Path]:
    one = hosts[0]
    plain = _start_plain_hosts(one, stack)
    one.run("docker network create local")
    bridged, local = _start_pair(hosts, "weave"), _start_pair((one, one), "local")
    for host, pid in zip(hosts, bridged.pids, strict=True):
        # Only addresses that the bridge has learned get a shortcut.
        port, mac = find_port(host, pid)
        host.run(f"bridge fdb replace {mac} dev {port} master static")
    manual = manual_vxlan_path(plain, one.run("cat /sys/class/net/weave/mtu"))
    return {_BRIDGED: bridged, _MANUAL: manual, _BRIDGE: local}


def _start_pair(hosts: Hosts, network: str) -> Path:
    template = f'{{{{.State.Pid}}}} {{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    command = f"docker inspect -f '{template}' $(docker run -d --init --net={network} busybox sleep 1d)"
    (near, _), (far, address) = (host.run(command).split() for host in hosts)
    return Path(hosts, (near, far), address)


def _list_rows(title: str, samples: Mapping[str, list[float]], unit: str) -> Iterator[Row]:
    for name, values in samples.items():
        ratio = paired_ratio(values, samples[_OVERLAY])
        yield Row(
            measure=f"{title}: {name}", value=spread(values, unit, 1), compared=f"{ratio:.3f} x overlay"
        )


def _list_costs(title: str, samples: Mapping[str, list[float]]) -> Iterator[Row]:
    """Compare means, because a median would hide the time that a flow spends without its shortcut."""
    for name, values in samples.items():
        ratio = sum(values) / sum(samples[_OVERLAY])
        yield Row(
            measure=f"{title}: {name}",
            value=f"{statistics.fmean(values):.1f} us",
            compared=f"{ratio:.3f} x overlay",
        )


def _list_parts(title: str, connection: Connection) -> Iterator[Row]:
    for part, functions in profile(connection.send_block, _PROFILE_S).items():
        hottest = ", ".join(f"{name} {cost:.0f}" for name, cost in functions.most_common(6))
        yield Row(measure=f"{title}: {part}", value=f"{functions.total():.1f} us", baseline=hottest)


def _draw(costs: Samples) -> str:
    groups = {
        measure: {name: sum(samples[name]) / sum(samples[_OVERLAY]) for name in (_OVERLAY, "weave", _MANUAL)}
        for measure, samples in costs.items()
    }
    return draw_chart(
        "CPU time between containers of two hosts (lower is better)", groups, highlighted="weave"
    )


def _read_memory(host: LabHost, selection: str) -> int:
    """Return the PSS in MB of the processes that `pgrep` selects."""
    lines = host.run(f"for pid in $(set -f; pgrep {selection}); do grep ^Pss: /proc/$pid/smaps_rollup; done")
    return sum(int(line.split()[1]) for line in lines.splitlines()) // 1024


if __name__ == "__main__":
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=5, help="of iperf3 and docker run; 0: CPU cost only")
    parser.add_argument("--chart", type=pathlib.Path, help="write the CPU cost as SVG")
    parser.add_argument("--seconds", type=int, default=int(LIFETIME_S) + 20, help="how long each flow lasts")
    parser.add_argument("--engine", default=engines.INSTALLED, help="the version of Docker")
    parser.add_argument("--br-netfilter", action="store_true", help="turn it on from the start")
    parser.add_argument("--encrypted-only", action="store_true", help="skip the unencrypted networks")
    parser.add_argument("--profile", action="store_true", help="divide the cost of 64 kB; needs a single CPU")
    parser.add_argument("--image-cache", type=pathlib.Path, help="a directory that keeps the hosts' images")
    arguments = vars(parser.parse_args())
    if arguments["seconds"] < 1:
        parser.error("--seconds must be at least 1")
    image_cache, engine = arguments.pop("image_cache"), arguments.pop("engine")
    run_benchmark(partial(on_new_hosts, partial(collect, options=Options(**arguments)), image_cache, engine))
