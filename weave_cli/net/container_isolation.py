"""How a network of `weave network create --isolate-containers` is marked. No I/O.

The three marks are stored in definitions and in Docker. They keep off the containers of 0.5.0 and earlier,
which attach no filters, and which can still reach the mesh through a router that accepts them:

- Their plugins reject the value of the driver option, so they cannot create the Docker network. Their routers
  still store and relay the definition.
- The key differs from that of an ordinary network with this name, so an outdated copy has another VNI.
- They reject the ID of the address pool, which Docker stores.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from weave_cli.base.constants import ISOLATED_OPTION
from weave_cli.base.go_booleans import FALSE_VALUES

#: The value of ISOLATED_OPTION, among both the driver's and the IPAM driver's options.
ISOLATE_CONTAINERS: Final = "containers"
#: Followed by the network's name.
KEY_PREFIX: Final = "isolate-containers:"
#: Docker stores it as part of the ID.
POOL_ID_SUFFIX: Final = "-needs-weave-0.6.0-or-later"


def isolates_containers(options: Mapping[str, object]) -> bool:
    """Whether the network with these options lets ordinary containers talk only with hubs."""
    return options.get(ISOLATED_OPTION) == ISOLATE_CONTAINERS


def list_restrictions(options: Mapping[str, str], *, is_internal: bool) -> set[str]:
    """What a shared network's containers are kept away from."""
    restrictions = {
        "outside": is_internal,
        "automatic network": options.get(ISOLATED_OPTION) not in FALSE_VALUES,
        "each other": isolates_containers(options),
    }
    return {name for name, applies in restrictions.items() if applies}
