"""Two namespace hosts with one container each, connected by routers or by an equivalent manual setup."""

from __future__ import annotations

import os
import tempfile
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.bench.bench_sleeve import DataPath
from tests.interop.containers import Container, wait_until_reachable
from tests.interop.peers import OurPeer
from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.kernel.harness.programs import eventually

_PREFIX: Final = "byhand"
_MTU: Final = 1390


@contextmanager
def weave_path(*options: str, overlay: str, password: str = "") -> Iterator[DataPath]:
    """Set up two hosts whose routers use this overlay."""
    underlay = Underlay()
    with tempfile.TemporaryDirectory() as directory:
        one, two = (OurPeer(underlay.host(), Path(directory)) for _ in range(2))
        try:
            one.start(password=password, options=options)
            two.start(one, password=password, options=options)
            for peer in (one, two):
                eventually(lambda: f" {overlay} " in peer.connection_lines(), peer.log, 120)  # noqa: B023
            first, second = (
                Container(peer, name, has_offloads=True) for peer, name in ((one, "first"), (two, "second"))
            )
            wait_until_reachable(first, second)
            yield DataPath((first.namespace, second.namespace), second.address, (one.pid, two.pid))
        finally:
            for peer in (one, two):
                if peer.is_running:
                    peer.kill()
            underlay.close()


@contextmanager
def manual_path() -> Iterator[DataPath]:
    """Set up two hosts without routers, whose VXLAN runs over WireGuard."""
    underlay = Underlay()
    try:
        one, two = underlay.host(), underlay.host()
        keys = [call_in(host.namespace, _make_wireguard) for host in (one, two)]
        _add_wireguard_peer(one, two, keys[1])
        _add_wireguard_peer(two, one, keys[0])
        containers = _connect(one, two), _connect(two, one)
        yield DataPath(containers, f"10.99.0.{two.number}", ())
    finally:
        underlay.close()


def _make_wireguard() -> bytes:
    """Create a WireGuard device and return its public key."""
    from pyroute2 import IPRoute, WireGuard

    with IPRoute() as netlink, WireGuard() as wireguard:
        netlink.link("add", ifname=f"{_PREFIX}-wg", kind="wireguard")
        wireguard.set(f"{_PREFIX}-wg", private_key=b64encode(os.urandom(32)), listen_port=51820)
        (message,) = wireguard.info(f"{_PREFIX}-wg")
        public_key: bytes = message.get_attr("WGDEVICE_A_PUBLIC_KEY")
        return public_key


def _add_wireguard_peer(host: Host, other: Host, public_key: bytes) -> None:
    """Add `other` as a WireGuard peer of `host`."""
    from pyroute2 import WireGuard

    peer = {
        "public_key": public_key,
        "endpoint_addr": other.address,
        "endpoint_port": 51820,
        "allowed_ips": [f"10.98.0.{other.number}/32"],
    }

    def add_peer() -> None:
        with WireGuard() as wireguard:
            wireguard.set(f"{_PREFIX}-wg", peer=peer)

    call_in(host.namespace, add_peer)
    host.run(f"ip address add 10.98.0.{host.number}/24 dev {_PREFIX}-wg")
    host.run(f"ip link set {_PREFIX}-wg mtu 1440 up")


def _connect(host: Host, other: Host) -> str:
    """Create a container on a bridge with a VXLAN device, and return its namespace."""
    ends = f"local 10.98.0.{host.number} remote 10.98.0.{other.number}"
    container = host.underlay.namespace(f"h{host.number}c")
    for command in (
        f"ip link add {_PREFIX} type bridge",
        f"ip link add {_PREFIX}-vxlan type vxlan id 4242 dstport 4790 {ends}",
        f"ip link add {_PREFIX}-port type veth peer name eth0 netns {container}",
        *(f"ip link set {_PREFIX}-{part} mtu {_MTU} master {_PREFIX} up" for part in ("vxlan", "port")),
        f"ip link set {_PREFIX} mtu {_MTU} up",
    ):
        host.run(command)
    host.underlay.run_in(container, f"ip address add 10.99.0.{host.number}/24 dev eth0")
    host.underlay.run_in(container, f"ip link set eth0 mtu {_MTU} up")
    return container
