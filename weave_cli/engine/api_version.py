"""Chooses the API version of requests that are sent without a negotiation.

Docker has deprecated paths without a version, and no version suits all engines: 20.10 ends at 1.41, and 29
starts at 1.44. But each response names the engine's newest version, even one that rejects ours. So the first
request of a process uses a guess, and is repeated if that was wrong.
"""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.settings import Settings

VERSION_HEADER: Final = "Api-Version"
#: Docker 25 to 29 accept it.
_GUESS: Final = "1.44"
#: Clients negotiate with these, so they need no version.
_NEGOTIATION_PATHS: Final = ("/_ping", "/version")

#: The newest version of each engine that has responded, by its URL.
_newest: Final[dict[str, str]] = {}


def add_version(settings: Settings, path: str) -> str:
    """Prefix a path with DOCKER_API_VERSION if that is set, or else with the engine's version."""
    if settings.api_version is None and path in _NEGOTIATION_PATHS:
        return path
    return f"/v{settings.api_version or _newest.get(settings.docker_url, _GUESS)}{path}"


def learn_version(settings: Settings, header: str | None) -> None:
    """Take the version for later requests from a response's VERSION_HEADER."""
    if header and re.fullmatch(r"[0-9]+\.[0-9]+", header):
        _newest[settings.docker_url] = header
