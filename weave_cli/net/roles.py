"""The roles of containers on a network with `--isolate-containers`. No I/O.

A spoke (an ordinary container) communicates only with hubs. The role is part of the MAC address, so the
filters of one container need to know nothing about the others.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

#: The endpoint option that makes a container a hub.
HUB_OPTION: Final = "works.weave.hub"
#: A fixed MAC address that starts like this does too, because Compose before 2.27.1 has no endpoint options.
#: The last three bytes spell "hub", so no address has them by chance.
HUB_MAC_PREFIX: Final = "02:68:75:62:"

#: The first byte of a spoke's MAC address. It lacks the "locally administered" bit, which all other addresses
#: that weave or Docker generate have, so neither a hub nor a host gets it by chance. A physical device can,
#: and then counts as a spoke.
SPOKE_MAC_PREFIX: Final = 0xEC


class Role(StrEnum):
    """A container's role on one network. The values are part of the API and of the protocol."""

    #: The network does not isolate its containers.
    NONE = ""
    HUB = "hub"
    SPOKE = "spoke"


def read_role(mac: str) -> Role:
    """Return the role that a MAC address has on a network that isolates its containers."""
    return Role.SPOKE if mac.lower().startswith(f"{SPOKE_MAC_PREFIX:x}:") else Role.HUB
