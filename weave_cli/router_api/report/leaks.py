"""Counts of leaked resources on a host, which the plugin reports for `weave status`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

#: In display order. Devices are veth pairs that belong to no endpoint and no container.
KINDS: Final = ("endpoints", "addresses", "devices", "names")


@dataclass(frozen=True, slots=True, kw_only=True)
class Leaks:
    """Leaked resources by kind (see KINDS)."""

    suspected: Mapping[str, int]
    """Leaks that the plugin's last scan found; they are removed if the next scan confirms them."""
    removed: Mapping[str, int]
    """Leaks that were removed since the plugin started."""
