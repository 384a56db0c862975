"""The networks that containers are in: the automatic one, and isolated ones. Values and names only.

Each is a bridge on every host that has containers in it, with a VXLAN device and a TAP device as its ports to
other hosts. The VXLAN network identifier (VNI) of an isolated network follows from its key, which all hosts
know: so they agree on it without asking each other. Two keys may lead to one number, once in 16 million
pairs; a host that has both refuses the second.
"""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.names import BRIDGE, TAP_DEVICE, VXLAN6_DEVICE, VXLAN_DEVICE
from weave_cli.net.addresses import is_ipv6

#: Of the automatic network: "wev" in ASCII.
SHARED_VNI: Final = 0x776576

#: What the devices of an isolated network are called, the number in hexadecimal behind.
BRIDGE_PREFIX: Final = "weavebr-"
VXLAN_PREFIX: Final = "weavevx-"
VXLAN6_PREFIX: Final = "weavevx6-"
TAP_PREFIX: Final = "weavetp-"

_KEY = re.compile(r"[\x21-\x7e]{1,128}", re.ASCII)
_BRIDGE = re.compile(BRIDGE_PREFIX + "([0-9a-f]{6})")


class Network(NamedTuple):
    """`key`, of an isolated one: the id of the Docker network, or a word that several hosts were given."""

    vni: int
    key: str = ""

    @property
    def is_automatic(self) -> bool:
        """Every host has it, and may have an address of its own there."""
        return self.vni == SHARED_VNI

    @property
    def relays(self) -> bool:
        """Whether hosts pass broadcasts on to others. That needs the network on all of them."""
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
        """The device that sends to the host with this address."""
        return self.vxlan6 if is_ipv6(ip) else self.vxlan

    @property
    def uplinks(self) -> tuple[str, ...]:
        """The ports of the bridge that lead to other hosts; not all of them need exist."""
        return self.vxlan, self.vxlan6, self.tap

    @property
    def tap(self) -> str:
        return TAP_DEVICE if self.is_automatic else f"{TAP_PREFIX}{self.vni:06x}"


AUTOMATIC: Final = Network(SHARED_VNI)


def derive_isolated_network(key: str) -> Network:
    """Raises UsageError for a key with blanks in it, a long or an empty one."""
    if not _KEY.fullmatch(key):
        raise UsageError(
            f"{key!r:.80} does not name a network", hint="Use up to 128 visible ASCII characters."
        )
    import hashlib  # three megabytes, which the sleeve process has no use for

    # Hosts of all versions must hash the same words.
    vni = int.from_bytes(hashlib.sha256(b"weave realm " + key.encode()).digest()[:3], "big")
    while vni in (0, SHARED_VNI):
        vni += 1
    return Network(vni, key)


def find_network(bridge: str) -> Network | None:
    """The network, without its key, whose bridge has that name; None if the bridge is not ours."""
    if found := _BRIDGE.fullmatch(bridge):
        return Network(int(found[1], 16))
    return AUTOMATIC if bridge == BRIDGE else None
