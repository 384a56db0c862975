"""Changes the labels with which Traefik would publish what the user has not chosen to publish. No I/O."""

from __future__ import annotations

import re
from collections.abc import Set
from dataclasses import replace
from typing import Final

from weave_cli.router.discovery.catalog import Container

_UDP_ROUTER: Final = re.compile(r"traefik\.udp\.routers\.[^.]+")
#: No entry point has this name. Traefik's error shows it.
_NO_ENTRY_POINT: Final = "needs-entrypoints-label"


def restrict(container: Container, used_labels: Set[str]) -> Container:
    """Return the container as it is served. used_labels: those that Traefik's settings name."""
    labels = dict(container.details.labels)
    if not used_labels.isdisjoint(container.details.withheld or ()):
        # A constraint cannot exclude the container by a label that Traefik does not get.
        labels = {name: value for name, value in labels.items() if not name.lower().startswith("traefik.")}
        labels["traefik.enable"] = "false"
    # Traefik has no default entry points for UDP, and would put such a router on all of them.
    spellings = {name.lower(): name for name in labels}
    for option in {f"{match[0]}.entrypoints" for name in spellings if (match := _UDP_ROUTER.match(name))}:
        name = spellings.get(option, option)
        labels[name] = labels.get(name) or _NO_ENTRY_POINT
    return replace(container, details=replace(container.details, labels=labels))
