"""Paths over WireGuard with a subnet and a route for each host, instead of VXLAN."""

from __future__ import annotations

from typing import Final

from tests.bench.container_paths import Path, path_in
from tests.bench.docker_hosts import Hosts

_MTU: Final = 1420
_PORT: Final = 51820


def route_namespaces(hosts: Hosts) -> Path:
    """Connect two namespaces, without a bridge or a firewall. No network on WireGuard can cost less."""
    _create_tunnel(hosts)
    near, far = (host.run("unshare --net sleep 1d & echo $!") for host in hosts)
    for host, pid in zip(hosts, (near, far), strict=True):
        for command in (
            "sysctl -qw net.ipv4.ip_forward=1",
            f"ip link add port0 up mtu {_MTU} type veth peer name end0 mtu {_MTU} netns {pid}",
            f"ip address add 10.98.{host.number}.1/24 dev port0",
            f"nsenter -t {pid} -n ip address add 10.98.{host.number}.2/24 dev end0",
            f"nsenter -t {pid} -n ip link set end0 up",
            f"nsenter -t {pid} -n ip route add default via 10.98.{host.number}.1",
        ):
            host.run(command)
    return Path(hosts, (near, far), f"10.98.{hosts[1].number}.2")


def route_docker_bridges(hosts: Hosts) -> Path:
    """Connect a bridge network of each host through Docker's firewall, as a user would without weave."""
    _create_tunnel(hosts)
    for host in hosts:
        host.run(
            f"docker network create --subnet 10.98.{host.number}.0/24 routed"
            f" -o com.docker.network.driver.mtu={_MTU}"
            " -o com.docker.network.bridge.name=routed"
            " -o com.docker.network.bridge.trusted_host_interfaces=wg0"
        )
        host.run("iptables -w -I DOCKER-USER -i wg0 -o routed -j ACCEPT")
        host.run("iptables -w -t nat -I POSTROUTING -o wg0 -j RETURN")
    return path_in(hosts, "routed")


def _create_tunnel(hosts: Hosts) -> None:
    keys = [host.run("umask 077; wg genkey | tee /run/key | wg pubkey") for host in hosts]
    for host, peer, key in zip(hosts, reversed(hosts), reversed(keys), strict=True):
        subnet = f"10.98.{peer.number}.0/24"
        host.run(f"ip link add wg0 up mtu {_MTU} type wireguard")
        host.run(
            f"wg set wg0 listen-port {_PORT} private-key /run/key"
            f" peer {key} endpoint {peer.ip}:{_PORT} allowed-ips {subnet}"
        )
        host.run(f"ip route add {subnet} dev wg0")
