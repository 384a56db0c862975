"""Create, repair and remove everything that weave needs in the host's network.

Calls block for several milliseconds, so daemons make them in a thread.
"""

from __future__ import annotations

import logging
import random
import re
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from weave_cli.base.constants import (
    BRIDGE,
    TAP_DEVICE,
    TUNNEL_DEVICE,
    VXLAN6_DEVICE,
    VXLAN_DEVICE,
    is_our_veth,
)
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import format_peer_name
from weave_cli.host.devices.bridge import ensure_bridge, ensure_exposed, read_bridge, remove_other_ipv6
from weave_cli.host.devices.bridge_ports import find_bridge_mtu, find_port_mtu, find_tunnel_mtu
from weave_cli.host.devices.port_guard import release_docker_ports
from weave_cli.host.devices.tap import ensure_tap_port
from weave_cli.host.devices.tc_bpf import Filters
from weave_cli.host.devices.uplink_filters import (
    describe_tunnel_filters,
    filter_bridge,
    filter_tunnel,
    filter_uplink,
)
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.devices.vxlan import ensure_vxlan, remove_vxlan_devices
from weave_cli.host.devices.wireguard import (
    Tunnel,
    TunnelSettings,
    WireGuardUnsupportedError,
    ensure_tunnel,
    read_tunnel_port,
    remove_tunnel,
)
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.kernel_modules import MissingModulesError
from weave_cli.host.firewall.own_rules import ensure_rules, ensure_rules_without_router, remove_rules
from weave_cli.host.firewall.vxlan_guard import ensure_guard, has_guard, remove_guard
from weave_cli.host.netlink.ip_sockets import has_ipv6
from weave_cli.host.netlink.links import Link, find_link, get_link, list_links, list_ports, remove_link
from weave_cli.host.netlink.routes import read_underlay_mtu, uses_custom_tables
from weave_cli.host.system.identity import choose_peer_name
from weave_cli.host.system.modules import describe_loading
from weave_cli.host.system.sysctls import ensure_sysctls, read_sysctl, set_sysctls
from weave_cli.net.addresses import Cidr, Cidr6, is_ipv6
from weave_cli.net.ipv6 import MIN_IPV6_MTU, derive_address6, find_ipv4
from weave_cli.net.network_limit import Admitted
from weave_cli.net.networks import (
    AUTOMATIC,
    BRIDGE_PREFIX,
    EXPOSURE_PREFIX,
    TAP_PREFIX,
    VXLAN6_PREFIX,
    VXLAN_PREFIX,
    Network,
    find_network,
)
from weave_cli.net.overlays import VXLAN_OVERHEAD, WIREGUARD_OVERHEAD

log = logging.getLogger(__name__)

_OUR_DEVICES: Final = (
    (BRIDGE, "bridge"),
    (VXLAN_DEVICE, "vxlan"),
    (VXLAN6_DEVICE, "vxlan"),
    (TAP_DEVICE, "tun"),
    (TUNNEL_DEVICE, "wireguard"),
)

_ISOLATED_PREFIXES: Final = (BRIDGE_PREFIX, VXLAN_PREFIX, VXLAN6_PREFIX, TAP_PREFIX, EXPOSURE_PREFIX)
_ISOLATED_DEVICE: Final = re.compile(f"({'|'.join(_ISOLATED_PREFIXES)})[0-9a-f]{{6}}")

_LINK_LOCAL: Final = Cidr6(0xFE80 << 112, 64)
_BRIDGE_DISABLE_IPV6: Final = f"ipv6/conf/{BRIDGE}/disable_ipv6"

_MIN_MTU: Final = 576
MAX_MTU: Final = 65535


