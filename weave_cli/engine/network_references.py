"""Interprets the ways in which Docker refers to a network: by ID, by name, or by the start of an ID.

A container's network mode and the keys of its networks may be any of these, as the user wrote them. No I/O.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from weave_cli.engine.container_values import read_networks

if TYPE_CHECKING:
    from weave_cli.engine.api_types import AnyContainer, EndpointSettings

_ID_PREFIX: Final = re.compile("[0-9a-f]{1,64}")


def find_network_id(reference: str, names: Mapping[str, str]) -> str | None:
    """Return the ID of the network that Docker would choose; None if there is none, or several.

    names: the names of all networks by ID, because any name wins over the start of an ID.
    """
    if reference in names:
        return reference
    named = [network_id for network_id, name in names.items() if name == reference]
    matches = named or [network_id for network_id in names if reference and network_id.startswith(reference)]
    return matches[0] if len(matches) == 1 else None


def list_joined(container: AnyContainer, names: Mapping[str, str]) -> list[tuple[str, EndpointSettings]]:
    """Return the network ID and settings of each endpoint. Docker fills in the ID only at the first start."""
    return [
        (network_id, entry)
        for key, entry in read_networks(container).items()
        if (network_id := entry.get("NetworkID") or find_network_id(key, names))
    ]


def read_by_name(container: AnyContainer, names: Mapping[str, str]) -> dict[str, EndpointSettings]:
    """Return the settings of each endpoint by its network's name. A removed network keeps its key."""
    return {
        names.get(entry.get("NetworkID") or find_network_id(key, names) or "", key): entry
        for key, entry in read_networks(container).items()
    }


def is_created_on(container: AnyContainer, network: str) -> bool:
    """Whether the container's network mode refers to the network of this name, which may be gone."""
    names = {entry.get("NetworkID") or key: key for key, entry in read_networks(container).items()}
    return names.get(find_network_id(read_mode(container), names) or "") == network


def is_pinned_to_removed(container: AnyContainer, names: Mapping[str, str]) -> bool:
    """Whether the container's network mode is the ID, or the start of the ID, of a removed network."""
    mode = read_mode(container)
    entries = read_networks(container)
    # A name such as `db` looks like an ID, but is also the key of its endpoint.
    if mode in entries or not _ID_PREFIX.fullmatch(mode) or find_network_id(mode, names):
        return False
    return any(not entry.get("NetworkID") or is_created_on(container, key) for key, entry in entries.items())


def read_mode(container: AnyContainer) -> str:
    """Return the first `--network` of a container, as the user wrote it."""
    return (container.get("HostConfig") or {}).get("NetworkMode") or ""
