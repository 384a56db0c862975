"""Sleeve processes in namespaces: frames arrive intact, at the right size, and once."""

from __future__ import annotations

import os
import socket

import pytest

from tests.fakes.sleeve_frames import PeerFrame, encode_frames
from tests.kernel.harness.namespaces import Underlay, call_in, udp_socket
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.sleeve_hosts import PORT, SleeveMesh, line
from weave_cli.base.peer_names import pack_peer_name

pytestmark = pytest.mark.kernel

KEY = bytes(range(32))
KEYS = pytest.mark.parametrize("key", [None, KEY], ids=["plain", "sealed"])
_IP_MTU_DISCOVER, _IP_PMTUDISC_DONT, _IP_PMTUDISC_DO, _IP_MTU = 10, 0, 2, 14
_IP_RECVERR = 11


def exchange(sender: str, receiver: str, address: str, sizes: tuple[int, ...]) -> None:
    """Send datagrams of these sizes without DF, and a short reply to each."""
    ours, theirs = udp_socket(sender), udp_socket(receiver, port=5000)
    with ours, theirs:
        ours.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DONT)
        for size in sizes:
            content = os.urandom(size)
            ours.sendto(content, (address, 5000))
            data, source = theirs.recvfrom(65_536)
            assert data == content
            theirs.sendto(b"answer", source)
            assert ours.recv(100) == b"answer"


def refused_mtu(sender: str, address: str, size: int) -> int:
    """Send an oversized datagram with DF, and return the MTU from the ICMP reply."""
    with udp_socket(sender) as ours:
        ours.setsockopt(socket.IPPROTO_IP, _IP_RECVERR, 1)
        ours.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DO)
        ours.connect((address, 5000))
        ours.send(bytes(size))
        with pytest.raises(OSError, match="Message too long"):
            ours.recv(100)
        mtu: int = ours.getsockopt(socket.IPPROTO_IP, _IP_MTU)
        return mtu