@dataclass(frozen=True, slots=True, kw_only=True)
class HostNetworkConfig:
    """The desired state of the host's network.

    `mtu` is for the bridge and containers; None derives it from the underlay. `tunnel` is the WireGuard
    device, if the network has a password. `makes_tunnel` is False once it is known that the device cannot be
    created.
    """

    bridge_mac: str
    vxlan_mac: str
    udp_port: int
    mtu: int | None
    firewall: FirewallFacts
    """Its exposures are also the bridge's addresses."""
    tunnel: TunnelSettings | None = None
    makes_tunnel: bool = True
    uses_ipv6: bool = False
    """Whether any hosts in the mesh, not necessarily this one, are connected over IPv6."""
    is_limited: bool = False
    """Whether the host has `--only-networks`, which closes the automatic network."""

    @property
    def source(self) -> str | None:
        """The address that VXLAN devices send from; None lets the route decide."""
        address = self.firewall.mesh_address
        return None if address is None or address in ("0.0.0.0", "::") or "%" in address else address

    @property
    def overhead(self) -> int:
        """The header bytes added to a container's packet on its way to another host by IPv4."""
        return VXLAN_OVERHEAD + (0 if self.tunnel is None else WIREGUARD_OVERHEAD)

    @property
    def tunnel_ports(self) -> tuple[int, int]:
        """The ports to which peers may send VXLAN packets inside the tunnel; see WEAVE-TUNNEL."""
        return self.firewall.mesh_port + 1, self.firewall.mesh_port + 2

    @property
    def tunnel_filters(self) -> Filters | None:
        """The filters that the tunnel has with `--only-networks`; None without a tunnel."""
        return (
            None if self.tunnel is None else describe_tunnel_filters(self.tunnel.address, self.tunnel_ports)
        )

    @property
    def wants_vxlan6(self) -> bool:
        """Whether unencrypted frames may travel over IPv6."""
        if not is_ipv6(self.firewall.mesh_address or "::"):
            return False
        trusted = self.firewall.clear_sources
        return self.uses_ipv6 and (trusted is None or any(isinstance(subnet, Cidr6) for subnet in trusted))


@dataclass(frozen=True, slots=True, kw_only=True)
class HostNetwork:
    """The actual state of the host's network. An index changes when its device is recreated.

    `tap_index` is None while no process has the TAP device open. `tunnel` is None if it is not wanted, or if
    it could not be created, in which case `tunnel_error` says why.
    """

    mtu: int
    underlay_mtu: int
    bridge_index: int
    vxlan_index: int
    tap_index: int | None
    failed_sysctls: tuple[str, ...]
    rules_changed: bool
    tunnel: Tunnel | None = None
    tunnel_error: str = ""
    lacks_wireguard: bool = False
    """Whether there is no tunnel because the kernel lacks WireGuard."""
    guard_error: str = ""
    """Why the IPsec policy is missing, so that only the firewall blocks unencrypted VXLAN."""
    guard_changed: bool = False
    vxlan6_index: int | None = None
    ipv6_error: str = ""
    """Why this host must not use IPv6; empty if it may."""
    added_addresses: tuple[int, ...] = ()
    """The exposed addresses that the bridge lacked. They have not been announced."""


def ensure_network(config: HostNetworkConfig) -> HostNetwork:
    """Create or repair the bridge, VXLAN devices, sysctls and firewall rules. Raises HostError."""
    underlay_mtu = read_underlay_mtu()
    mtu = _choose_mtu(config.mtu, underlay_mtu, config.overhead)
    old = read_bridge()
    device_mtu = find_bridge_mtu(BRIDGE, mtu)
    if old is not None and old.mtu > device_mtu:
        log.info("lowering the bridge's MTU from %d to %d", old.mtu, device_mtu)
    bridge = ensure_bridge(config.bridge_mac, mtu, device_mtu=device_mtu)
    if config.tunnel is None and is_link_present(TUNNEL_DEVICE):
        remove_tunnel()
    # Set up both guards before the VXLAN device, which accepts frames from any sender once it is up.
    rules_changed = ensure_rules(config.firewall)
    ipv6_rules_changed, ipv6_error = _try_ipv6_rules(config.firewall)
    tunnel, tunnel_failure = _try_tunnel(config.tunnel if config.makes_tunnel else None, mtu, underlay_mtu)
    if config.tunnel is not None:
        filter_tunnel(config.tunnel.address, config.tunnel_ports, is_limited=config.is_limited)
    guard_changed, guard_error = _try_guard(config)
    has_vxlan6 = config.wants_vxlan6 and not ipv6_error
    vxlan, tap, refused = ensure_ports(
        AUTOMATIC,
        config.vxlan_mac,
        mtu,
        config.udp_port,
        config.tunnel,
        has_vxlan6=has_vxlan6,
        source=config.source,
        admitted=() if config.is_limited else None,
    )
    exposed = _list_exposed(
        config.firewall, with_ipv6=not ipv6_error and read_sysctl(_BRIDGE_DISABLE_IPV6) == "0"
    )
    remove_other_ipv6(exposed)
    added_addresses = ensure_exposed(exposed)
    return HostNetwork(
        mtu=mtu,
        underlay_mtu=underlay_mtu,
        bridge_index=bridge.index,
        vxlan_index=vxlan.index,
        tap_index=None if tap is None else tap.index,
        failed_sysctls=tuple(refused),
        rules_changed=rules_changed or ipv6_rules_changed,
        vxlan6_index=get_link(VXLAN6_DEVICE).index if has_vxlan6 else None,
        ipv6_error=ipv6_error,
        guard_error=guard_error,
        guard_changed=guard_changed,
        added_addresses=added_addresses,
        tunnel=tunnel,
        tunnel_error="" if tunnel_failure is None else tunnel_failure.message,
        lacks_wireguard=isinstance(tunnel_failure, WireGuardUnsupportedError),
    )


