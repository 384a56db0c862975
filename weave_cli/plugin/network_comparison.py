"""Compares the definition of a shared network with what Docker has. No I/O."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from enum import Enum, auto
from typing import Final, NamedTuple

from weave_cli.base.constants import GLOBAL_DRIVER, SHARED_KEY_OPTION, SHARED_LABEL
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.container_isolation import list_restrictions
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.shared_networks import NetworkEntry

#: A digest of the requested settings. An engine's `default-network-opts` add others, which recreating the
#: network would not remove.
_DIGEST_LABEL: Final = "works.weave.definition"
#: Newer engines list these among the options of every network.
_ENGINE_OPTIONS: Final = ("com.docker.network.enable_ipv4", "com.docker.network.enable_ipv6")


class Action(Enum):
    NONE = auto()
    CREATE = auto()
    REMOVE = auto()
    REPLACE = auto()


class Comparison(NamedTuple):
    """What to do, or else the state that says why not."""

    action: Action = Action.NONE
    state: CopyState = CopyState.READY
    differences: tuple[str, ...] = ()
    refuses_starts: bool = False


def to_docker_network(entry: NetworkEntry, *, has_ipv6: bool) -> DockerNetwork | None:
    """The network that Docker should have for an entry of the router's list; None if it should have none."""
    definition = entry.definition
    if definition.is_removed or entry.is_excluded:
        return None
    network = DockerNetwork(
        name=entry.name,
        driver=GLOBAL_DRIVER,
        subnet=definition.subnet,
        subnet6=definition.subnet6 if has_ipv6 else "",
        is_internal=definition.is_internal,
        options={**dict(definition.options), SHARED_KEY_OPTION: entry.key},
    )
    digest = hashlib.sha256(json.dumps(_flatten(network), sort_keys=True).encode()).hexdigest()[:16]
    return replace(network, labels={SHARED_LABEL: entry.name, _DIGEST_LABEL: digest})


def compare(
    name: str, wanted: DockerNetwork | None, actual: DockerNetwork | None, *, is_in_use: bool
) -> Comparison:
    """Decide how Docker's network of this name gets to match. is_in_use: it has running containers."""
    if actual is None:
        return Comparison(Action.CREATE if wanted else Action.NONE)
    if actual.labels.get(SHARED_LABEL) != name:
        if wanted is None:
            return Comparison()
        return Comparison(state=CopyState.NAME_TAKEN, differences=(f"driver={actual.driver}",))
    if wanted is None:
        return Comparison(state=CopyState.ORPHANED) if is_in_use else Comparison(Action.REMOVE)
    differences = _list_differences(wanted, actual)
    if not differences:
        return Comparison()
    is_unsafe = _is_less_restricted(wanted, actual) or _may_duplicate_addresses(wanted, actual)
    if not is_in_use:
        return Comparison(Action.REPLACE, refuses_starts=is_unsafe)
    state = CopyState.BLOCKED if is_unsafe else CopyState.CONFLICT
    return Comparison(state=state, differences=differences, refuses_starts=is_unsafe)


def _list_differences(wanted: DockerNetwork, actual: DockerNetwork) -> tuple[str, ...]:
    if actual.labels.get(_DIGEST_LABEL) == wanted.labels[_DIGEST_LABEL]:
        return ()
    defined = _flatten(wanted)
    present = _flatten(actual)
    keys = sorted(key for key in defined | present if defined.get(key) != present.get(key))
    return tuple(f"{key}={present.get(key) or 'none'}" for key in keys)


def _flatten(network: DockerNetwork) -> dict[str, str]:
    return {
        **{key: value for key, value in network.options.items() if key not in _ENGINE_OPTIONS},
        "driver": network.driver,
        "subnet": network.subnet,
        "subnet6": network.subnet6,
        "internal": str(network.is_internal).lower(),
    }


def _is_less_restricted(wanted: DockerNetwork, actual: DockerNetwork) -> bool:
    required = list_restrictions(wanted.options, is_internal=wanted.is_internal)
    return not required <= list_restrictions(actual.options, is_internal=actual.is_internal)


def _may_duplicate_addresses(wanted: DockerNetwork, actual: DockerNetwork) -> bool:
    """Whether the subnets overlap, although they may be allocated from different parts of the range."""
    if actual.subnet in (wanted.subnet, ""):
        return False
    return parse_cidr(wanted.subnet).network.overlaps(parse_cidr(actual.subnet).network)
