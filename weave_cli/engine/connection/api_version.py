"""Chooses the version of Docker's API: the newest one that the engine has and that weave is tested with.

Docker has deprecated paths without a version, and no version suits all engines: 20.10 ends at 1.41, and 29.0
starts at 1.44. But each response names the engine's newest version, even one that rejects ours. So the first
request of a process uses a guess, and is repeated if that was wrong.
"""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.settings import Settings, is_older

VERSION_HEADER: Final = "Api-Version"
#: That of Docker 28.5, the newest engine in CI. Docker removes fields from new versions.
NEWEST_TESTED: Final = "1.51"
#: Docker 25 to 29 accept it.
_GUESS: Final = "1.44"
#: Clients negotiate with these, so they need no version.
_NEGOTIATION_PATHS: Final = ("/_ping", "/version")
_REFUSAL: Final = re.compile(rb"Minimum supported API version is ([0-9]+\.[0-9]+)")

#: The newest version of each engine that has responded, by its URL.
_newest: Final[dict[str, str]] = {}
#: The oldest version of each engine that has refused ours, by its URL and its newest version.
_oldest: Final[dict[tuple[str, str], str]] = {}


def add_version(settings: Settings, path: str) -> str:
    """Prefix a path with the version to use."""
    if settings.api_version is None and path in _NEGOTIATION_PATHS:
        return path
    return f"/v{choose_version(settings, _newest.get(settings.docker_url, _GUESS))}{path}"


def choose_version(settings: Settings, newest: str) -> str:
    """Return DOCKER_API_VERSION if that is set, or else the engine's closest version to NEWEST_TESTED."""
    if settings.api_version:
        return settings.api_version
    if not is_older(NEWEST_TESTED, newest):
        return newest
    oldest = _oldest.get((settings.docker_url, newest), NEWEST_TESTED)
    return oldest if is_older(NEWEST_TESTED, oldest) else NEWEST_TESTED


def learn_version(settings: Settings, header: str | None, refusal: bytes) -> None:
    """Learn the engine's versions from a response. refusal: its body if the status is 400, else empty."""
    if header and re.fullmatch(r"[0-9]+\.[0-9]+", header):
        _newest[settings.docker_url] = header
        if match := _REFUSAL.search(refusal):
            _oldest[settings.docker_url, header] = match[1].decode()