def send_by_tcp(sender: str, receiver: str, address: str, size: int) -> int:
    """Send `size` bytes, and half as many back. Returns the path MTU that the sender found."""

    def listen() -> socket.socket:
        server = socket.create_server(("0.0.0.0", 5001))
        server.settimeout(20)
        return server

    listener = call_in(receiver, listen)
    content = os.urandom(size)
    with listener, call_in(sender, lambda: socket.create_connection((address, 5001), 20)) as ours:
        theirs, _ = listener.accept()
        theirs.settimeout(20)
        with theirs:
            for source, sink, data in ((ours, theirs, content), (theirs, ours, content[: size // 2])):
                received = bytearray()
                sent = 0
                while len(received) < len(data):
                    if sent < len(data):
                        sent += source.send(data[sent : sent + 50_000])
                    piece = sink.recv(1 << 20)
                    assert piece
                    received += piece
                assert received == data
        mtu: int = ours.getsockopt(socket.IPPROTO_IP, _IP_MTU)
        return mtu


def checksum_errors(underlay: Underlay, namespace: str) -> int:
    """The number of TCP, UDP and ICMP checksum errors in the namespace."""
    table = [line.split() for line in underlay.run_in(namespace, "cat /proc/net/snmp").splitlines()]
    return sum(
        int(value)
        for names, values in zip(table[::2], table[1::2], strict=True)
        for name, value in zip(names, values, strict=True)
        if name == "InCsumErrors"
    )


@KEYS
def test_containers_reach_each_other_with_datagrams_of_all_sizes(
    underlay: Underlay, mesh: SleeveMesh, key: bytes | None
) -> None:
    one, two = line(underlay, mesh, 2, key)
    exchange(one.host.container(), two.host.container(), "10.32.2.1", (1, 100, 1400, 1472, 8000, 60_000))


@KEYS
def test_tcp_carries_every_byte_at_the_mtu_of_the_path(
    underlay: Underlay, mesh: SleeveMesh, key: bytes | None
) -> None:
    one, two = line(underlay, mesh, 2, key)
    mtu = 1438 if key is None else 1414

    def link_mtus() -> tuple[int, int]:
        return one.link_mtu(two), two.link_mtu(one)

    eventually(lambda: link_mtus() == (mtu, mtu), lambda: f"link MTUs: {link_mtus()}")
    sender, receiver = one.host.container(), two.host.container()
    # The containers assume 1500 until they get an ICMP error.
    assert send_by_tcp(sender, receiver, "10.32.2.1", 20_000_000) == mtu
    for container in (sender, receiver):
        assert checksum_errors(underlay, container) == 0


def test_routers_without_checksum_offload_get_complete_frames(underlay: Underlay, mesh: SleeveMesh) -> None:
    one, two, older = (mesh.launch(underlay.host()) for _ in range(3))
    mesh.start()
    mesh.join(one, two, session_key=KEY)
    mesh.join(one, older, session_key=KEY, completes_checksums=False)
    mesh.wait_established()
    containers = [host.host.container() for host in (one, two, older)]
    for receiver, address in ((containers[2], "10.32.3.1"), (containers[1], "10.32.2.1")):
        exchange(containers[0], receiver, address, (1, 1000, 8000))
        send_by_tcp(containers[0], receiver, address, 3_000_000)
    # Relayed frames must have complete checksums.
    exchange(containers[1], containers[2], "10.32.3.1", (1, 1000, 8000))
    send_by_tcp(containers[1], containers[2], "10.32.3.1", 3_000_000)
    for container in containers:
        assert checksum_errors(underlay, container) == 0


@KEYS
def test_a_path_that_loses_large_packets_silently_is_measured(
    underlay: Underlay, mesh: SleeveMesh, key: bytes | None
) -> None:
    one_host, two_host = underlay.host(), underlay.host()
    # The router in the middle silently drops packets larger than 1300.
    for host in (one_host, two_host):
        underlay.run_in(underlay.router, f"ip link set h{host.number} mtu 1300")
    one, two = mesh.launch(one_host), mesh.launch(two_host)
    mesh.start()
    mesh.join(one, two, session_key=key)
    overhead = 62 if key is None else 86
    mesh.wait_until(lambda: one.link_mtu(two) == two.link_mtu(one) == 1300 - overhead, timeout_s=60)
    sender, receiver = one.host.container(), two.host.container()
    assert send_by_tcp(sender, receiver, "10.32.2.1", 3_000_000) == 1300 - overhead
    # The path drops fragments, so sleeve fragments datagrams without DF before it encapsulates them.
    exchange(sender, receiver, "10.32.2.1", (1, 3000, 20_000))


def test_lowered_link_mtu_is_followed(underlay: Underlay, mesh: SleeveMesh) -> None:
    one, two = line(underlay, mesh, 2)
    sender, receiver = one.host.container(), two.host.container()
    assert send_by_tcp(sender, receiver, "10.32.2.1", 100_000) == 1438
    two.host.narrow(1400)
    assert send_by_tcp(sender, receiver, "10.32.2.1", 3_000_000) == 1338
    assert one.link_mtu(two) == 1338


@KEYS
def test_lower_bridge_mtu_of_the_receiver_is_reported_to_the_sender(
    underlay: Underlay, mesh: SleeveMesh, key: bytes | None
) -> None:
    """Go routers give their containers a larger MTU than ours have."""
    one, two = mesh.launch(underlay.host(), mtu=1500), mesh.launch(underlay.host(), mtu=1300)
    mesh.start()
    mesh.join(one, two, session_key=key)
    mesh.wait_established()
    sender, receiver = one.host.container(), two.host.container()
    exchange(sender, receiver, "10.32.2.1", (10, 1380, 4000, 60_000))
    assert refused_mtu(sender, "10.32.2.1", 1380) == 1300
    # A sender remembers the reported MTU for ten minutes, so it must be the current one.
    other_sender = one.host.container()
    two.host.run("ip link set weave-tap mtu 1350")
    two.host.run("ip link set weave mtu 1350")
    assert refused_mtu(other_sender, "10.32.2.1", 1380) == 1350


def test_garbage_packets_do_not_disturb_traffic(underlay: Underlay, mesh: SleeveMesh) -> None:
    one, two = line(underlay, mesh, 2)
    name = pack_peer_name(one.name)
    frames = encode_frames([PeerFrame(one.name, two.name, bytes(12) + b"\x08\x00" + os.urandom(20))])
    with udp_socket(one.host.namespace) as forger:
        for number in range(2000):
            rest = os.urandom(number % 100)
            packet = (rest, name + rest, name + frames + rest, name + frames[: number % len(frames)])[
                number % 4
            ]
            forger.sendto(packet, (two.host.address, PORT))
    exchange(one.host.container(), two.host.container(), "10.32.2.1", (1000,))
    (log,) = (mesh.stop()[1],)
    assert "dropped a malformed packet" in log and len(log.splitlines()) < 20


def test_unreachable_host_is_reported_with_the_kernel_error(underlay: Underlay, mesh: SleeveMesh) -> None:
    one, two = mesh.launch(underlay.host()), mesh.launch(underlay.host())
    one.host.run("ip route replace unreachable 10.205.2.0/24")
    mesh.start()
    mesh.join(one, two)
    mesh.wait_until(lambda: any("No route to host" in str(message) for message in one.messages))


def test_process_exits_when_its_device_is_removed(underlay: Underlay, mesh: SleeveMesh) -> None:
    one = mesh.launch(underlay.host())
    mesh.start()
    one.host.run("ip link del weave-tap")
    assert one.process.wait(10) == 1
    mesh.forget(one)
