"""The automatic network, isolated networks, and the scope of Docker networks. No I/O.

A network is a bridge on every host that has containers in it, with a VXLAN device and a TAP device as uplinks
to other hosts. The VXLAN network identifier (VNI) of an isolated network is a hash of its key, so hosts agree
on it without coordination. One pair of keys in 16 million collides; a host that has both rejects the second.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import (
    BRIDGE,
    GLOBAL_DRIVER,
    ISOLATED_OPTION,
    PLUGIN_DRIVERS,
    SHARED_KEY_OPTION,
    TAP_DEVICE,
    VXLAN6_DEVICE,
    VXLAN_DEVICE,
)
from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import FALSE_VALUES
from weave_cli.net.addresses import Cidr, is_ipv6, parse_any_cidr

#: The VNI of the automatic network: "wev" in ASCII.
SHARED_VNI: Final = 0x776576

#: Heartbeats between routers are frames of the automatic network with this EtherType.
HEARTBEAT_ETHERTYPE: Final = 0x88B5

#: Device names of an isolated network are these prefixes followed by the VNI in hexadecimal.
BRIDGE_PREFIX: Final = "weavebr-"
VXLAN_PREFIX: Final = "weavevx-"
VXLAN6_PREFIX: Final = "weavevx6-"
TAP_PREFIX: Final = "weavetp-"
#: The host's own interface on an isolated network, and the bridge port at its other end.
EXPOSURE_PREFIX: Final = "weaveex-"
EXPOSURE_PORT_PREFIX: Final = "weavexp-"

#: The firewall mark of packets that `--allow-from` admits. It avoids the bits of Tailscale and Kubernetes.
ADMITTED_MARK: Final = 0x77000076

_KEY = re.compile(r"[\x21-\x7e]{1,128}", re.ASCII)
_BRIDGE = re.compile(BRIDGE_PREFIX + "([0-9a-f]{6})")


class Network(NamedTuple):
    """A network. The `key` of an isolated one is its Docker network ID, or a name shared by its hosts."""

    vni: int
    key: str = ""

    @property
    def is_automatic(self) -> bool:
        """Whether this is the network that every host has."""
        return self.vni == SHARED_VNI

    @property
    def relays(self) -> bool:
        """Whether hosts relay broadcasts to other hosts, which requires the network on all of them."""
        return self.is_automatic

    @property
    def bridge(self) -> str:
        return BRIDGE if self.is_automatic else f"{BRIDGE_PREFIX}{self.vni:06x}"

    @property
    def vxlan(self) -> str:
        return VXLAN_DEVICE if self.is_automatic else f"{VXLAN_PREFIX}{self.vni:06x}"

    @property
    def vxlan6(self) -> str:
        return VXLAN6_DEVICE if self.is_automatic else f"{VXLAN6_PREFIX}{self.vni:06x}"

    def vxlan_to(self, ip: str) -> str:
        """Return the VXLAN device that sends to the host with this address."""
        return self.vxlan6 if is_ipv6(ip) else self.vxlan

    @property
    def uplinks(self) -> tuple[str, ...]:
        """The bridge ports that lead to other hosts. Some may not exist."""
        return self.vxlan, self.vxlan6, self.tap

    @property
    def tap(self) -> str:
        return TAP_DEVICE if self.is_automatic else f"{TAP_PREFIX}{self.vni:06x}"

    @property
    def exposure(self) -> str:
        return f"{EXPOSURE_PREFIX}{self.vni:06x}"

    @property
    def exposure_port(self) -> str:
        return f"{EXPOSURE_PORT_PREFIX}{self.vni:06x}"


AUTOMATIC: Final = Network(SHARED_VNI)


def derive_isolated_network(key: str) -> Network:
    """Derive an isolated network, including its VNI, from its key.

    Raises UsageError if the key is empty, too long, or not printable ASCII without spaces.
    """
    if not _KEY.fullmatch(key):
        raise UsageError(f"invalid network key {key!r:.80}", hint="Use up to 128 visible ASCII characters.")
    import hashlib  # imported late: it costs 3 MB, and the forwarder does not need it

    # This prefix must not change: all releases must derive the same VNI.
    vni = int.from_bytes(hashlib.sha256(b"weave realm " + key.encode()).digest()[:3], "big")
    while vni in (0, SHARED_VNI):
        vni += 1
    return Network(vni, key)


def find_network(bridge: str) -> Network | None:
    """Return the network, without its key, that has this bridge; None if the bridge is not ours."""
    if match := _BRIDGE.fullmatch(bridge):
        return Network(int(match[1], 16))
    return AUTOMATIC if bridge == BRIDGE else None


def is_host_only(network: Mapping[str, Any]) -> bool:
    """Whether a Docker network, as Docker lists it, uses the driver `weave` and exists only on this host.

    Such a network spans hosts if Docker shares it through a cluster store, if an option joins it with
    networks on other hosts, or if it is part of the automatic network.
    """
    options = network.get("Options") or {}
    return (
        network["Driver"] == GLOBAL_DRIVER
        and network.get("Scope") == "local"
        and not options.get(SHARED_KEY_OPTION)
        and options.get(ISOLATED_OPTION) not in FALSE_VALUES
    )


def list_uncoordinated_subnets(network: Mapping[str, Any]) -> tuple[Cidr, ...]:
    """Return the subnets of a Docker network that span hosts although each host assigns from all of them.

    With `--ip-range`, the user has divided the subnet among the hosts.
    """
    ipam = network.get("IPAM") or {}
    if (
        network["Driver"] not in PLUGIN_DRIVERS
        or network.get("Scope") != "local"
        or ipam.get("Driver") != "default"
        or is_host_only(network)
    ):
        return ()
    pools = (pool for pool in ipam.get("Config") or () if pool.get("Subnet") and not pool.get("IPRange"))
    return tuple(parse_any_cidr(pool["Subnet"]).subnet for pool in pools)
