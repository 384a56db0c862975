"""Chooses the labels that discovery shares (docs/reference/discovery.md#shared-labels). No I/O.

Dashboards keep API keys in labels, so not all can be shared. But a rule that excludes containers by a label
matches nothing without it. Such labels are short, as in `visibility=lan`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final

from weave_cli.router_api.discovery import (
    COMPOSE_LABELS,
    DEFAULT_PREFIXES,
    ContainerDetails,
    RefusedPrefixes,
    has_prefix,
)

_SHORT_VALUE: Final = re.compile(r"[\w.-]{0,16}")
#: These values are no secret under any name, as in `auth=none`.
_SWITCHES: Final = frozenset(("true", "false", "yes", "no", "on", "off", "1", "0", "none"))
#: All settings of a dashboard's widget serve to read a service's API, whatever they are called.
_SECRET_NAME: Final = re.compile(
    r"pass|pw|psk|otp|jwt|bearer|secret|token|key|auth|cred|user|login|hash|salt|session|cookie"
    r"|topic|community|webhook|widget|code(?![a-z])|(?<![a-z])pin(?![a-z])"
)


def select_chosen(
    details: ContainerDetails, prefixes: Sequence[str], allowed: Sequence[str] | None = None
) -> ContainerDetails:
    """Keep the labels that a subscriber has chosen. allowed: the prefixes to which this host limits it."""
    labels = {
        name: value
        for name, value in details.labels.items()
        if name in COMPOSE_LABELS
        or (has_prefix(name, prefixes) and (allowed is None or has_prefix(name, allowed)))
    }
    return replace(details, labels=labels)


def select_shared(
    details: ContainerDetails, prefixes: Sequence[str], allowed: Sequence[str] | None = None
) -> ContainerDetails:
    """Keep the chosen labels and the short ones, and name the others."""
    short = {name: value for name, value in details.labels.items() if _is_short(name.lower(), value)}
    chosen = select_chosen(details, prefixes, allowed).labels
    # The short labels alone could be a route without its password.
    refused = _list_matching(prefixes, details.labels.keys() - short.keys() - chosen.keys())
    labels = {name: value for name, value in short.items() if not has_prefix(name, refused)} | {**chosen}
    withheld = tuple(sorted(details.labels.keys() - labels.keys()))
    return replace(details, labels=labels, withheld=withheld, used_labels=None, sockets=())


def list_refusals(
    prefixes: Sequence[str], containers: Iterable[tuple[str, ContainerDetails]]
) -> list[RefusedPrefixes]:
    """Find the chosen prefixes under which hosts withhold labels. Each container is given with its host."""
    withheld: dict[str, set[str]] = {}
    for host, details in containers:
        withheld.setdefault(host, set()).update(details.withheld or ())
    refused = ((host, _list_matching(prefixes, names)) for host, names in sorted(withheld.items()))
    return [{"host": host, "prefixes": matching} for host, matching in refused if matching]


def _list_matching(prefixes: Sequence[str], names: Collection[str]) -> list[str]:
    """The prefixes with which any of the label names begins."""
    return [prefix for prefix in prefixes if any(has_prefix(name, (prefix,)) for name in names)]


def _is_short(name: str, value: str) -> bool:
    if name.startswith(DEFAULT_PREFIXES):  # a part of a proxy's labels could be a route without its password
        return False
    return value.lower() in _SWITCHES or bool(_SHORT_VALUE.fullmatch(value) and not _SECRET_NAME.search(name))
