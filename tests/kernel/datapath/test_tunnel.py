"""Hosts with a password, whose frames go through a fake WireGuard device (tunnel_router.py)."""

from __future__ import annotations

import contextlib
import json
import signal
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.kernel.datapath.test_fault_containment import kill_sleeve_process
from tests.kernel.harness.forged_frames import is_delivered, socket_of
from tests.kernel.harness.namespaces import Host, Underlay, packet_socket, udp_socket
from tests.kernel.harness.passwords import PASSWORD, connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.peer_names import PeerName
from weave_cli.net.networks import AUTOMATIC, derive_isolated_network
from weave_cli.net.overlays import FLOOD_MAC
from weave_cli.router.datapath.vxlan.wireguard import tunnel_address

_RED = derive_isolated_network("red")


class TunnelRouter(Router):
    """A router with a fake WireGuard device."""

    _module = "tests.kernel.harness.tunnel_router"

    @property
    def peers(self) -> Path:
        """The file with the peers of the fake device."""
        return self.state / "peers"

    def run(self, command: list[str], environment: dict[str, str] | None = None) -> None:  # type: ignore[override]
        program = [sys.executable, "-m", self._module, *command[3:]]
        source = str(Path(__file__).parents[3])
        super().run(program, {"TUNNEL_PEERS": str(self.peers), "PYTHONPATH": source})


@pytest.fixture
def router(underlay: Underlay, tmp_path: Path) -> Iterator[Callable[[], TunnelRouter]]:
    """Creates routers on hosts whose tunnel devices are connected to one switch."""
    switch = underlay.namespace("t")
    underlay.run_in(switch, "ip link add switch type bridge")
    underlay.run_in(switch, "ip link set switch up")
    routers: list[TunnelRouter] = []

    def make() -> TunnelRouter:
        host = underlay.host()
        port = f"port{host.number}"
        host.run(f"ip link add weave-wg type veth peer name {port} netns {switch}")
        host.run("ip link set weave-wg arp off")
        underlay.run_in(switch, f"ip link set {port} master switch up")
        routers.append(TunnelRouter(host, tmp_path / f"host{host.number}"))
        return routers[-1]

    yield make
    for one in routers:
        with contextlib.suppress(AssertionError):
            one.kill()


def wait_for(router: Router, overlay: str, count: int = 1) -> None:
    eventually(lambda: connections(router).count(f" {overlay} ") == count, lambda: logs_of(router), 60)


def start_pair(router: Callable[[], TunnelRouter]) -> tuple[TunnelRouter, TunnelRouter]:
    one, two = router(), router()
    one.start(password_option(one, PASSWORD))
    two.start(password_option(two, PASSWORD), one.host.address)
    wait_for(one, "wireguard")
    wait_for(two, "wireguard")
    return one, two


def ping(underlay: Underlay, container: str, number: int, timeout_s: int = 5) -> str:
    """Ping the first container of host `number` with full-size DF packets."""
    return underlay.run_in(container, f"ping -c 2 -i 0.2 -W {timeout_s} -s 1362 -M do 10.32.{number}.1")


