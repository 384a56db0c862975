"""Platforms of images, as in `docker run --platform linux/arm64/v8`. No I/O."""

from __future__ import annotations

import json
from typing import Final, NamedTuple

#: Other names that Docker accepts for processors.
_ALIASES: Final = {
    "x86_64": "amd64",
    "x86-64": "amd64",
    "aarch64": "arm64",
    "i386": "386",
    "armhf": "arm",
    "armel": "arm",
}


class Platform(NamedTuple):
    architecture: str
    variant: str = ""

    def to_json(self) -> str:
        """As Docker's API takes it since version 1.49, to tell of one image of several."""
        found = {"os": "linux", "architecture": self.architecture}
        return json.dumps({**found, "variant": self.variant} if self.variant else found)


def parse_platform(text: str | None) -> Platform | None:
    """Parse `OS[/PROCESSOR[/VARIANT]]` or `PROCESSOR`; None if it names no processor."""
    parts = (text or "").lower().split("/")
    if len(parts) == 1 and parts[0] != "linux":
        parts.insert(0, "linux")
    if len(parts) < 2 or not parts[1]:
        return None
    return Platform(architecture=_ALIASES.get(parts[1], parts[1]), variant=parts[2] if len(parts) > 2 else "")
