"""Weave beside Docker's overlay, a Docker bridge and VXLAN set up by hand.

    python -m tests.bench.bench_compare [--chart docs/benchmarks.svg] [--runs 5] [--encrypted-only]

Measures CPU cost (see path_cost.py), iperf3 throughput, `docker run` and memory. Docker's networks and weave
share two hosts; the bridge connects two containers of one host. Manual VXLAN connects namespaces on hosts
without Docker or firewall rules. On a kernel with WireGuard and ESP, the encrypted networks follow;
`python -m tests.machines.compare` runs those in an emulated machine.
"""

from __future__ import annotations

import argparse
import pathlib
import re
import statistics
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack
from functools import partial
from typing import Final

from tests.bench.bench_overlay import Path, manual_vxlan_path, path_in, wait_for_weave_rules
from tests.bench.chart import draw_chart
from tests.bench.docker_hosts import Hosts, launch, on_new_hosts, restore, time_on
from tests.bench.measure import BenchError, Row, alternate, paired_ratio, run_benchmark, spread
from tests.bench.path_cost import SLICES, Connection, Samples, measure_costs
from tests.lab.checks import until
from tests.lab.hosts import LabHost

_OVERLAY, _MANUAL, _BRIDGE = "Docker's overlay", "manual VXLAN, no Docker", "Docker bridge, one host"
_ISOLATED, _BRIDGED = "weave, isolated network", "weave, no shortcut"
_NETWORKS: Final = {_OVERLAY: "overlay", "weave": "weave", _ISOLATED: "isolated"}
#: The highest cost of weave, as a multiple of the overlay's.
_TARGETS: Final = {"round trip": 0.90, "64 kB": 0.95, "new connection": 0.95}
_CAN_ENCRYPT: Final = (
    "unshare --net sh -c 'ip link add wg type wireguard && ip xfrm state add src 127.0.0.1 dst 127.0.0.1"
    f' proto esp spi 256 aead "rfc4106(gcm(aes))" 0x{"1" * 40} 128\''
)
_CANNOT_ENCRYPT: Final = "the kernel lacks WireGuard or ESP"
#: Not in /root, which lab hosts share with this machine.
_PASSWORD_FILE: Final = "/etc/weave-password"


def collect(
    hosts: Hosts, *, runs: int, slices: int, chart: pathlib.Path | None, encrypted_only: bool
) -> list[Row]:
    def compare(*, is_encrypted: bool) -> list[Row]:
        with ExitStack() as stack:
            return list(
                _compare(hosts, stack, runs=runs, slices=slices, chart=chart, is_encrypted=is_encrypted)
            )

    can_encrypt = hosts[0].sh(_CAN_ENCRYPT).status == 0
    if encrypted_only:
        if not can_encrypt:
            raise BenchError(_CANNOT_ENCRYPT)
        return compare(is_encrypted=True)
    rows = compare(is_encrypted=False)
    if not can_encrypt:
        return [*rows, Row(measure="encrypted", value=f"not measured: {_CANNOT_ENCRYPT}")]
    restore(hosts)
    return [*rows, *compare(is_encrypted=True)]


def _compare(
    hosts: Hosts, stack: ExitStack, *, runs: int, slices: int, chart: pathlib.Path | None, is_encrypted: bool
) -> Iterator[Row]:
    one, other = hosts
    prefix = "encrypted, " if is_encrypted else ""
    engine_mb = _read_memory(one, "-x dockerd")
    one.run(f"docker swarm init --advertise-addr {one.ip}")
    other.run(f"docker swarm join --token {one.run('docker swarm join-token -q worker')} {one.ip}:2377")
    for host in hosts:
        stack.callback(host.run, "docker swarm leave --force")
    one.run(f"docker network create -d overlay --attachable {'--opt encrypted ' * is_encrypted}overlay")
    paths = {_OVERLAY: path_in(hosts, "overlay")}
    swarm_mb = _read_memory(one, "-x dockerd") - engine_mb
    for host in hosts:
        host.run(f"umask 077; echo a long and random one >{_PASSWORD_FILE}")
    launch(hosts, f"--password-file={_PASSWORD_FILE}" if is_encrypted else "")
    for host in hosts:
        host.run(
            "docker network create -d weave --ipam-driver weave --subnet 10.33.1.0/24"
            " -o works.weave.network=bench isolated"
        )
    paths |= {"weave": path_in(hosts, "weave"), _ISOLATED: path_in(hosts, "isolated")}
    if not is_encrypted:
        paths |= _make_references(hosts, stack)
    for host in hosts:
        wait_for_weave_rules(host)
    connections = {name: _connect(path, stack) for name, path in paths.items()}

    for enabled, label in ((0, "without"), (1, "with")):
        for host in hosts:
            # The overlay's bridge is in a namespace of its own.
            sysctl = f"sysctl -qw net.bridge.bridge-nf-call-iptables={enabled}"
            host.run(f"{sysctl}; for name in /run/docker/netns/1-*; do nsenter --net=$name {sysctl}; done")
        costs = _measure_with_shortcut(paths, connections, slices)
        for measure, samples in costs.items():
            title = f"{prefix}{measure}, {label} br_netfilter"
            yield from _list_rows(title, samples, "us", 0 if is_encrypted else _TARGETS[measure])
    if is_encrypted:
        _check_encryption(one)
    elif chart:
        chart.write_text(_draw(costs))
    if runs:
        rates = alternate(runs, **{name: partial(path.gigabits, 1) for name, path in paths.items()})
        yield from _list_rows(f"{prefix}iperf3", rates, "Gbit/s")
    if runs and not is_encrypted:
        starts = {
            name: partial(time_on, one, f"docker run --rm --net={network} busybox true")
            for name, network in (_NETWORKS | {_BRIDGE: "local"}).items()
        }
        yield from _list_rows("docker run", alternate(runs, **starts), "ms")
        yield Row(
            measure="memory (PSS) of a host: weave",
            value=f"{_read_memory(one, '-f [w]eave_cli[.]')} MB",
            baseline=f"dockerd {engine_mb} MB, and {swarm_mb} MB more as a swarm manager with an overlay",
        )


