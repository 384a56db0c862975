"""The messages of the channel `discovery` (docs/protocol/names.md#discovery). No I/O."""

from __future__ import annotations

import hashlib
import json
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.json_values import Json, encode_compact
from weave_cli.router_api.container_records import (
    MAX_TEXT_LENGTH,
    ContainerRecord,
    format_record,
    parse_record,
)
from weave_cli.router_api.discovery import ContainerDetails, format_details, parse_details, parse_prefixes

CHANNEL: Final = "discovery"

#: The limit for the containers in a listing.
MAX_LISTING_BYTES: Final = 2 << 20
_MAX_MESSAGE_BYTES: Final = 2 * MAX_LISTING_BYTES


class Topic(NamedTuple):
    """What a host subscribes to: the containers of a network, with the labels that have these prefixes."""

    network_id: str
    prefixes: tuple[str, ...]


class ListedContainer(NamedTuple):
    record: ContainerRecord
    details: ContainerDetails

    def as_data(self) -> dict[str, Any]:
        return {**format_record(self.record), **format_details(self.details)}


class Subscribe(NamedTuple):
    """Starts or renews a subscription. `have` is the digest of the listing that the sender has, if any."""

    topic: Topic
    have: str

    def encode(self) -> bytes:
        return _encode(self.topic, have=self.have)


class Unchanged(NamedTuple):
    """Confirms the listing that the subscriber has."""

    topic: Topic

    def encode(self) -> bytes:
        return _encode(self.topic, unchanged=True)


@dataclass(frozen=True)
class Listing:
    """All containers of one host for a topic."""

    topic: Topic
    digest: str
    containers: tuple[ListedContainer, ...]
    omitted: tuple[str, ...]
    """The names of the containers that are left out, because their labels are unknown or too large."""
    stopping: tuple[ListedContainer, ...] = ()
    """The containers that have received their stop signal, with the health that they had before."""

    def encode(self) -> bytes:
        return self._encoded

    @cached_property
    def _encoded(self) -> bytes:
        rows = [container.as_data() for container in self.containers]
        stopping = [container.as_data() for container in self.stopping]
        return _encode(
            self.topic, digest=self.digest, containers=rows, omitted=self.omitted, stopping=stopping
        )


Message = Subscribe | Unchanged | Listing


def make_listing(
    topic: Topic,
    containers: tuple[ListedContainer, ...],
    omitted: tuple[str, ...],
    stopping: tuple[ListedContainer, ...] = (),
) -> Listing:
    digest = hashlib.sha256(Listing(topic, "", containers, omitted, stopping).encode()).hexdigest()
    return Listing(topic, digest, containers, omitted, stopping)


def decode_message(data: bytes) -> Message | None:
    """Decode a message; None for a kind that a later release added. Raises RemoteProtocolError."""
    try:
        if len(data) > _MAX_MESSAGE_BYTES:
            raise ValueError("too large")
        return _read_message(json.loads(data))
    except (KeyError, TypeError, ValueError, RecursionError, UsageError):
        # Without the cause, which could quote a label in the log.
        raise RemoteProtocolError(f"malformed message on channel {CHANNEL}") from None


def _read_message(fields: Any) -> Message | None:
    topic = Topic(_read_text(fields["network"]), parse_prefixes(fields["prefixes"]))
    if "have" in fields:
        return Subscribe(topic, _read_text(fields["have"]))
    if "containers" in fields:
        return Listing(
            topic,
            _read_text(fields["digest"]),
            _read_containers(fields["containers"]),
            tuple(map(_read_text, fields["omitted"])),
            _read_containers(fields.get("stopping", ())),
        )
    return Unchanged(topic) if "unchanged" in fields else None


def _read_containers(rows: Any) -> tuple[ListedContainer, ...]:
    return tuple(ListedContainer(parse_record(row), parse_details(row)) for row in rows)


def _read_text(value: object) -> str:
    return Json(value).text(max_length=MAX_TEXT_LENGTH)


def _encode(topic: Topic, **fields: object) -> bytes:
    message = {"network": topic.network_id, "prefixes": topic.prefixes, **fields}
    return encode_compact(message)
