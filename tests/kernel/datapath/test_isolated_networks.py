"""Isolated networks between real routers: frames stay in their network, even if containers forge them."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.kernel.harness.chains import chain
from tests.kernel.harness.namespaces import Underlay, call_in, udp_socket
from tests.kernel.harness.passwords import PASSWORD, connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.network import remove_network
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.net.networks import Network, derive_isolated_network
from weave_cli.router.datapath.isolated_networks import IsolatedNetworkManager, OnChange
from weave_cli.router.datapath.overlay.vni_header import VXLAN_HEADER, mark_frame, mark_of

RED, BLUE = derive_isolated_network("red"), derive_isolated_network("blue")
_ALL_PROTOCOLS = 3
_ALL = b"\xff" * 6

Routers = Callable[..., Router]


@pytest.fixture(params=["vxlan", "sleeve"])
def pair(request: pytest.FixtureRequest, router: Routers) -> tuple[Router, Router]:
    """Two routers connected by the overlay of the parameter."""
    one, two = router(), router()
    for here, peers in ((one, []), (two, [one.host.address])):
        options = [password_option(here, PASSWORD), "--no-fastdp"] if request.param == "sleeve" else []
        here.start(*options, *peers)
    for here in (one, two):
        wait_for_overlay(here, request.param)
    return one, two


def wait_for_overlay(router: Router, overlay: str) -> None:
    eventually(
        lambda: f" {overlay} " in connections(router) and " established " in connections(router),
        lambda: logs_of(router),
    )


def ensure(router: Router, key: str) -> str:
    """Create the isolated network and return the name of its bridge."""
    status, bridge = router.ask("PUT", f"/realm/{key}")
    assert status == 200, bridge
    return bridge


def reaches(one: str, other: str, address: str, *, tries: int = 20) -> bool:
    """Whether a datagram from one container reaches the other."""
    data = os.urandom(16)
    with udp_socket(one) as sender, udp_socket(other, port=5000) as receiver:
        receiver.settimeout(0.3)
        for _ in range(tries):
            with contextlib.suppress(OSError):
                sender.sendto(data, (address, 5000))
                assert receiver.recv(1000) == data
                return True
    return False


@contextlib.contextmanager
def capture(namespace: str) -> Iterator[socket.socket]:
    """A packet socket that receives every frame of the container."""
    listener = call_in(
        namespace, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(_ALL_PROTOCOLS))
    )
    with listener:
        yield listener


def receives(listener: socket.socket, *data: bytes, quiet_s: float = 0.5) -> bool:
    """Whether a frame with any of these payloads arrives before the socket is quiet for `quiet_s`."""
    listener.settimeout(quiet_s)
    with contextlib.suppress(TimeoutError):
        while True:
            frame = listener.recv(65536)
            if any(payload in frame for payload in data):
                return True
    return False


def mac_of(namespace: str, underlay: Underlay) -> bytes:
    return bytes.fromhex(
        underlay.run_in(namespace, "cat /sys/class/net/eth0/address").strip().replace(":", "")
    )


def address_of(namespace: str, underlay: Underlay) -> bytes:
    cidr = underlay.run_in(namespace, "ip -o -4 address show eth0").split()[3]
    return socket.inet_aton(cidr.split("/")[0])


def test_isolated_network_spans_hosts_and_is_unreachable_from_others(pair: tuple[Router, Router]) -> None:
    one, two = pair
    red, far_red = (here.host.container(ensure(here, "red")) for here in pair)
    far_blue = two.host.container(ensure(two, "blue"))
    far_shared = two.host.container()
    assert (ensure(one, "red"), ensure(two, "red")) == (RED.bridge, RED.bridge)
    number = two.host.number
    assert reaches(red, far_red, f"10.32.{number}.1"), logs_of(one, two)
    assert not reaches(red, far_blue, f"10.32.{number}.2", tries=3)
    assert not reaches(red, far_shared, f"10.32.{number}.3", tries=3)
    assert not reaches(far_blue, red, f"10.32.{one.host.number}.1", tries=3)
    assert not reaches(far_blue, far_red, f"10.32.{number}.1", tries=3)


def test_forged_frames_stay_in_the_network_that_they_came_from(
    pair: tuple[Router, Router], underlay: Underlay
) -> None:
    one, two = pair
    # The forging container is first in the shared network, then in an isolated one.
    for forger in (one.host.container(), one.host.container(ensure(one, "red"))):
        friend = two.host.container(*([ensure(two, "red")] if forger.endswith("2") else []))
        victims = [
            two.host.container(ensure(two, "blue")),
            one.host.container(ensure(one, "blue")),
            *([two.host.container()] if forger.endswith("2") else []),
        ]
        number = int(friend.rpartition("c")[2])
        assert reaches(forger, friend, f"10.32.{two.host.number}.{number}"), logs_of(one, two)
        with contextlib.ExitStack() as stack:
            captures = [stack.enter_context(capture(victim)) for victim in victims]
            friend_capture = stack.enter_context(capture(friend))
            sender = stack.enter_context(capture(forger))
            sender.bind(("eth0", 0))
            for victim in victims:
                mac, ip = mac_of(victim, underlay), address_of(victim, underlay)
                tagged, plain = os.urandom(32), os.urandom(32)
                for frame in (*forgeries(mac, tagged), *real_protocols(mac, ip, plain)):
                    sender.send(frame)
                # The other sockets queue their frames during the wait on the first one.
                for listener in captures:
                    quiet_s = 0.5 if listener is captures[0] else 0.01
                    assert not receives(listener, tagged, plain, quiet_s=quiet_s), logs_of(one, two)
            # The frames did leave the container.
            assert receives(friend_capture, tagged) and receives(friend_capture, plain)


def forgeries(victim: bytes, data: bytes) -> Iterator[bytes]:
    """Unicast and broadcast frames with forged sources, and every kind of tag and mark."""
    for destination in (victim, _ALL):
        for source in (victim, bytes.fromhex("0a0000000099")):
            plain = destination + source + b"\x90\x00" + data
            yield plain
            for isolated_network in (RED, BLUE):
                yield mark_frame(plain, mark_of(isolated_network.vni))
                yield mark_frame(mark_frame(plain, mark_of(isolated_network.vni)), mark_of(BLUE.vni))
                yield plain[:12] + VXLAN_HEADER[:4] + struct.pack(">I", isolated_network.vni << 8) + plain
            for vlan in (0, 1, 2, 4094):
                yield plain[:12] + b"\x81\x00" + vlan.to_bytes(2, "big") + plain[12:]


def real_protocols(victim: bytes, address: bytes, data: bytes) -> Iterator[bytes]:
    """ARP, IPv4 and IPv6 packets that address the victim or impersonate it."""
    forger = bytes.fromhex("0a0000000098")
    link_local = bytes.fromhex("fe80000000000000") + bytes(
        (victim[0] ^ 2, *victim[1:3], 0xFF, 0xFE, *victim[3:])
    )
    for source in (victim, forger):
        for destination in (victim, _ALL):
            for kind in (1, 2):  # ARP request and reply
                yield (
                    destination + source + b"\x08\x06\0\x01\x08\0\6\4\0" + bytes((kind,))
                    + source + address + victim + address + data
                )  # fmt: skip
        for destination, ip in (
            (victim, address),
            (_ALL, b"\xff" * 4),
            (bytes.fromhex("01005e000001"), bytes((224, 0, 0, 1))),
        ):
            yield destination + source + b"\x08\x00" + _ipv4_datagram(address, ip, data)
        for destination, ip in (
            (victim, link_local),
            (bytes.fromhex("333300000001"), bytes.fromhex("ff02") + bytes(13) + b"\x01"),
        ):
            length = (8 + len(data)).to_bytes(2, "big")
            datagram = struct.pack(">HH", 5000, 5000) + length + bytes(2) + data
            yield (
                destination
                + source
                + b"\x86\xdd\x60\0\0\0"
                + length
                + b"\x11\x40"
                + link_local
                + ip
                + datagram
            )


def _ipv4_datagram(source: bytes, destination: bytes, data: bytes) -> bytes:
    head = struct.pack(">BBHHHBBH", 0x45, 0, 28 + len(data), 1, 0, 64, 17, 0) + source + destination
    total: int = sum(struct.unpack(">10H", head))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    head = head[:10] + (~total & 0xFFFF).to_bytes(2, "big") + head[12:]
    return head + struct.pack(">HHHH", 5000, 5000, 8 + len(data), 0) + data


def test_host_without_the_isolated_network_relays_it(underlay: Underlay, tmp_path: Path) -> None:
    line = [Router(host, tmp_path / f"host{host.number}", is_forked=True) for host in chain(underlay, 3)]
    try:
        for number, one in enumerate(line):
            before = [line[number - 1].host.address] if number else []
            one.start("--no-discovery", *before)
        for one in line:
            wait_for_overlay(one, "vxlan")
        one, _, three = line
        near, far = (here.host.container(ensure(here, "red")) for here in (one, three))
        between = line[1].host.container()
        with capture(between) as listener:
            assert reaches(near, far, f"10.32.{three.host.number}.1", tries=60), logs_of(*line)
            assert reaches(far, near, f"10.32.{one.host.number}.1"), logs_of(*line)
            assert not receives(listener, b"\x88\xb6")
    finally:
        for one in line:
            one.kill()


@pytest.mark.refrains("remove a network's devices")
def test_isolated_networks_survive_a_router_restart_and_are_removable_when_unused(router: Routers) -> None:
    one, two = router(), router()
    one.start()
    two.start(one.host.address)
    near, far = (here.host.container(ensure(here, "red")) for here in (one, two))
    for here in (one, two):
        wait_for_overlay(here, "vxlan")
    assert reaches(near, far, f"10.32.{two.host.number}.1"), logs_of(one, two)
    for here in (one, two):
        here.kill()
    assert reaches(near, far, f"10.32.{two.host.number}.1")
    one.start()
    two.start(one.host.address)
    for here in (one, two):
        wait_for_overlay(here, "vxlan")
    assert reaches(near, far, f"10.32.{two.host.number}.1"), logs_of(one, two)
    assert one.ask("DELETE", "/realm/red")[0] == 404  # it has a container
    one.host.run("ip link del vethwl1")
    assert one.ask("DELETE", "/realm/red")[0] == 204
    assert RED.bridge not in one.host.run("ip -br link") and RED.tap not in one.host.run("ip -br link")
    assert one.ask("PUT", "/realm/two%20words")[0] == 400


def test_host_is_unreachable_from_an_isolated_network(router: Routers, underlay: Underlay) -> None:
    one = router()
    one.start()
    container = one.host.container(ensure(one, "red"))
    underlay.run_in(container, f"ip route add {one.host.address}/32 dev eth0")
    bridge = one.host.run(f"cat /sys/class/net/{RED.bridge}/address").strip()
    server = udp_socket(one.host.namespace, port=5000)
    server.settimeout(0.5)
    with server, udp_socket(container) as sender:
        with contextlib.suppress(OSError):
            sender.sendto(b"by ARP", (one.host.address, 5000))
        underlay.run_in(container, f"ip neigh replace {one.host.address} lladdr {bridge} dev eth0")
        sender.sendto(b"by address", (one.host.address, 5000))
        with pytest.raises(TimeoutError):
            server.recv(100)


def test_network_with_the_vni_of_another_is_rejected(router: Routers) -> None:
    one = router()
    one.start()
    ensure(one, "red")
    one.host.run(f"ip link set {RED.bridge} alias orange")
    one.host.run(f"ip link del {RED.vxlan}")
    status, text = one.ask("PUT", "/realm/red")
    assert (status, "same VNI" in text) == (400, True)


def test_devices_are_repaired_like_those_of_the_automatic_network(router: Routers) -> None:
    here = router()
    here.start()
    here.host.container(ensure(here, RED.key))
    for damage in (f"{RED.vxlan} down", f"{RED.vxlan} nomaster", f"{RED.bridge} down"):
        here.host.run(f"ip link set {damage}")
        ensure(here, RED.key)
        assert RED.bridge in here.host.run("ip -br link show up")
        assert RED.vxlan in here.host.run(f"ip -br link show up master {RED.bridge}")


@pytest.mark.acts("remove a network's devices")
@pytest.mark.refrains("remove a network's devices")
def test_idle_isolated_network_is_removed(underlay: Underlay) -> None:
    host = underlay.host()

    async def scenario() -> None:
        manager = make_manager(_ignore_change, idle_s=0.0)
        await manager.open()
        await manager.ensure(RED.key)
        host.container(bridge=RED.bridge)
        host.run(f"sysctl net.ipv4.conf.{RED.bridge}.forwarding=1")
        await manager.repair()
        assert manager.isolated_networks == {RED}
        assert host.run(f"sysctl -n net.ipv4.conf.{RED.bridge}.forwarding").strip() == "0"
        host.run("ip link del vethwl1")
        await manager.repair()
        assert not manager.isolated_networks

    call_in(host.namespace, lambda: asyncio.run(scenario()))
    assert "weave" not in host.run("ip -br link")


def test_a_removal_is_completed_although_its_client_has_disconnected(
    underlay: Underlay, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = underlay.host()

    async def on_change(networks: frozenset[Network], _changed: object) -> dict[Network, HostError]:
        assert all(is_link_present(network.bridge) for network in networks)
        return {}

    async def scenario() -> None:
        await (before := make_manager(_ignore_change)).open()
        await before.ensure(RED.key)
        await (manager := make_manager(on_change)).open()
        loop = asyncio.get_running_loop()

        def remove_and_cancel(network: Network) -> bool:
            is_removed = remove_network(network)
            loop.call_soon_threadsafe(removal.cancel)
            return is_removed

        monkeypatch.setattr("weave_cli.router.datapath.isolated_networks.remove_network", remove_and_cancel)
        removal = asyncio.create_task(manager.drop(RED.key))
        await asyncio.wait([removal])
        assert removal.cancelled()
        await manager.ensure(BLUE.key)
        assert manager.isolated_networks == {BLUE}

    call_in(host.namespace, lambda: asyncio.run(scenario()))


def test_network_is_not_removed_while_the_next_router_adopts_it(underlay: Underlay) -> None:
    host = underlay.host()

    async def scenario() -> None:
        before = make_manager(_ignore_change)
        await before.open()
        await before.ensure(RED.key)
        removals: list[asyncio.Task[bool]] = []

        async def on_change(networks: frozenset[Network], _changed: object) -> dict[Network, HostError]:
            if not removals:
                removals.append(asyncio.create_task(manager.drop(RED.key)))
                await asyncio.sleep(0.3)
            assert all(is_link_present(network.bridge) for network in networks)
            return {}

        manager = make_manager(on_change)
        await manager.open()
        assert await removals[0]
        assert not manager.isolated_networks

    call_in(host.namespace, lambda: asyncio.run(scenario()))


def make_manager(on_change: OnChange, idle_s: float = 60.0) -> IsolatedNetworkManager:
    return IsolatedNetworkManager(
        PeerName(1),
        6784,
        lambda: 1450,
        on_change,
        tunnel=None,
        has_vxlan6=lambda: False,
        source=None,
        limit=NetworkLimit(),
        idle_s=idle_s,
    )


async def _ignore_change(*_: frozenset[Network]) -> dict[Network, HostError]:
    return {}
