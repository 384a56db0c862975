"""Chooses the labels that discovery shares (docs/reference/discovery.md#shared-labels). No I/O.

Dashboards keep API keys in labels, so not all can be shared. But a rule that excludes containers by a label
matches nothing without it. Such labels are short, as in `visibility=lan`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from weave_cli.router_api.discovery import COMPOSE_LABELS, DEFAULT_PREFIXES, ContainerDetails

_SHORT_VALUE: Final = re.compile(r"[\w.-]{0,16}")
#: These values are no secret under any name, as in `auth=none`.
_SWITCHES: Final = frozenset(("true", "false", "yes", "no", "on", "off", "1", "0", "none"))
#: All settings of a dashboard's widget serve to read a service's API, whatever they are called.
_SECRET_NAME: Final = re.compile(
    r"pass|pw|psk|otp|jwt|bearer|secret|token|key|auth|cred|user|login|hash|salt|session|cookie"
    r"|topic|community|webhook|widget|code(?![a-z])|(?<![a-z])pin(?![a-z])"
)


def select_chosen(details: ContainerDetails, prefixes: Sequence[str]) -> ContainerDetails:
    """Keep the labels that a subscriber has chosen. Prefixes ignore case, as Traefik does for label names."""
    starts = tuple(prefix.lower() for prefix in prefixes)
    labels = {
        name: value
        for name, value in details.labels.items()
        if name in COMPOSE_LABELS or name.lower().startswith(starts)
    }
    return replace(details, labels=labels)


def select_shared(details: ContainerDetails, prefixes: Sequence[str]) -> ContainerDetails:
    """Keep the chosen labels and the short ones, and name the others."""
    labels = {name: value for name, value in details.labels.items() if _is_short(name.lower(), value)}
    labels |= select_chosen(details, prefixes).labels
    withheld = tuple(sorted(details.labels.keys() - labels.keys()))
    return replace(details, labels=labels, withheld=withheld, used_labels=None)


def _is_short(name: str, value: str) -> bool:
    if name.startswith(DEFAULT_PREFIXES):  # a part of a proxy's labels could be a route without its password
        return False
    return value.lower() in _SWITCHES or bool(_SHORT_VALUE.fullmatch(value) and not _SECRET_NAME.search(name))
