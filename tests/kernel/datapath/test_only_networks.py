"""Which frames of another host reach a host with --only-networks, between real routers."""

from __future__ import annotations

import fcntl
import select
import socket
import struct
import time
from contextlib import ExitStack

import pytest

from tests.kernel.harness.namespaces import call_in, packet_socket, udp_socket
from tests.kernel.harness.passwords import connections, logs_of
from tests.kernel.harness.programs import eventually
from weave_cli.host.devices.uplink_filters import filter_tunnel

_PORT = 5000
_MARK = b"probe "
_IPV4 = socket.htons(0x0800)
_NEAR, _FAR, _DNS, _LAN = "10.32.1.1", "10.32.2.1", "10.32.0.0", "192.0.2.1"
_NEAR6, _FAR6, _LAN6 = "fd00:1::1", "fd00:1::2", "2001:db8::1"
_SUBNETS = {"edge": "10.32.0.0/16&option=works.weave.ipv6-subnet=fd00:1::/64", "office": "10.33.0.0/16"}


def _packet(source, destination, label, *, port=_PORT, protocol=socket.IPPROTO_UDP, options=b"", offset=0):
    udp = struct.pack("!4H", _PORT, port, 8 + len(_MARK) + len(label), 0) + _MARK + label.encode()
    if ":" in source:
        addresses = b"".join(socket.inet_pton(socket.AF_INET6, ip) for ip in (source, destination))
        return struct.pack("!IHBB", 6 << 28, len(udp), protocol, 64) + addresses + udp
    size = 20 + len(options)
    start = struct.pack("!BxH2xHBB", 0x40 + size // 4, size + len(udp), offset, 64, protocol)
    end = socket.inet_aton(source) + socket.inet_aton(destination) + options
    checksum = -int.from_bytes(start + end) % 0xFFFF
    return start + checksum.to_bytes(2) + end + udp


#: Network, what precedes the packet, source, destination and IP options.
_PROBES = {
    "inside": ("edge", "0800", _NEAR, _FAR, b""),
    "inside by IPv6": ("edge", "86dd", _NEAR6, _FAR6, b""),
    "broadcast": ("edge", "0800", _NEAR, "255.255.255.255", b""),
    "to the LAN": ("edge", "0800", _NEAR, _LAN, b""),
    "to the LAN by IPv6": ("edge", "86dd", _NEAR6, _LAN6, b""),
    "to the LAN with two tags": ("edge", "8100 0001 8100 0001 0800", _NEAR, _LAN, b""),
    "from the LAN": ("edge", "0800", _LAN, _FAR, b""),
    "from the LAN by IPv6": ("edge", "86dd", _LAN6, _FAR6, b""),
    "with options": ("edge", "0800", _NEAR, _FAR, b"\1\1\1\1"),
    "to weaveDNS": ("edge", "0800", _NEAR, _DNS, b""),
    "from weaveDNS": ("edge", "0800", _DNS, _FAR, b""),
    "another network": ("office", "0800", "10.33.1.1", "255.255.255.255", b""),
    "the automatic network": ("weave", "0800", _NEAR, "255.255.255.255", b""),
    "a heartbeat's type": ("weave", "88b5", _NEAR, _FAR, b""),
}
_ADMITTED = {"inside", "inside by IPv6", "broadcast"}


def _list_arrivals(senders, listeners, host, expected):
    """Send all probes until the expected ones arrive, and twice more. "host" is added if one enters it."""
    for sock in (host, *listeners):
        while select.select([sock], [], [], 0)[0]:
            sock.recv(2000)
    arrived = set[str]()
    deadline = time.monotonic() + 30
    rounds = 3
    while rounds and time.monotonic() < deadline:
        for label, (network, head, source, destination, options) in _PROBES.items():
            header = b"\xff" * 6 + senders[network].getsockname()[4] + bytes.fromhex(head)
            senders[network].send(header + _packet(source, destination, label, options=options))
        while ready := select.select([host, *listeners], [], [], 0.1)[0]:
            if label := ready[0].recv(2000).partition(_MARK)[2].decode():
                arrived.add("host" if ready[0] is host else label)
        rounds -= expected <= arrived
    return arrived


def _open_containers(router, stack):
    """A socket in a new container on each network."""
    bridges = {name: router.ask("PUT", f"/realm/name:{name}")[1] for name in _SUBNETS} | {"weave": "weave"}
    return {
        name: stack.enter_context(packet_socket(router.host.container(bridge)))
        for name, bridge in bridges.items()
    }


@pytest.mark.guarantees("reaches only this host's containers on those networks", "The filters stay while")
@pytest.mark.parametrize(("overlay", "options"), [("vxlan", ()), ("sleeve", ("--no-fastdp",))])
def test_only_packets_inside_a_listed_network_arrive(router, overlay, options):
    def restart(*more):
        home.stop()
        home.start(server.host.address, *options, *more)
        eventually(lambda: f" {overlay} " in connections(server), lambda: logs_of(server, home))

    server, home = router(), router()
    server.start(*options)
    for name, subnet in _SUBNETS.items():
        assert server.ask("PUT", f"/network/{name}?subnet={subnet}")[0] == 204
    home.start(server.host.address, *options)
    eventually(lambda: "office" in home.ask("GET", "/network")[1], home.log)
    with ExitStack() as stack:
        senders = _open_containers(server, stack)
        listeners = list(_open_containers(home, stack).values())
        host = stack.enter_context(udp_socket(home.host.namespace, port=_PORT))

        restart("--only-networks=edge")
        assert _list_arrivals(senders, listeners, host, _ADMITTED) == _ADMITTED
        if overlay == "vxlan":
            home.stop()
            home.host.run("iptables -F")
            assert _list_arrivals(senders, listeners, host, _ADMITTED) == _ADMITTED
            home.start("--only-networks=edge")

        restart()
        everything = {*_PROBES, "host"}
        assert _list_arrivals(senders, listeners, host, everything) == everything


@pytest.mark.guarantees("lets only VXLAN packets out of the WireGuard tunnel")
@pytest.mark.parametrize("is_limited", [True, False])
def test_only_vxlan_leaves_the_tunnel(underlay, is_limited):
    """Like a WireGuard device, a TUN device has no Ethernet header."""
    host = underlay.host()
    own, peer = "240.0.0.1", "240.0.0.2"
    with ExitStack() as stack:
        tunnel = stack.enter_context(call_in(host.namespace, lambda: open("/dev/net/tun", "r+b", 0)))
        tunsetiff, tun_without_info = 0x400454CA, 0x1001
        fcntl.ioctl(tunnel, tunsetiff, struct.pack("16sH22x", b"weave-wg", tun_without_info))
        host.run(f"ip address add {own}/24 dev weave-wg")
        host.run("ip link set weave-wg up")
        listener = stack.enter_context(
            call_in(host.namespace, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, _IPV4))
        )
        listener.settimeout(30)
        for state in (True, is_limited):
            call_in(host.namespace, lambda state=state: filter_tunnel(own, (6784, 6785), is_limited=state))
        refused = {
            "another port": (own, {}),
            "TCP": (own, {"port": 6784, "protocol": socket.IPPROTO_TCP}),
            "options": (own, {"port": 6784, "options": b"\1\1\x1a\x80"}),
            "the LAN": (_LAN, {"port": 6784}),
        }
        admitted = {"a fragment": (own, {"offset": 100}), "VXLAN": (own, {"port": 6785})}
        for label, (destination, fields) in (refused | admitted).items():
            tunnel.write(_packet(peer, destination, label, **fields))
        arrived = set[str]()
        while not arrived >= admitted.keys():
            arrived.add(listener.recv(2000).partition(_MARK)[2].decode())
    assert arrived == (admitted if is_limited else refused | admitted).keys()