def _list_exposed(facts: FirewallFacts, *, with_ipv6: bool) -> list[Cidr]:
    """Return the bridge's addresses. With IPv6 they include a link-local one for neighbour probes."""
    cidrs = [
        exposure.cidr for exposure in facts.exposures if with_ipv6 or not isinstance(exposure.cidr, Cidr6)
    ]
    derived = filter(None, (find_ipv4(cidr.address) for cidr in cidrs))
    return [*cidrs, *(derive_address6(_LINK_LOCAL, ipv4) for ipv4 in derived)]


def ensure_ports(
    network: Network,
    vxlan_mac: str,
    mtu: int,
    udp_port: int,
    tunnel: TunnelSettings | None,
    *,
    has_vxlan6: bool = False,
    source: str | None = None,
    admitted: Admitted = None,
) -> tuple[Link, Link | None, list[str]]:
    """Connect a network's bridge to other hosts. Returns the VXLAN and TAP devices and the failed sysctls."""
    port_mtu = find_port_mtu(network.bridge, mtu)
    filter_bridge(network, admitted)
    filter_uplink(network.tap, admitted)
    vxlan = ensure_vxlan(vxlan_mac, port_mtu, udp_port, network, tunnel, source=source, admitted=admitted)
    if has_vxlan6:
        ensure_vxlan(vxlan_mac, port_mtu, udp_port, network, ipv6=True, source=source, admitted=admitted)
    else:
        remove_link(network.vxlan6)
    return vxlan, ensure_tap_port(port_mtu, name=network.tap, bridge=network.bridge), ensure_sysctls(network)


def list_isolated_networks() -> dict[Network, bool]:
    """Map this host's isolated networks to whether containers use them. Skips those without a key yet."""
    links = list_links()
    used = {link.master for link in links if link.kind == "veth"}
    return {
        Network(network.vni, link.alias): link.index in used
        for link in links
        if link.kind == "bridge" and link.alias and (network := find_network(link.name))
        if not network.is_automatic
    }


def remove_network(network: Network) -> bool:
    """Remove a network's devices. Returns False if the bridge is in use or does not exist."""
    bridge = find_link(network.bridge)
    if bridge is None or any(link.kind == "veth" for link in list_ports(bridge)):
        return False
    remove_link(network.vxlan)
    remove_link(network.vxlan6)
    return remove_link(network.bridge)


def release_ports(config: HostNetworkConfig) -> None:
    """Remove devices of an earlier run whose UDP ports are now needed by other devices, or are unguarded.

    Whether VXLAN or WireGuard gets a port depends on the password and the trusted subnets. The VXLAN devices
    of isolated networks are recreated with their networks. Raises HostError.
    """
    if is_link_present(TUNNEL_DEVICE) and read_tunnel_port() == config.udp_port:
        remove_tunnel()
    remove_vxlan_devices(except_port=config.udp_port)


