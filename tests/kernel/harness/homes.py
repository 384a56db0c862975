"""Home networks: hosts on a LAN behind a masquerading gateway."""

from __future__ import annotations

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.host.netlink.interfaces import disable_transmit_offloads


class Home:
    """Every home uses 192.168.1.0/24, as real ones do."""

    def __init__(self, underlay: Underlay) -> None:
        self.gateway = gateway = underlay.host()
        self.public = gateway.address
        for command in (
            "ip link add lan up type bridge",
            "ip addr add 192.168.1.1/24 dev lan",
            "sysctl -qw net.ipv4.ip_forward=1",
            "iptables -w -t nat -A POSTROUTING -o eth0 -j MASQUERADE --random",
            "iptables -w -A INPUT -j DROP",
        ):
            gateway.run(command)

    def move_in(self, host: Host, number: int) -> None:
        """Replace the host's link with one to the LAN, where it is 192.168.1.NUMBER."""
        host.address = f"192.168.1.{number}"
        host.run("ip link del eth0")
        host.run(f"ip link add eth0 up type veth peer name p{number} netns {self.gateway.namespace}")
        self.gateway.run(f"ip link set p{number} master lan up")
        host.run(f"ip addr add {host.address}/24 dev eth0")
        host.run("ip route add default via 192.168.1.1")

    def forward_to(self, host: Host) -> None:
        # A real gateway receives complete checksums. Over veth, the inner one of a VXLAN packet is still
        # open, and NAT then corrupts the outer one. Some kernels notice that.
        uplink = f"h{self.gateway.number}"
        call_in(self.gateway.underlay.router, lambda: disable_transmit_offloads(uplink))
        for protocol in ("tcp", "udp"):
            rule = f"-i eth0 -p {protocol} --dport 6783:6784 -j DNAT --to {host.address}"
            self.gateway.run(f"iptables -w -t nat -A PREROUTING {rule}")

    def restart(self, number: int) -> None:
        """Lose all mappings, and come back with a public address that ends in this number."""
        self.public = f"10.205.{self.gateway.number}.{number}"
        for command in (
            "ip link set eth0 down",
            "ip addr flush dev eth0",
            f"ip addr add {self.public}/24 dev eth0",
            "ip link set eth0 up",
            f"ip route add default via {self.gateway.gateway}",
        ):
            self.gateway.run(command)


def share_public_address(underlay: Underlay, *homes: Home) -> None:
    """Add a provider's NAT in front of these homes."""
    for home in homes:
        underlay.run_in(underlay.router, f"iptables -w -t nat -A POSTROUTING -s {home.public} -j MASQUERADE")
