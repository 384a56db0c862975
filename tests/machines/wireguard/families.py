"""The tunnel between a host with both address families, one with IPv6 only and one with IPv4 only."""

from __future__ import annotations

from tests.machines.wireguard.hosts import Capture, EchoSession, Host, report, run, three_hosts, wait

_PATTERN = b"secret!!"


def connect(both: Host, new: Host, old: Host) -> None:
    run(f"ip -n {new.name} -4 address flush dev eth0")
    for host in (both, new):
        run(f"ip -n {host.name} address add 2001:db8::{host.number}/64 dev eth0 nodad")
    both.start()
    old.start(both)
    old.wait_for("wireguard", both)
    both.address, new.address = "[2001:db8::1]", "[2001:db8::2]"
    new.start(both)
    new.wait_for("wireguard", both)
    both.wait_for("wireguard", new, old)
    mtu = f"ip netns exec {old.name} cat /sys/class/net/weave/mtu"
    wait(lambda: int(run(mtu)) == 1370, "the host without IPv6 has lowered its MTU for IPv6 headers")
    for host in (both, new, old):
        host.add_container()
        run(f"ip -n {host.container} address add fd00::{host.number}/64 dev eth0 nodad")
    wait(lambda: new.reaches(old), "hosts without a common family reach each other")


def check_no_cleartext(both: Host, new: Host, old: Host) -> None:
    capture = Capture()
    for near, far in ((both, new), (new, both), (old, both)):
        for size, target in ((1342, f"10.32.0.{far.number}"), (1322, f"fd00::{far.number}")):
            largest = f"-p {_PATTERN.hex()} -s {size} -M do"
            run(f"ip netns exec {near.container} ping -c 3 -i 0.2 -W 20 {largest} {target}")
    run(
        f"ip netns exec {old.container} ping -c 3 -i 0.5 -W 20 -p {_PATTERN.hex()} -s 3000 fd00::{new.number}"
    )
    packets = capture.end()
    by_ipv6 = [packet for packet in packets if packet[12:14] == b"\x86\xdd"]
    assert sum(packet[56:58] == (6784).to_bytes(2, "big") for packet in by_ipv6) >= 24
    assert not any(part in packet for packet in packets for part in (_PATTERN, b"host2"))
    assert "path_mtu" not in both.request("status/connections")
    report(f"{len(packets)} packets between the hosts, {len(by_ipv6)} of IPv6, no cleartext")


def restart_under_traffic(both: Host, new: Host) -> None:
    session = EchoSession(both, new)
    new.start(both)
    new.wait_for("wireguard", both)
    session.end()


if __name__ == "__main__":
    with three_hosts() as hosts:
        connect(*hosts)
        check_no_cleartext(*hosts)
        restart_under_traffic(*hosts[:2])