def _check_encryption(host: LabHost) -> None:
    """Raise BenchError unless the overlay has used ESP, and weave WireGuard."""
    states = host.run("ip xfrm state")
    if not re.search(r"oseq 0x0*[1-9a-f]", states):
        raise BenchError(f"the overlay has sent no ESP packets: {states}")
    connections = host.run("weave status connections")
    if not re.search(r"encrypted +wireguard", connections):
        raise BenchError(f"weave does not use WireGuard: {connections}")


def _make_references(hosts: Hosts, stack: ExitStack) -> dict[str, Path]:
    one = hosts[0]
    plain = one.neighbor(8), one.neighbor(9)
    for host in plain:
        stack.callback(host.power_off)
        host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=0")
    one.run("docker network create local")
    bridged, local = _start_pair(hosts, "weave"), _start_pair((one, one), "local")
    for host, pid in zip(hosts, bridged.pids, strict=True):
        # Only addresses that the bridge has learned get a shortcut.
        _, link, *_, mac, _ = (
            host.run(f"nsenter -t {pid} -n ip -br link | grep ethwe").replace("@if", " ").split()
        )
        host.run(f"bridge fdb replace {mac} dev $(ip -o link | grep -Po '^{link}: \\K\\w+') master static")
    manual = manual_vxlan_path(plain, one.run("cat /sys/class/net/weave/mtu"))
    return {_BRIDGED: bridged, _MANUAL: manual, _BRIDGE: local}


def _start_pair(hosts: Hosts, network: str) -> Path:
    template = f'{{{{.State.Pid}}}} {{{{(index .NetworkSettings.Networks "{network}").IPAddress}}}}'
    command = f"docker inspect -f '{template}' $(docker run -d --init --net={network} busybox sleep 1d)"
    (near, _), (far, address) = (host.run(command).split() for host in hosts)
    return Path(hosts, (near, far), address)


def _connect(path: Path, stack: ExitStack) -> Connection:
    near, far = (
        str(host.outside(f"/proc/{pid}/ns/net")) for host, pid in zip(path.hosts, path.pids, strict=True)
    )
    return Connection(near, far, path.target, stack)


def _measure_with_shortcut(
    paths: Mapping[str, Path], connections: Mapping[str, Connection], slices: int
) -> Samples:
    """Repeat the measurement if a filter expired during it, as each does for a few seconds in a hundred."""
    names = ("weave", _ISOLATED)
    for _ in range(3):
        for name in names:
            until(partial(_has_shortcut, paths[name], connections[name]), 60, f"{name} takes the shortcut")
        began = time.monotonic()
        costs = measure_costs(connections, slices)
        elapsed_s = int(time.monotonic() - began)
        if all(_has_shortcut(paths[name], connections[name], elapsed_s) for name in names):
            return costs
    raise BenchError("the shortcut ended during each measurement: use fewer --slices")


def _has_shortcut(path: Path, connection: Connection, min_age_s: int = 0) -> bool:
    """Whether both directions have a filter on both hosts."""
    connection.time_round_trip()
    filters = "".join(
        host.run(
            f"port=$(nsenter -t {pid} -n ip -br link | grep -Po 'ethwe\\w*@if\\K\\d+');"
            ' port=$(ip -o link | grep -Po "^$port: \\K\\w+");'
            " for device in $port $(ls /sys/class/net/$port/master/brif | grep ^weave); do"
            " tc -s filter show dev $device ingress; done"
        )
        for host, pid in zip(path.hosts, path.pids, strict=True)
    )
    ages_s = [int(age) for age in re.findall(r"installed (\d+) sec", filters)]
    return filters.count("mirred") == 4 and (not min_age_s or sum(age >= min_age_s for age in ages_s) == 4)


def _list_rows(title: str, samples: Mapping[str, list[float]], unit: str, target: float = 0) -> Iterator[Row]:
    for name, values in samples.items():
        ratio = paired_ratio(values, samples[_OVERLAY])
        has_target = bool(target) and name in ("weave", _ISOLATED)
        yield Row(
            measure=f"{title}: {name}",
            value=f"{statistics.median(values):.1f} us" if unit == "us" else spread(values, unit, 1),
            compared=f"{ratio:.3f} x overlay",
            target=f"<= {target}" if has_target else "",
            is_met=ratio <= target if has_target else None,
        )


def _draw(costs: Samples) -> str:
    groups = {
        measure: {
            name: paired_ratio(samples[name], samples[_OVERLAY]) for name in (_OVERLAY, "weave", _MANUAL)
        }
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
    parser.add_argument("--chart", type=pathlib.Path, help="write the CPU cost with br_netfilter as SVG")
    parser.add_argument("--slices", type=int, default=SLICES, help="how often the paths take turns")
    parser.add_argument("--encrypted-only", action="store_true", help="skip the unencrypted networks")
    parser.add_argument("--image-cache", type=pathlib.Path, help="a directory that keeps the hosts' images")
    options = vars(parser.parse_args())
    if options["slices"] < 1:
        parser.error("--slices must be at least 1")
    image_cache = options.pop("image_cache")
    run_benchmark(partial(on_new_hosts, partial(collect, **options), image_cache))
