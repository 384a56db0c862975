"""The shortcut around the bridge between hosts with a password, and the fallback without its modules."""

from __future__ import annotations

import json
import re
import socket
import time
from pathlib import Path
from typing import Final

from tests.machines.wireguard.hosts import Capture, EchoSession, Host, report, run, three_hosts, wait
from weave_cli.router_api.report.shortcut import ShortcutReport

#: In the order in which the router needs them.
_MODULES: Final = ("cls_u32", "act_mirred")
#: kmod reads it like /etc/modprobe.d.
_MODULE_OPTIONS: Final = Path("/run/modprobe.d")
_PATTERN: Final = b"secret!!"
_PINGS: Final = 10
#: The shortcut is for ports that are named like the plugin's.
_PORT: Final = "vethwl1"
_BLOCK: Final = "INPUT -p udp --dport 6784 -j DROP"


def connect(one: Host, two: Host) -> None:
    one.start()
    two.start(one)
    one.wait_for("wireguard", two)
    two.wait_for("wireguard", one)
    for host in (one, two):
        host.add_container(_PORT)
    wait(lambda: one.reaches(two), "the containers are connected")


def use_bridge_without(module: str, one: Host, two: Host) -> None:
    """The router reports the obstacle, logs no warning, leaves no filter behind and loses no packet."""
    refusals = _MODULE_OPTIONS / f"{module}.refused"
    wait(refusals.exists, f"the kernel asks for {module}")
    wait(lambda: _list_obstacles(one) == _list_obstacles(two) == ["unsupported"], "both report the obstacle")
    wait(lambda: "u32" not in _show_filters(one) + _show_filters(two), "no filters are left")
    _ping(one, two)
    assert not re.search(r"WARN|ERRO|Traceback", one.log() + two.log())
    assert not Path("/sys/module", module).exists()
    report(f"without {module}: {_read_report(one)}")


def take_shortcut(one: Host, two: Host) -> None:
    """Both directions pass a filter on both hosts, and then the tunnel."""
    wait(lambda: len(_count_redirected(one, two)) == 4, "both hosts have filters for both directions")
    before = _count_redirected(one, two)
    _ping(one, two)
    after = _count_redirected(one, two)
    assert all(new - old >= _PINGS for old, new in zip(before, after, strict=True)), (before, after)
    assert not _list_obstacles(one) and not _list_obstacles(two)


def leave_blocked_port(one: Host, two: Host) -> None:
    """A filter that outlived its path would keep sending frames into the blocked tunnel."""
    run(f"ip netns exec {two.name} iptables -I {_BLOCK}")
    began = time.monotonic()
    # With a deadline, ping sends until the first reply.
    run(f"ip netns exec {one.container} ping -q -c 1 -i 0.05 -w 120 -p {_PATTERN.hex()} 10.32.0.{two.number}")
    report(f"traffic resumed {time.monotonic() - began:.1f} s after the block, on the machine's clock")
    one.wait_for("sleeve", two)
    two.wait_for("sleeve", one)
    assert not _count_redirected(one, two)
    _ping(one, two)
    run(f"ip netns exec {two.name} iptables -D {_BLOCK}")
    one.wait_for("wireguard", two)
    two.wait_for("wireguard", one)


def main(one: Host, two: Host) -> None:
    report(f"Linux {run('uname -r').strip()}")
    connect(one, two)
    session = EchoSession(one, two)
    for module in _MODULES:
        use_bridge_without(module, one, two)
        (_MODULE_OPTIONS / f"{module}.conf").unlink()
    take_shortcut(one, two)
    session.end()

    session = EchoSession(one, two)
    capture = Capture()
    take_shortcut(one, two)
    leave_blocked_port(one, two)
    take_shortcut(one, two)
    packets = capture.end()
    session.end()
    large = [packet for packet in packets if len(packet) > 1000 and packet[23] == socket.IPPROTO_UDP]
    for port in (6783, 6784):  # sleeve and WireGuard
        assert sum(packet[36:38] == port.to_bytes(2, "big") for packet in large) >= 2 * _PINGS, port
    clear = (_PATTERN, bytes((10, 32, 0, 1, 10, 32, 0, 2)), bytes((10, 32, 0, 2, 10, 32, 0, 1)))
    assert not any(part in packet for packet in packets for part in clear)
    report(f"{len(packets)} packets between the hosts, no cleartext")


def _ping(one: Host, two: Host) -> None:
    options = f"-q -c {_PINGS} -i 0.1 -W 20 -s 1000 -p {_PATTERN.hex()}"
    summary = run(f"ip netns exec {one.container} ping {options} 10.32.0.{two.number}")
    assert f" {_PINGS} received" in summary, summary


def _read_report(host: Host) -> ShortcutReport:
    whole = json.loads(host.request("report", "-H", "Accept: application/json"))
    shortcut: ShortcutReport = whole["Router"]["Shortcut"]
    return shortcut


def _list_obstacles(host: Host) -> list[str]:
    return [obstacle["Code"] for obstacle in _read_report(host)["Obstacles"]]


def _show_filters(host: Host) -> str:
    return "".join(
        run(f"tc -n {host.name} -s filter show dev {port} ingress") for port in (_PORT, "weave-vxlan")
    )


def _count_redirected(*hosts: Host) -> list[int]:
    """Return the number of packets for each filter that redirects."""
    filters = "".join(_show_filters(host) for host in hosts)
    return [int(count) for count in re.findall(r"mirred.*?Sent \d+ bytes (\d+) pkt", filters, re.DOTALL)]


if __name__ == "__main__":
    _MODULE_OPTIONS.mkdir(exist_ok=True)
    for name in _MODULES:
        refuse = f"touch {_MODULE_OPTIONS}/{name}.refused; false"
        (_MODULE_OPTIONS / f"{name}.conf").write_text(f"install {name} {refuse}\n")
    run("modprobe br_netfilter")
    with three_hosts() as hosts:
        main(*hosts[:2])
