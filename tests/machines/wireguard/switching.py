"""Hosts switch between `sleeve` and `wireguard` during a TCP connection, and nothing is sent in cleartext.

The WireGuard module is blocked at first.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tests.machines.wireguard.hosts import Capture, EchoSession, Host, report, run, three_hosts

#: kmod reads it like /etc/modprobe.d.
_BLOCKED_MODULE: Final = Path("/run/modprobe.d/no-wireguard.conf")
#: The ping payload that containers send each other.
_PATTERN: Final = b"secret!!"


def switch_under_traffic(one: Host, two: Host, three: Host) -> None:
    """Force switches by loading the module late and by blocking a port temporarily."""
    one.start()
    two.start(one)
    three.start(one, two)
    one.wait_for("sleeve", two, three)
    two.wait_for("sleeve", one, three)
    assert "this kernel has no WireGuard" in one.request("status/connections")
    for host in (one, two, three):
        host.add_container()
    session = EchoSession(one, two)

    _BLOCKED_MODULE.unlink()
    one.start()
    two.start(one)
    one.wait_for("wireguard", two)
    one.wait_for("sleeve", three)

    run("ip netns exec host2 iptables -I INPUT -p udp --dport 6784 -j DROP")
    one.wait_for("sleeve", two)
    run("ip netns exec host2 iptables -D INPUT -p udp --dport 6784 -j DROP")
    one.wait_for("wireguard", two)

    three.start(one, two)
    three.wait_for("wireguard", one, two)
    two.wait_for("wireguard", one, three)
    session.end()


def check_no_cleartext(one: Host, two: Host, three: Host) -> None:
    """Check that neither payloads nor identities appear in cleartext."""
    capture = Capture()
    for near, far in ((one, two), (one, three), (three, two)):
        largest = f"-p {_PATTERN.hex()} -s 1362 -M do"
        run(f"ip netns exec {near.container} ping -c 3 -i 0.2 -W 20 {largest} 10.32.0.{far.number}")
    packets = capture.end()
    assert sum(packet[36:38] == (6784).to_bytes(2, "big") for packet in packets) >= 18
    clear = (_PATTERN, b"host2", bytes((10, 32, 0, 1)))
    assert not any(part in packet for packet in packets for part in clear)
    report(f"{len(packets)} packets between the hosts, no cleartext")


def take_device_down(one: Host, two: Host, three: Host) -> None:
    """Without the device, no cleartext leaves the tunnel address, and the router soon restores it."""
    source = "$(ip -n host1 -o -4 address show weave-wg | awk '{print $4}' | cut -d/ -f1)"
    run(f"ip -n host1 link set weave-wg down; ! ip -n host1 route get 240.0.0.1 from {source}")
    one.wait_for("wireguard", two, three)


if __name__ == "__main__":
    _BLOCKED_MODULE.parent.mkdir(exist_ok=True)
    _BLOCKED_MODULE.write_text("install wireguard /bin/false\n")
    with three_hosts() as hosts:
        switch_under_traffic(*hosts)
        check_no_cleartext(*hosts)
        take_device_down(*hosts)
