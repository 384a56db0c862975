"""Nothing bypasses the tunnel: not another VPN, a local user or a flushed firewall.

The host's own broadcasts stay out of it.
"""

from __future__ import annotations

from pathlib import Path

from tests.kernel.harness.forged_frames import is_delivered, socket_of
from tests.kernel.harness.namespaces import udp_socket
from tests.machines.wireguard.hosts import EchoSession, Host, report, run, three_hosts, wait
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.vxlan.wireguard import tunnel_address


def start_another_vpn(one: Host, two: Host) -> None:
    """Run wg-quick with a default route; it puts its routing rules before all existing ones."""
    configuration = Path("/run/office.conf")
    configuration.touch(mode=0o600)
    configuration.write_text(
        f"[Interface]\nAddress = 10.7.0.2/24\nPrivateKey = {run('wg genkey')}"
        "[Peer]\nAllowedIPs = 0.0.0.0/0\nEndpoint = 10.9.0.254:51820\n"
        f"PublicKey = {run('wg genkey | wg pubkey')}"
    )
    there = f"ip netns exec {one.name}"
    run(f"{there} iptables -t mangle -A POSTROUTING -o office -p udp --dport 6784:6785")
    session = EchoSession(one, two)
    for _ in range(2):
        run(f"{there} wg-quick up {configuration}")
        assert " dev office " in run(f"{there} ip route get 10.6.0.1")
        wait(lambda: one.reaches(two), "containers reach each other while wg-quick is up", 30)
        one.wait_for("wireguard", two)
        run(f"{there} wg-quick down {configuration}")
    session.end()
    counted = run(f"{there} iptables -t mangle -v -S POSTROUTING 1")
    assert " -c 0 0" in counted, f"frames went into the other VPN: {counted}"


def broadcast_with_trusted_subnets(one: Host, two: Host) -> None:
    """The other host is not trusted, so frames for it need the routing rule that matches by destination."""
    one.start(trusted="10.7.0.0/24")
    one.wait_for("wireguard", two)
    wait(lambda: one.reaches(two), "containers reach each other with trusted subnets", 30)
    run(f"ip -n {one.name} route add default via {two.address}")
    with udp_socket(one.name) as sender, udp_socket(two.name, port=9) as receiver:
        sender.sendto(b"wake up", ("255.255.255.255", 9))
        assert receiver.recv(100) == b"wake up"
    report("a broadcast reaches the LAN")
    run(f"ip -n {one.name} route del default")
    one.start()
    one.wait_for("wireguard", two)
    two.wait_for("wireguard", one)
    wait(lambda: one.reaches(two), "containers reach each other without trusted subnets", 30)
    assert "240.0.0.0/4" not in run(f"ip -n {one.name} rule")


def forge_frames(one: Host, two: Host) -> None:
    here, there = (tunnel_address(PeerName(0x7A0000000000 + host.number)) for host in (one, two))
    reached = [
        is_delivered(socket_of(user, one.name, here), (there, 6785), two.container) for user in (0, 65534)
    ]
    assert reached == [True, False], f"root and nobody send into the tunnel: {reached}"
    two.stop()
    run(f"ip netns exec {two.name} nft flush ruleset")
    run(f"ip -n nat route add {there} via {two.address}")
    for address in (two.address, there):
        assert not is_delivered(socket_of(0, "nat"), (address, 6785), two.container), f"{address} is open"
    assert one.reaches(two), "the tunnel is blocked"
    report("no forged frame arrives")


if __name__ == "__main__":
    with three_hosts() as (first, second, _):
        first.start()
        second.start(first)
        first.wait_for("wireguard", second)
        second.wait_for("wireguard", first)
        first.add_container()
        second.add_container()
        start_another_vpn(first, second)
        broadcast_with_trusted_subnets(first, second)
        forge_frames(first, second)
