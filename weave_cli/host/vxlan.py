"""VXLAN devices, each a port of its bridge: `weave-vxlan`, and one per isolated network. For peers, see
fdb.py.
"""

from __future__ import annotations

import errno
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from weave_cli.contracts.isolated_networks import SHARED_VNI, VXLAN_PREFIX
from weave_cli.error_codes import Code
from weave_cli.errors import HostProblem
from weave_cli.host.bridge import get_bridge
from weave_cli.host.isolated_ports import isolate_port
from weave_cli.host.netlink import Link, explained, find_link, get_link, list_names, open_netlink, remove_link
from weave_cli.host.wireguard import TunnelSettings
from weave_cli.names import BRIDGE, VXLAN_DEVICE
from weave_cli.router.overlay.wireguard import WIREGUARD_OVERHEAD

#: Limits what the kernel learns from packets of anybody. Frames for addresses beyond the limit go to all
#: peers, like those for unknown addresses.
_MOST_ENTRIES: Final = 65_536
#: Source ports that only root can bind. They tell the kernel's packets from forged ones (see rules.py), which
#: their owner does not: after `weave expose`, that is the user who sent the packet inside.
_PRIVILEGED_PORTS: Final = (768, 1024)
#: The kernel chooses.
_ANY_PORTS: Final = (0, 0)

if TYPE_CHECKING:
    from pyroute2 import IPRoute


@dataclass(frozen=True, slots=True, kw_only=True)
class _Config:
    """What a device is created with."""

    vni: int
    udp_port: int
    local: str | None
    source_ports: tuple[int, int]
    learns: bool = True


def ensure_vxlan(
    mac: str,
    mtu: int,
    udp_port: int,
    *,
    name: str = VXLAN_DEVICE,
    bridge: str = BRIDGE,
    vni: int = SHARED_VNI,
    tunnel: TunnelSettings | None = None,
) -> Link:
    """Create or repair the device as an isolated port of the bridge.

    tunnel: the WireGuard device for hosts with our password, if there is one. Replaces a device with another
    UDP port, number or address. Raises HostProblem if the kernel lacks VXLAN, or if the UDP port is in use.
    """
    local = None if tunnel is None else tunnel.vxlan_source
    source_ports = _PRIVILEGED_PORTS if tunnel is not None and vni == SHARED_VNI else _ANY_PORTS
    wanted = _Config(vni=vni, udp_port=udp_port, local=local, source_ports=source_ports)
    if tunnel is not None:
        # Containers that run since before there was a password send larger packets: the kernel tells them so,
        # or cuts them. A smaller device would drop them.
        mtu += WIREGUARD_OVERHEAD
    with open_netlink() as netlink:
        master = get_bridge(netlink, bridge)
        old = find_link(netlink, name)
        if old is not None and (old.kind != "vxlan" or _read_config(netlink, old) != wanted):
            remove_link(netlink, old)
            old = None
        if old is None:
            _create(netlink, name, mac, mtu, wanted)
        device = get_link(netlink, name)
        with explained(f"set up the VXLAN device {name}"):
            if device.mac != mac:
                netlink.link("set", index=device.index, address=mac)
            if device.mtu != mtu:
                netlink.link("set", index=device.index, mtu=mtu)
            if device.master != master.index:
                netlink.link("set", index=device.index, master=master.index)
            # Isolated, so that frames of a peer are not sent on to others by the second overlay.
            isolate_port(netlink, device)
        if not device.is_up:
            _bring_up(netlink, device, udp_port)
        return get_link(netlink, name)


def remove_vxlan_devices(*, except_port: int) -> None:
    """Remove ours that use another UDP port. Raises HostProblem."""
    names = [name for name in list_names().values() if name.startswith((VXLAN_DEVICE, VXLAN_PREFIX))]
    with open_netlink() as netlink:
        for name in names:
            link = find_link(netlink, name)
            if (
                link is not None
                and link.kind == "vxlan"
                and _read_config(netlink, link).udp_port != except_port
            ):
                remove_link(netlink, link)


def _read_config(netlink: IPRoute, link: Link) -> _Config:
    with explained(f"read the VXLAN device {link.name}"):
        (message,) = netlink.link("get", index=link.index)
    data: Any = message.get_attr("IFLA_LINKINFO").get_attr("IFLA_INFO_DATA")
    ports = data.get_attr("IFLA_VXLAN_PORT_RANGE")
    return _Config(
        vni=data.get_attr("IFLA_VXLAN_ID"),
        udp_port=data.get_attr("IFLA_VXLAN_PORT"),
        local=data.get_attr("IFLA_VXLAN_LOCAL"),
        source_ports=(ports["low"], ports["high"]),
        learns=bool(data.get_attr("IFLA_VXLAN_LEARNING")),
    )


def _create(netlink: IPRoute, name: str, mac: str, mtu: int, config: _Config) -> None:
    with explained(f"create the VXLAN device {name} on UDP port {config.udp_port}"):
        netlink.link(
            "add",
            ifname=name,
            kind="vxlan",
            address=mac,
            mtu=mtu,
            vxlan_id=config.vni,
            vxlan_port=config.udp_port,
            vxlan_port_range={"low": config.source_ports[0], "high": config.source_ports[1]},
            vxlan_learning=1,
            vxlan_limit=_MOST_ENTRIES,
            **({} if config.local is None else {"vxlan_local": config.local}),
        )


def _bring_up(netlink: IPRoute, device: Link, udp_port: int) -> None:
    """Bringing the device up opens its UDP port, and fails if that is in use."""
    from pyroute2.netlink.exceptions import NetlinkError

    with explained(f"bring up the VXLAN device {device.name}"):
        try:
            netlink.link("set", index=device.index, state="up")
        except NetlinkError as error:
            if error.code != errno.EADDRINUSE:
                raise
            raise HostProblem(
                f"UDP port {udp_port} is taken: the VXLAN device {device.name} cannot use it",
                hint=f"See who has it with `ss -lunp sport = {udp_port}`; stop that, or choose another port.",
                code=Code.KERNEL,
            ) from error
