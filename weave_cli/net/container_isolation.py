"""How a network of `weave network create --isolate-containers` is marked. No I/O.

Three marks are stored in definitions and in Docker, so none may change: the value of a driver option, the
prefix of the key, and the suffix of the address pool's ID. A plugin that cannot isolate containers rejects
the first and the last. The key gives the network another VNI than an ordinary one with this name.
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
