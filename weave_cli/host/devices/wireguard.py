"""The WireGuard device `weave-wg`, which encrypts VXLAN traffic, with its address and routes.

The private key is generated here and then kept only by the kernel, where a restarted router finds it. Packets
from the device's address leave through the device or not at all, whatever other routes exist, so frames are
never sent unencrypted because the device is down.
"""

from __future__ import annotations

import errno
import os
from base64 import b64decode, b64encode
from collections.abc import Container, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.constants import MESH_PORT, TUNNEL_DEVICE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.tunnel_gro import ensure_flush_timeout
from weave_cli.host.netlink.interfaces import disable_transmit_offloads
from weave_cli.host.netlink.iproute import call_iproute, dump, open_pyroute2
from weave_cli.host.netlink.links import (
    Link,
    add_address,
    bring_up_on_port,
    create_link,
    find_link,
    get_link,
    kernel_errors,
    list_addresses,
    remove_address,
    remove_link,
    set_link,
)
from weave_cli.host.system.modules import make_modules_hint
from weave_cli.net.addresses import Cidr, format_address, parse_address
from weave_cli.net.overlays import TUNNEL_SUBNET, TunnelPeer

if TYPE_CHECKING:
    from pyroute2 import IPRoute, WireGuard

#: Our routing table, and the priority of the rules that select it unless other rules come first.
TUNNEL_TABLE: Final = 0x776576
_PRIORITY: Final = 6784
#: The metric of the unreachable route, which applies when the device is down and its route is gone.
_LAST_METRIC: Final = 0xFFFF
#: Our routes and rules claim to be the kernel's, because systemd-networkd removes all others when it starts.
_PROTO_KERNEL: Final = 2
_AF_INET: Final = 2
_UDP: Final = 17

#: Seconds between keepalives, which hold NAT mappings open while no router is running.
_KEEPALIVE_S: Final = 25


class WireGuardUnsupportedError(HostError):
    """The kernel lacks WireGuard."""

    code = Code.KERNEL


@dataclass(frozen=True, slots=True, kw_only=True)
class TunnelSettings:
    """The configuration of this host's end of the tunnel.

    `address` is ours inside the tunnel, and `udp_port` is where WireGuard listens.
    `is_exclusive` means that no unencrypted VXLAN is used alongside the tunnel. Otherwise, packets to
    `vxlan_port` at a tunnel address are routed into the tunnel, whatever their source.
    """

    address: str
    udp_port: int
    is_exclusive: bool = True
    vxlan_port: int = MESH_PORT + 1

    @property
    def vxlan_source(self) -> str | None:
        """The only address that VXLAN devices send from, if there is only one."""
        return self.address if self.is_exclusive else None


@dataclass(frozen=True, slots=True)
class Tunnel:
    """The device's current state. A different index means that it was recreated, with a new key."""

    index: int
    public_key: bytes


def ensure_tunnel(wanted: TunnelSettings, mtu: int) -> Tunnel:
    """Create or repair the device, with a key, and bring it up.

    Raises HostError if the kernel lacks WireGuard or another program uses the port.
    """
    if find_link(TUNNEL_DEVICE) is None:
        _create()
    link = get_link(TUNNEL_DEVICE)
    if link.kind != "wireguard":
        raise HostError(
            f"network device {TUNNEL_DEVICE} exists but is not a WireGuard device",
            hint=f"Deleting it cuts off what uses it. If nothing does, run 'ip link del {TUNNEL_DEVICE}'.",
            code=Code.KERNEL,
        )
    set_link(link, f"set up {TUNNEL_DEVICE}", mtu=mtu)
    # The kernel segments large VXLAN packets before WireGuard gets them. With offloads, the segments share
    # pages, so WireGuard must reallocate each to encrypt it. Without, one pass copies and checksums them,
    # which saves 4 to 20 % of the instructions of a bulk transfer (measured under emulation).
    with suppress(OSError):  # it only saves CPU time
        disable_transmit_offloads(TUNNEL_DEVICE)
    ensure_flush_timeout()
    _ensure_address(link, wanted.address)
    public_key = _configure(wanted.udp_port)
    bring_up_on_port(link, TUNNEL_DEVICE, wanted.udp_port)
    with kernel_errors(f"add the routes through {TUNNEL_DEVICE}"):
        call_iproute(lambda netlink: _ensure_routes(netlink, link.index, wanted))
    return Tunnel(link.index, public_key)


def read_tunnel_port() -> int | None:
    """Return the device's UDP port. Raises HostError."""
    with _open_wireguard() as wireguard:
        port = _read_device(wireguard)["LISTEN_PORT"]
        return None if port is None else int(port)


def remove_tunnel() -> bool:
    """Remove the device, its keys and its routes. Returns False if there was no device."""
    with kernel_errors("remove the tunnel's routes", {errno.EOPNOTSUPP: None}):
        call_iproute(_remove_routes)
    link = find_link(TUNNEL_DEVICE)
    return link is not None and link.kind == "wireguard" and remove_link(link.name)


