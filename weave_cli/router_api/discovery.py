"""The values of discovery in the router's API: container details, label prefixes and status. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final, TypedDict

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError

DEFAULT_PREFIXES: Final = ("traefik.", "caddy", "prometheus")
SERVICE_LABEL: Final = "com.docker.compose.service"
ONEOFF_LABEL: Final = "com.docker.compose.oneoff"
#: Always shared. As prefixes, they would also match the paths in com.docker.compose.project.working_dir.
COMPOSE_LABELS: Final = (PROJECT_LABEL, SERVICE_LABEL, ONEOFF_LABEL)
#: Discovery adds it to every container.
HOST_LABEL: Final = "works.weave.host"
MAX_PREFIXES: Final = 32

#: Limits for the JSON of a container's details: with all labels, and with the chosen ones.
MAX_DETAILS_BYTES: Final = 128 << 10
MAX_SHARED_BYTES: Final = 16 << 10

_PORT: Final = re.compile(r"[0-9]{1,5}/(tcp|udp|sctp)")
_PREFIX: Final = re.compile(r"[\w./-]{1,128}", re.ASCII)


@dataclass(frozen=True, slots=True, kw_only=True)
class ContainerDetails:
    """What discovery adds to a container's record. Records are public, while labels may hold secrets."""

    image: str = ""
    created: int = 0
    """Unix seconds."""
    ports: tuple[str, ...] = ()
    """The exposed ports, such as `80/tcp`."""
    labels: Mapping[str, str] = field(default_factory=dict, repr=False)
    network_of: str = ""
    """For a sidecar, the ID of the container whose network namespace it uses."""
    is_hook: bool = False
    """It runs a Compose hook, and is not listed: it may have its service's labels, but takes no requests."""
    withheld: tuple[str, ...] | None = field(default=None, repr=False)
    """In a listing, the names of the labels that were left out. None if the router does not tell."""
    used_labels: tuple[str, ...] | None = field(default=None, repr=False)
    """For a Traefik that mounts a socket, the labels that its settings name. It stays on its host."""
    sockets: tuple[str, ...] = ()
    """The networks whose sockets that Traefik mounts; empty for all. It stays on its host."""


class TraefikDefinition(TypedDict):
    kind: str
    """One of "router", "middleware" and "service"."""
    name: str


class LabelConflict(TypedDict):
    """Containers whose labels contradict each other. It quotes no value of a label."""

    kind: str
    containers: list[str]
    definitions: list[TraefikDefinition]
    """The definitions that differ. Their names are part of the labels, so only root gets them."""


class RefusedPrefixes(TypedDict):
    """Chosen prefixes under which a host with `--only-networks` withholds labels."""

    host: str
    prefixes: list[str]


class DiscoveryStatus(TypedDict):
    """The state of discovery for one network; see docs/output-v1/Discovery.json."""

    network: str
    networkId: str
    directory: str
    labelPrefixes: list[str]
    listening: bool
    ready: bool
    containers: int
    missingHosts: list[str]
    omittedContainers: list[str]
    realNames: bool
    stoppedHosts: list[str]
    conflicts: list[LabelConflict]
    withheldLabels: list[str]
    usedLabels: list[str]
    olderHosts: list[str]
    refusedPrefixes: list[RefusedPrefixes]


def format_details(details: ContainerDetails) -> dict[str, Any]:
    return {
        "Image": details.image,
        "Created": details.created,
        "Ports": list(details.ports),
        "Labels": dict(details.labels),
        **({"NetworkOf": details.network_of} if details.network_of else {}),
        **({"Hook": True} if details.is_hook else {}),
        **({} if details.withheld is None else {"Withheld": list(details.withheld)}),
        **({} if details.used_labels is None else {"UsedLabels": list(details.used_labels)}),
        **({"Sockets": list(details.sockets)} if details.sockets else {}),
    }


def parse_details(data: object) -> ContainerDetails:
    """Validate decoded JSON. Raises UsageError, whose message never quotes the data."""
    with suppress(JsonError):
        row = Json(data)
        details = ContainerDetails(
            image=row["Image"].text(),
            created=row["Created"].integer(range(1 << 36)),
            ports=row["Ports"].texts(),
            labels={name: value.text() for name, value in row["Labels"].table().items()},
            network_of=row.get("NetworkOf", "").text(),
            is_hook=row.get("Hook", False).boolean(),
            withheld=row["Withheld"].texts() if "Withheld" in row.fields() else None,
            used_labels=row["UsedLabels"].texts() if "UsedLabels" in row.fields() else None,
            sockets=row.get("Sockets", []).texts(),
        )
        if all(map(is_port, details.ports)):
            return details
    raise UsageError("invalid container details")


def is_port(text: str) -> bool:
    """Whether the text is a single port in Docker's notation, such as `80/tcp`."""
    return bool(_PORT.fullmatch(text)) and 0 < int(text.partition("/")[0]) < 1 << 16


def has_prefix(name: str, prefixes: Iterable[str]) -> bool:
    """Prefixes ignore case, as Traefik does for label names."""
    return name.lower().startswith(tuple(map(str.lower, prefixes)))


def parse_prefixes(prefixes: Sequence[object]) -> tuple[str, ...]:
    """Validate label prefixes, and drop duplicates. Raises UsageError."""
    if len(prefixes) > MAX_PREFIXES:
        raise UsageError(f"more than {MAX_PREFIXES} label prefixes", hint="Use shorter prefixes.")
    return tuple(dict.fromkeys(map(_parse_prefix, prefixes)))


def _parse_prefix(prefix: object) -> str:
    try:
        return Json(prefix).text(pattern=_PREFIX)
    except JsonError:
        raise UsageError(
            f"invalid label prefix {prefix!r:.80}",
            hint="Give the start of a label's name, without wildcards, such as 'traefik.'.",
        ) from None
