"""The VXLAN device of each network. Peers are forwarding entries: see router/datapath/vxlan/.

    ip link add weave-vxlan type vxlan id 0x776576 dstport 6784 srcport 49152 49408 learning maxaddress 65536
    ip link set weave-vxlan address MAC mtu MTU master weave
    bridge link set dev weave-vxlan isolated on
    ip link set weave-vxlan up

With a password and no trusted subnets, it sends only from the tunnel's address (`local`). Without a tunnel,
it sends from the `--host` address, because peers learn the source and reply to it. A device sends to one
address family, so hosts that are reached over IPv6 need a second one, with `local ::`. The tunnel carries
IPv4, so with a password that applies only to hosts in trusted subnets.

A user can bind a socket to the tunnel's address, so there the device sends from ports that only root can
bind. Routing rules for each user would not be enough: a socket that is bound to the device needs no route.
"""

from __future__ import annotations

import errno
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import VXLAN_DEVICE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.host.devices.bridge import get_bridge
from weave_cli.host.devices.bridge_ports import isolate_port
from weave_cli.host.devices.fdb import block_link_local
from weave_cli.host.devices.tc_bpf import add_qdisc
from weave_cli.host.devices.uplink_filters import filter_uplink
from weave_cli.host.devices.wireguard import TunnelSettings
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import (
    Link,
    bring_up_on_port,
    create_link,
    find_link,
    get_link,
    kernel_errors,
    list_links,
    remove_link,
    set_link,
)
from weave_cli.host.system.modules import make_modules_hint
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.network_limit import Admitted
from weave_cli.net.networks import AUTOMATIC, VXLAN6_PREFIX, VXLAN_PREFIX, Network
from weave_cli.net.overlays import WIREGUARD_OVERHEAD

#: Limits how many entries untrusted packets can make the kernel learn. Frames for addresses beyond the limit
#: are flooded to all peers, like those for unknown addresses.
_MAX_ENTRIES: Final = 65_536
#: Source ports that only root can bind. They distinguish the kernel's packets from forged ones
#: (firewall/rules.py). The packet's owner cannot: it is the sender of the inner packet, such as a user of an
#: exposed host, or the socket with which a container's kernel sends echo replies and resets.
_PRIVILEGED_PORTS: Final = (768, 1024)
#: Each source port takes a connection tracking entry on both hosts. With few of them, a new connection
#: between containers reuses an entry. These still spread traffic over queues and equal-cost routes.
_SOURCE_PORTS: Final = (49152, 49408)
#: The kernel's whole range, on devices that were created before 0.3.0.
_ANY_PORTS: Final = (0, 0)


class _Config(NamedTuple):
    """The settings that are fixed when a device is created."""

    vni: int
    udp_port: int
    local: str | None
    source_ports: tuple[int, int]
    learns: bool = True


def ensure_vxlan(
    mac: str,
    mtu: int,
    udp_port: int,
    network: Network = AUTOMATIC,
    tunnel: TunnelSettings | None = None,
    *,
    ipv6: bool = False,
    source: str | None = None,
    admitted: Admitted = None,
) -> Link:
    """Create or repair the device as an isolated port of the bridge.

    `tunnel` is the WireGuard device, if the network has a password. `source` is the address to send from, if
    it is in this family. A device with a different UDP port, VNI or address is replaced. Raises HostError if
    the kernel lacks VXLAN or the UDP port is in use.
    """
    name = network.vxlan6 if ipv6 else network.vxlan
    local = source if source is not None and is_ipv6(source) == ipv6 else None
    if tunnel is not None:
        local = tunnel.vxlan_source
        # Containers started before the password was set send larger packets. With this MTU the kernel reports
        # the path MTU to them or fragments; a smaller device would drop the packets.
        mtu += WIREGUARD_OVERHEAD
    source_ports = _PRIVILEGED_PORTS if tunnel is not None else _SOURCE_PORTS
    wanted = _Config(vni=network.vni, udp_port=udp_port, local=local, source_ports=source_ports)
    master = get_bridge(network.bridge)
    old = find_link(name)
    if old is not None and (old.kind != "vxlan" or not _is_usable(_read_config(old), wanted)):
        remove_link(old.name)
        old = None
    if old is None:
        _create(name, mac, mtu, wanted, ipv6=ipv6)
    device = get_link(name)
    block_link_local(device)
    # For the shortcut, if the kernel supports it. Adding a qdisc later would briefly interrupt traffic.
    with suppress(OSError):
        add_qdisc(device.index)
    set_link(device, f"set up the VXLAN device {name}", mac=mac, mtu=mtu, master=master.index)
    filter_uplink(name, admitted)
    isolate_port(device)
    bring_up_on_port(device, f"the VXLAN device {name}", udp_port)
    return get_link(name)


def remove_vxlan_devices(*, except_port: int) -> None:
    """Remove our VXLAN devices that use any other UDP port. Raises HostError."""
    for link in list_links():
        is_ours = link.kind == "vxlan" and link.name.startswith((VXLAN_DEVICE, VXLAN_PREFIX, VXLAN6_PREFIX))
        if is_ours and _read_config(link).udp_port != except_port:
            remove_link(link.name)


def _is_usable(actual: _Config, wanted: _Config) -> bool:
    """Whether an existing device can stay. An upgrade must not interrupt traffic to narrow source ports."""
    if (actual.source_ports, wanted.source_ports) == (_ANY_PORTS, _SOURCE_PORTS):
        actual = actual._replace(source_ports=_SOURCE_PORTS)
    return actual == wanted


def _read_config(link: Link) -> _Config:
    with kernel_errors(f"read the VXLAN device {link.name}"):
        (message,) = call_iproute(lambda netlink: netlink.link("get", index=link.index))
    options = message.get_nested("IFLA_LINKINFO", "IFLA_INFO_DATA")
    source_ports = options.get_attr("IFLA_VXLAN_PORT_RANGE")
    return _Config(
        vni=options.get_attr("IFLA_VXLAN_ID"),
        udp_port=options.get_attr("IFLA_VXLAN_PORT"),
        local=options.get_attr("IFLA_VXLAN_LOCAL") or options.get_attr("IFLA_VXLAN_LOCAL6"),
        source_ports=(source_ports["low"], source_ports["high"]),
        learns=bool(options.get_attr("IFLA_VXLAN_LEARNING")),
    )


def _create(name: str, mac: str, mtu: int, config: _Config, *, ipv6: bool) -> None:
    low, high = config.source_ports
    options: dict[str, object] = {
        "vxlan_id": config.vni,
        "vxlan_port": config.udp_port,
        "vxlan_port_range": {"low": low, "high": high},
        "vxlan_learning": 1,
        "vxlan_limit": _MAX_ENTRIES,
    }
    if ipv6 or config.local:
        options["vxlan_local6" if ipv6 else "vxlan_local"] = (config.local or "::").partition("%")[0]
    action = f"create the VXLAN device {name} on UDP port {config.udp_port}"
    missing = HostError(
        f"cannot {action}: this kernel has no VXLAN", hint=make_modules_hint(["vxlan"]), code=Code.KERNEL
    )
    with kernel_errors(action, {errno.EOPNOTSUPP: missing}):
        create_link(name, "vxlan", address=mac, mtu=mtu, **options)