def _remove_routes(netlink: IPRoute) -> None:
    for rule in _our_rules(_list_rules(netlink)):
        netlink.rule("del", **rule)
    dump(lambda: netlink.flush_routes(family=_AF_INET, table=TUNNEL_TABLE))


def reconcile_peers(wanted: Mapping[str, TunnelPeer | None]) -> None:
    """Configure exactly these peers, keyed by tunnel address. None leaves a peer unchanged.

    An endpoint is set only if the peer has none at that IP address, because WireGuard tracks a peer whose
    port or address changes, for example behind NAT. Raises HostError.
    """
    with _open_wireguard() as wireguard:
        present = _read_peers(wireguard)
        for public_key, peer in list(present.items()):
            successor = wanted.get(peer.address)
            if peer.address not in wanted or (successor and successor.public_key != public_key):
                _remove_peer(wireguard, public_key)
                del present[public_key]
        for address, wanted_peer in wanted.items():
            if wanted_peer is not None:
                _set_peer(wireguard, address, wanted_peer, present.get(wanted_peer.public_key))


def reset_peers(addresses: Container[str]) -> None:
    """Recreate the peers with these tunnel addresses, at their current endpoints. Raises HostError.

    That is the only way to make the kernel forget the timestamp of a peer's last handshake.
    """
    with _open_wireguard() as wireguard:
        for public_key, peer in _read_peers(wireguard).items():
            if peer.address in addresses and peer.endpoint:
                _remove_peer(wireguard, public_key)
                same = TunnelPeer(public_key, peer.preshared_key, (peer.endpoint, peer.udp_port))
                _set_peer(wireguard, peer.address, same, None)


def read_endpoints() -> dict[str, str]:
    """Map each peer's tunnel address to its endpoint's IP address. Raises HostError."""
    with _open_wireguard() as wireguard:
        return {peer.address: peer.endpoint for peer in _read_peers(wireguard).values()}


@dataclass(frozen=True, slots=True)
class _PresentPeer:
    """A peer in the kernel: its tunnel address and its endpoint's IP address, each empty if unset."""

    address: str
    endpoint: str
    udp_port: int
    preshared_key: bytes


_UNKNOWN_PEER: Final = _PresentPeer("", "", 0, b"")


def _remove_peer(wireguard: WireGuard, public_key: bytes) -> None:
    wireguard.set(TUNNEL_DEVICE, peer={"public_key": b64encode(public_key), "remove": True})


def _set_peer(wireguard: WireGuard, address: str, peer: TunnelPeer, present: _PresentPeer | None) -> None:
    has_endpoint = present is not None and present.endpoint == peer.endpoint[0]
    if present is not None and has_endpoint and present.preshared_key == peer.preshared_key:
        return
    wanted: dict[str, Any] = {
        "public_key": b64encode(peer.public_key),
        "preshared_key": b64encode(peer.preshared_key),
        "persistent_keepalive": _KEEPALIVE_S,
        "replace_allowed_ips": True,
        "allowed_ips": [f"{address}/32"],
    }
    if not has_endpoint:
        wanted["endpoint_addr"], wanted["endpoint_port"] = peer.endpoint
    wireguard.set(TUNNEL_DEVICE, peer=wanted)


def _create() -> None:
    hint = make_modules_hint(["wireguard"])
    missing = WireGuardUnsupportedError("this kernel has no WireGuard", hint=hint)
    with kernel_errors(f"create the WireGuard device {TUNNEL_DEVICE}", {errno.EOPNOTSUPP: missing}):
        create_link(TUNNEL_DEVICE, "wireguard")


def _ensure_address(link: Link, address: str) -> None:
    wanted = Cidr(parse_address(address), 32)
    present = list_addresses(link)
    for other in set(present) - {wanted}:
        remove_address(link, other)
    if wanted not in present:
        add_address(link, wanted)


def _ensure_routes(netlink: IPRoute, index: int, wanted: TunnelSettings) -> None:
    rules = [{"src": wanted.address, "src_len": 32}]
    if not wanted.is_exclusive:
        # VXLAN devices that also send unencrypted have no fixed source address, so match locally generated
        # packets by destination. The port is needed because the subnet includes 255.255.255.255, and the host
        # may reach other machines in it.
        subnet = {"dst": format_address(TUNNEL_SUBNET.address), "dst_len": TUNNEL_SUBNET.prefix_len}
        port = {"ip_proto": _UDP, "dport_range": f"{wanted.vxlan_port}:{wanted.vxlan_port}"}
        rules.append({**subnet, **port, "iifname": "lo"})
    listed = _list_rules(netlink)
    present = list(_our_rules(listed))
    priority = _choose_priority(listed)
    needed = [{**rule, "table": TUNNEL_TABLE, "priority": priority} for rule in rules]
    for rule in needed:
        if rule not in present:
            netlink.rule("add", protocol=_PROTO_KERNEL, **rule)
    for rule in present:
        if rule not in needed:
            netlink.rule("del", **rule)
    # Only default routes count: the table also has one for each narrow path.
    devices = {
        route.get_attr("RTA_OIF")
        for route in dump(lambda: netlink.route("dump", family=_AF_INET, table=TUNNEL_TABLE))
        if route.get_attr("RTA_TABLE") == TUNNEL_TABLE and not route["dst_len"]
    }
    ours = {"dst": "0.0.0.0/0", "table": TUNNEL_TABLE, "proto": _PROTO_KERNEL}
    if None not in devices:
        netlink.route("add", type="unreachable", priority=_LAST_METRIC, **ours)
    if index not in devices:
        netlink.route("replace", oif=index, scope="link", prefsrc=wanted.address, **ours)