def _try_ipv6_rules(facts: FirewallFacts) -> tuple[bool, str]:
    """Return whether rules changed, and an error if they are missing. No port is opened without them."""
    if not has_ipv6():
        return False, "its kernel has no IPv6"
    try:
        return ensure_rules(facts, ipv6=True), ""
    except MissingModulesError as error:
        return False, f"{error.message}. {describe_loading(error.modules)}"
    except HostError as error:
        return False, error.message


def lacks_guard(config: HostNetworkConfig) -> bool:
    """Whether the VXLAN port needs an IPsec policy, and a part of it is missing. Raises OSError."""
    trusted = config.firewall.clear_sources
    return trusted is not None and not has_guard(config.udp_port, trusted)


def _try_guard(config: HostNetworkConfig) -> tuple[bool, str]:
    """Update the IPsec policy of the VXLAN port. Returns whether it was added, and any error."""
    trusted = config.firewall.clear_sources
    try:
        if trusted is None:
            remove_guard()
        elif refused := set_sysctls({f"ipv4/conf/{TUNNEL_DEVICE}/disable_policy": "1"}):
            remove_guard()  # it would block the tunnel, too
            return False, f"cannot set sysctl {refused[0]}"
        else:
            return ensure_guard(config.udp_port, trusted), ""
    except OSError as error:
        return False, "" if trusted is None else f"cannot add an IPsec policy: {error}"
    return False, ""


def _try_tunnel(
    wanted: TunnelSettings | None, mtu: int, underlay_mtu: int
) -> tuple[Tunnel | None, HostError | None]:
    """Return the tunnel, or the reason why there is none, in which case frames use another overlay."""
    if wanted is None:
        return None, None
    try:
        return ensure_tunnel(wanted, find_tunnel_mtu(mtu, underlay_mtu - WIREGUARD_OVERHEAD)), None
    except HostError as error:
        return None, error


def prepare_bridge(mtu: int | None, firewall: FirewallFacts) -> None:
    """Create a bridge for attaching containers before the first launch. The router completes it later."""
    if read_bridge() is None:
        name = choose_peer_name(random.SystemRandom())
        ensure_bridge(format_peer_name(name), _choose_mtu(mtu, read_underlay_mtu(), VXLAN_OVERHEAD))
        ensure_sysctls()
        ensure_rules_without_router(firewall)


def _choose_mtu(wanted: int | None, underlay_mtu: int, overhead: int) -> int:
    mtu = wanted if wanted is not None else max(min(underlay_mtu, MAX_MTU) - overhead, MIN_IPV6_MTU)
    if not _MIN_MTU <= mtu <= MAX_MTU - VXLAN_OVERHEAD:
        raise HostError(
            f"an MTU of {mtu} bytes is out of range",
            hint=f"Set WEAVE_MTU between {_MIN_MTU} and {MAX_MTU - VXLAN_OVERHEAD}.",
            code=Code.BAD_SETTING,
        )
    return mtu


def tear_down(*, keeps_bridge: bool = False) -> list[str]:
    """Remove everything, including containers' veth pairs. Returns the names of the removed devices."""
    # The tunnel's rules can outlive its device. Removing them imports pyroute2, which is slow.
    may_have_tunnel = is_link_present(TUNNEL_DEVICE) or uses_custom_tables()
    tunnels = [TUNNEL_DEVICE] if may_have_tunnel and remove_tunnel() else []
    removed = [name for name in list_our_devices(keeps_bridge=keeps_bridge) if remove_link(name)]
    release_docker_ports()
    remove_rules()  # last, because they guard the devices
    with suppress(OSError):  # a kernel without IPsec has no policies
        remove_guard()
    return tunnels + removed


def list_our_devices(*, keeps_bridge: bool = False) -> list[str]:
    """Return the devices that `tear_down` would remove."""
    names = [link.name for link in list_links() if _is_ours(link)]
    return [name for name in names if not (keeps_bridge and name == BRIDGE)]


def _is_ours(link: Link) -> bool:
    is_named = (link.name, link.kind) in _OUR_DEVICES or bool(_ISOLATED_DEVICE.fullmatch(link.name))
    return is_named or (link.kind == "veth" and is_our_veth(link.name))