def test_traffic_continues_while_a_router_restarts(
    router: Callable[[], TunnelRouter], underlay: Underlay
) -> None:
    one, two = start_pair(router)
    near, _ = one.host.container(), two.host.container()
    ping(underlay, near, 2)
    command = ["ip", "netns", "exec", near, "ping", "-i", "0.2", "10.32.2.1"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as pinging:
        two.kill()
        two.start(password_option(two, PASSWORD), one.host.address)
        wait_for(two, "wireguard")
        wait_for(one, "wireguard")
        pinging.send_signal(signal.SIGINT)
        summary = pinging.communicate()[0]
    assert " 0% packet loss" in summary, summary


def test_a_restarted_sleeve_process_gets_a_new_key_although_the_tunnel_works(
    router: Callable[[], TunnelRouter], underlay: Underlay
) -> None:
    one, two = start_pair(router)
    near, _ = one.host.container(), two.host.container()
    kill_sleeve_process(one)
    eventually(lambda: "its session key cannot be reused" in one.log(), lambda: logs_of(one, two))
    ping(underlay, near, 2)
    eventually(lambda: one.log().count("connection established") > 1, one.log)
    wait_for(one, "wireguard")
    assert "replayed" not in two.log()


def test_host_that_returns_with_another_password_is_cut_off(router: Callable[[], TunnelRouter]) -> None:
    one, two = start_pair(router)
    two.kill()
    assert one.peers.read_text() != "{}"
    two.start(password_option(two, "battery staple"), one.host.address)
    # Well before LINGER_S, the minute that is allowed for a restart.
    eventually(lambda: "{}" in (one.peers.read_text(), two.peers.read_text()), lambda: logs_of(one, two), 30)


def test_trusted_hosts_and_others_reach_each_other(
    router: Callable[[], TunnelRouter], underlay: Underlay
) -> None:
    """Hosts with trusted subnets have VXLAN and WireGuard on swapped ports."""
    routers = one, two, three = router(), router(), router()
    one.start(password_option(one, PASSWORD), f"--trusted-subnets={two.host.address}/32")
    two.start(password_option(two, PASSWORD), f"--trusted-subnets={one.host.address}/32", one.host.address)
    three.start(password_option(three, PASSWORD), one.host.address)
    for here in (one, two):
        wait_for(here, "vxlan")
        wait_for(here, "wireguard")
    wait_for(three, "wireguard", 2)
    containers = [here.host.container() for here in routers]
    for container in containers:
        for here in routers:
            ping(underlay, container, here.host.number)


def test_users_cannot_send_into_the_tunnel(router: Callable[[], TunnelRouter]) -> None:
    one, two = start_pair(router)
    far = two.host.container()
    here, there = (tunnel_address(PeerName(0x7A0000000000 + each.host.number)) for each in (one, two))
    reached = [
        is_delivered(socket_of(user, one.host.namespace, here), (there, 6785), far) for user in (0, 65534)
    ]
    assert reached == [True, False]
    # A user's traffic after `weave expose` passes, although the VXLAN packet belongs to the user's socket.
    assert one.ask("POST", "/expose/10.32.1.9/16")[0] < 300
    with socket_of(65534, one.host.namespace) as sender, udp_socket(far, port=5000) as receiver:
        for data in (b"waits for ARP", b"goes at once"):
            sender.sendto(data, ("10.32.2.1", 5000))
            assert receiver.recv(100) == data
    assert "restored firewall rules" not in one.log() and "recreated the weave bridge" not in one.log()


_VPN = (
    "ip link add vpn type veth peer name vpn-end",
    "ip link set vpn up arp off",
    "ip link set vpn-end up",
    "ip route add default dev vpn table 51820",
)


def count_vxlan(capture: socket.socket) -> int:
    count = 0
    with contextlib.suppress(BlockingIOError):
        while True:
            packet = capture.recv(65536)
            is_udp = packet[12:14] == b"\x08\0" and packet[23] == socket.IPPROTO_UDP
            count += is_udp and int.from_bytes(packet[36:38], "big") in (6784, 6785)
    return count


def test_another_vpn_gets_no_frames(router: Callable[[], TunnelRouter], underlay: Underlay) -> None:
    one, two = start_pair(router)
    near, _ = one.host.container(), two.host.container()
    ping(underlay, near, 2)

    def is_reached(timeout_s: int = 5) -> bool:
        with contextlib.suppress(subprocess.CalledProcessError):
            return bool(ping(underlay, near, 2, timeout_s))
        return False

    default_route = one.host.run("ip route show default").removeprefix("default")
    for command in (f"ip route add 10.205.0.0/16 {default_route}", *_VPN):
        one.host.run(command)
    with packet_socket(one.host.namespace, "vpn-end", timeout=0) as capture:
        # As wg-quick does for a default route; twice, as for two of them.
        for _ in range(2):
            one.host.run("ip rule add not fwmark 51820 table 51820")
            one.host.run("ip rule add table main suppress_prefixlength 0")
            eventually(is_reached, lambda: logs_of(one, two), 15)
            assert " wireguard " in connections(one), "the tunnel is still in use"
            # No rule can precede priority 0, so the frames must be dropped.
        one.host.run("ip rule add priority 0 table 51820")
        assert not is_reached(timeout_s=2)
        assert count_vxlan(capture) == 0
        # The capture does see a leak: without the router and its firewall rule, frames take the VPN.
        one.kill()
        one.host.run("iptables -t raw -F WEAVE-NOTRACK-OUT")
        # The rule also blocked heartbeats, so the router may have removed this entry by now.
        remote = tunnel_address(PeerName(0x7A0000000000 + two.host.number))
        one.host.run(f"bridge fdb append {FLOOD_MAC} dev weave-vxlan dst {remote}")
        assert not is_reached(timeout_s=2)
        assert count_vxlan(capture) > 0


def list_entries(host: Host, device: str) -> set[tuple[str, str]]:
    """Return the MAC address and the destination of each permanent entry of a VXLAN device."""
    rows = json.loads(host.run(f"bridge -j fdb show dev {device}"))
    return {(row["mac"], row["dst"]) for row in rows if "dst" in row and "permanent" in row["state"]}


def wait_for_ping(here: Router, container: str, address: str) -> None:
    def responds() -> bool:
        with contextlib.suppress(subprocess.CalledProcessError):
            here.host.underlay.run_in(container, f"ping -c1 -W1 {address}")
            return True
        return False

    here.host.underlay.run_in(container, "ip neigh flush all")
    eventually(responds, here.log)


def test_forwarding_entries_and_wireguard_peers_are_restored(router: Callable[[], TunnelRouter]) -> None:
    one, two = start_pair(router)
    host = one.host
    for here in (one, two):
        assert here.ask("PUT", f"/realm/{_RED.key}") == (200, _RED.bridge)
    # The automatic network comes last: its path fails without entries, which rewrites those of all networks.
    containers = {network: host.container(network.bridge) for network in (_RED, AUTOMATIC)}
    for network in containers:
        two.host.container(network.bridge)
    assert "restor" not in one.log()

    for number, (network, container) in enumerate(containers.items(), 1):
        device = network.vxlan
        entries = list_entries(host, device)
        assert FLOOD_MAC in dict(entries)
        for mac in dict(entries):
            host.run(f"bridge fdb del {mac} dev {device} self")
        wait_for_ping(one, container, f"10.32.2.{number}")
        eventually(lambda device=device, entries=entries: entries <= list_entries(host, device), one.log)

    wait_for(one, "wireguard")
    (address,) = peers = json.loads(one.peers.read_text())
    one.peers.write_text("{}")
    host.run(f"ip neigh del {address} dev weave-wg")
    wait_for_ping(one, containers[AUTOMATIC], "10.32.2.2")
    eventually(lambda: f"restoring the WireGuard peer {address}" in one.log(), one.log)
    eventually(lambda: " wireguard " in connections(one), one.log)
    assert json.loads(one.peers.read_text()) == peers
