"""A host's copy of a shared network: how Docker's network compares with the definition. No I/O.

The plugin reports its copies to the router, and routers report them to each other.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError

_MAX_TEXT_LENGTH: Final = 300
#: Docker's rule. These names become arguments of suggested commands.
_CONTAINER_NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]*", re.ASCII)


class CopyState(StrEnum):
    """The state of a network on one host. The values are part of the API."""

    READY = "ready"
    """Docker matches the definition; for a removed network, it has no copy."""
    PENDING = "pending"
    CONFLICT = "conflict"
    """Running containers use another definition."""
    BLOCKED = "blocked"
    """A conflict in which no further container may start."""
    NAME_TAKEN = "name-taken"
    NAME_RESERVED = "name-reserved"
    """The host's Docker does not create a network of this name."""
    WAITING = "waiting"
    """The host applies the definition only when its operator asks."""
    EXCLUDED = "excluded"
    """The host's `--only-networks` does not list the network."""
    ORPHANED = "orphaned"
    """Running containers use a network that the mesh does not list."""
    FAILED = "failed"
    NO_PLUGIN = "no-plugin"
    UNKNOWN = "unknown"
    """The host does not report its state, like one that runs Weave Net."""
    OFFLINE = "offline"


class ConnectedContainer(NamedTuple):
    """A running container on the network."""

    name: str
    address: str = ""
    is_hub: bool = False


class Copy(NamedTuple):
    state: CopyState
    version: int = 0
    """The version of the definition that it was compared with."""
    details: tuple[str, ...] = ()
    """The settings that differ, as KEY=VALUE, Docker's error, or the reason for waiting."""
    running: tuple[ConnectedContainer, ...] = ()
    has_stopped: bool = False
    """Whether stopped containers need the network."""


def encode_copy(copy: Copy) -> dict[str, Any]:
    return {
        "state": copy.state,
        "version": copy.version,
        "details": list(copy.details),
        "running": [
            {"name": member.name, "address": member.address, "hub": member.is_hub} for member in copy.running
        ],
        "hasStopped": copy.has_stopped,
    }


def decode_copy(data: object) -> Copy:
    """Decode a copy. Raises UsageError for malformed data. A state of a later release counts as a failure."""
    row = Json(data)
    try:
        state = row["state"].text()
        version = row["version"].integer()
        details = row["details"].elements()
        running = row["running"].elements()
        has_stopped = row["hasStopped"].boolean()
    except JsonError:
        raise UsageError(f"malformed network state: {row!r:.80}") from None
    return Copy(
        state=CopyState(state) if state in list(CopyState) else CopyState.FAILED,
        version=version,
        details=tuple(decode_text(detail.raw) for detail in details),
        running=tuple(map(_decode_member, running)),
        has_stopped=has_stopped,
    )


def decode_text(text: object) -> str:
    """Return text from another program as one short line. Raises UsageError for other types."""
    try:
        return escape_line(Json(text).text())[:_MAX_TEXT_LENGTH]
    except JsonError:
        raise UsageError(f"not a string: {text!r:.80}") from None


def _decode_member(row: Json) -> ConnectedContainer:
    try:
        name = row["name"].text(pattern=_CONTAINER_NAME)
        is_hub = row["hub"].boolean()
        return ConnectedContainer(name, decode_text(row["address"].raw), is_hub)
    except JsonError:
        raise UsageError(f"malformed container: {row!r:.80}") from None
