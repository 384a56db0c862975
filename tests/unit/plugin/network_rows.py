"""Builds the router's description of a shared network."""

from __future__ import annotations

from typing import Any


def row(name: str, version: int = 1, **changes: Any) -> dict[str, Any]:
    return {
        "name": name,
        "key": f"name:{name}",
        "version": version,
        "subnet": "10.33.1.0/24",
        "options": {"works.weave.multicast": "true"},
        "internal": False,
        "removed": False,
        "hosts": [],
        **changes,
    }
