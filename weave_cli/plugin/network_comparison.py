"""Compares the definition of a shared network with what Docker has. No I/O."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, Final, NamedTuple

from weave_cli.base.names import GLOBAL_DRIVER, IPV6_OPTION, SHARED_KEY_OPTION, SHARED_LABEL
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.container_isolation import list_restrictions
from weave_cli.router_api.network_copies import CopyState

#: A digest of the requested settings. An engine's `default-network-opts` add others, which recreating the
#: network would not remove.
_DIGEST_LABEL: Final = "works.weave.definition"
#: Newer engines list these among the options of every network.
_ENGINE_OPTIONS: Final = ("com.docker.network.enable_ipv4", "com.docker.network.enable_ipv6")


class NetworkSpec(NamedTuple):
    """The settings of a Docker network."""

    driver: str
    subnet: str
    subnet6: str
    is_internal: bool
    options: Mapping[str, str]
    labels: Mapping[str, str]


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


def make_spec(row: Mapping[str, Any], *, has_ipv6: bool) -> NetworkSpec | None:
    """The Docker network for an entry of the router's list; None if it was removed."""
    if row["removed"]:
        return None
    spec = NetworkSpec(
        driver=GLOBAL_DRIVER,
        subnet=row["subnet"],
        subnet6=row["options"].get(IPV6_OPTION, "") if has_ipv6 else "",
        is_internal=row["internal"],
        options={**row["options"], SHARED_KEY_OPTION: row["key"]},
        labels={},
    )
    digest = hashlib.sha256(json.dumps(_flatten(spec), sort_keys=True).encode()).hexdigest()[:16]
    return spec._replace(labels={SHARED_LABEL: row["name"], _DIGEST_LABEL: digest})


def compare(
    name: str, wanted: NetworkSpec | None, actual: NetworkSpec | None, *, is_in_use: bool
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


def _list_differences(wanted: NetworkSpec, actual: NetworkSpec) -> tuple[str, ...]:
    if actual.labels.get(_DIGEST_LABEL) == wanted.labels[_DIGEST_LABEL]:
        return ()
    defined = _flatten(wanted)
    present = _flatten(actual)
    keys = sorted(key for key in defined | present if defined.get(key) != present.get(key))
    return tuple(f"{key}={present.get(key) or 'none'}" for key in keys)


def _flatten(spec: NetworkSpec) -> dict[str, str]:
    return {
        **{key: value for key, value in spec.options.items() if key not in _ENGINE_OPTIONS},
        "driver": spec.driver,
        "subnet": spec.subnet,
        "subnet6": spec.subnet6,
        "internal": str(spec.is_internal).lower(),
    }


def _is_less_restricted(wanted: NetworkSpec, actual: NetworkSpec) -> bool:
    required = list_restrictions(wanted.options, is_internal=wanted.is_internal)
    return not required <= list_restrictions(actual.options, is_internal=actual.is_internal)


def _may_duplicate_addresses(wanted: NetworkSpec, actual: NetworkSpec) -> bool:
    """Whether the subnets overlap, although they may be allocated from different parts of the range."""
    if actual.subnet in (wanted.subnet, ""):
        return False
    return parse_cidr(wanted.subnet).network.overlaps(parse_cidr(actual.subnet).network)