def _choose_priority(rules: Iterable[Any]) -> int:
    """Choose a priority ahead of all other rules. A VPN inserts its rules first, and would take our frames.

    The number is halved each time to leave room for the next VPN: `ip rule add` takes the number before the
    first.
    """
    others = [rule.get_attr("FRA_PRIORITY") for rule in rules if rule.get_attr("FRA_TABLE") != TUNNEL_TABLE]
    first = min((number for number in others if number), default=_PRIORITY + 1)
    priority = _PRIORITY
    while priority >= first and priority > 1:
        priority //= 2
    return priority


def _list_rules(netlink: IPRoute) -> list[Any]:
    return dump(lambda: netlink.rule("dump", family=_AF_INET))


def _our_rules(rules: Iterable[Any]) -> Iterator[dict[str, Any]]:
    """Yield our rules as keyword arguments for `IPRoute.rule`."""
    for rule in rules:
        if rule.get_attr("FRA_TABLE") != TUNNEL_TABLE:
            continue
        fields = {
            "src": rule.get_attr("FRA_SRC"),
            "src_len": rule["src_len"],
            "dst": rule.get_attr("FRA_DST"),
            "dst_len": rule["dst_len"],
            "iifname": rule.get_attr("FRA_IIFNAME"),
            "ip_proto": rule.get_attr("FRA_IP_PROTO"),
            "dport_range": rule.get_attr("FRA_DPORT_RANGE"),
            "table": TUNNEL_TABLE,
            "priority": rule.get_attr("FRA_PRIORITY"),
        }
        yield {key: value for key, value in fields.items() if value}


@contextmanager
def _open_wireguard() -> Iterator[WireGuard]:
    with kernel_errors(f"configure {TUNNEL_DEVICE}"), open_pyroute2("WireGuard") as wireguard:
        yield wireguard


def _configure(udp_port: int) -> bytes:
    """Set the port, generate a key if there is none, and return the public key."""
    with _open_wireguard() as wireguard:
        device = _read_device(wireguard)
        changes: dict[str, Any] = {}
        if device.get("LISTEN_PORT") != udp_port:
            changes["listen_port"] = udp_port
        if not device.get("PUBLIC_KEY"):
            changes["private_key"] = b64encode(os.urandom(32))
        if changes:
            wireguard.set(TUNNEL_DEVICE, **changes)
            device = _read_device(wireguard)
        return b64decode(device["PUBLIC_KEY"])


def _read_device(wireguard: WireGuard) -> dict[str, Any]:
    message = dump(lambda: wireguard.info(TUNNEL_DEVICE))[0]
    return {key: message.get_attr(f"WGDEVICE_A_{key}") for key in ("LISTEN_PORT", "PUBLIC_KEY")}


def _read_peers(wireguard: WireGuard) -> dict[bytes, _PresentPeer]:
    """Return the peers by public key.

    A device with many peers is reported in several messages. The last peer of one message may be repeated in
    the next, with only the addresses that did not fit.
    """
    peers: dict[bytes, _PresentPeer] = {}
    for message in dump(lambda: wireguard.info(TUNNEL_DEVICE)):
        for peer in message.get_attr("WGDEVICE_A_PEERS") or ():
            key = b64decode(peer.get_attr("WGPEER_A_PUBLIC_KEY"))
            known = peers.get(key, _UNKNOWN_PEER)
            allowed = peer.get_attr("WGPEER_A_ALLOWEDIPS") or ()
            endpoint = peer.get_attr("WGPEER_A_ENDPOINT")
            preshared_key = peer.get_attr("WGPEER_A_PRESHARED_KEY")
            peers[key] = _PresentPeer(
                address=known.address or next((ip["addr"].partition("/")[0] for ip in allowed), ""),
                endpoint=known.endpoint if endpoint is None else endpoint["addr"],
                udp_port=known.udp_port if endpoint is None else endpoint["port"],
                preshared_key=known.preshared_key if preshared_key is None else b64decode(preshared_key),
            )
    return peers
