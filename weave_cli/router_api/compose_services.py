"""The Compose services that a host has containers of, running or not, and their JSON form. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.router_api.container_records import MAX_TEXT_LENGTH
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.responses import check_present

_MAX_BYTES: Final = 256 << 10


class ComposeService(NamedTuple):
    project: str
    name: str
    networks: tuple[str, ...]
    """The IDs of its weave networks, as in container records."""
    neighbours: tuple[str, ...] = ()
    """The project's services that share a network of another driver with it. Valid only on its host."""


def put_compose_services(services: Iterable[ComposeService]) -> Call[None]:
    """Replace the list of this host's services. Does nothing if the router keeps none."""
    form = (("services", json.dumps(format_services(_shrink(list(services))))),)
    return Call(method="PUT", path="/compose-services", form=form, read=check_present)


def _shrink(services: list[ComposeService]) -> list[ComposeService]:
    """Drop the longest lists of neighbours, so that the router does not reject all projects for one."""
    while _is_too_large(services) and (longest := max(len(each.neighbours) for each in services)):
        services = [
            each._replace(neighbours=()) if len(each.neighbours) == longest else each for each in services
        ]
    return services


def _is_too_large(services: Iterable[ComposeService]) -> bool:
    return len(json.dumps(format_services(services))) > _MAX_BYTES


def format_services(services: Iterable[ComposeService]) -> list[dict[str, object]]:
    return [
        {
            "Project": service.project,
            "Service": service.name,
            "Networks": list(service.networks),
            "Neighbours": list(service.neighbours),
        }
        for service in sorted(services)
    ]


def parse_services(data: object) -> frozenset[ComposeService]:
    """Validate decoded JSON; unknown keys are ignored. Raises UsageError."""
    try:
        services = frozenset(map(_parse_service, Json(data).elements()))
    except JsonError as error:
        raise UsageError(f"invalid list of Compose services: {error}") from None
    if _is_too_large(services):
        raise UsageError(f"the list of Compose services is larger than {_MAX_BYTES >> 10} KiB")
    return services


def _parse_service(row: Json) -> ComposeService:
    return ComposeService(
        project=row["Project"].text(max_length=MAX_TEXT_LENGTH),
        name=row["Service"].text(max_length=MAX_TEXT_LENGTH),
        networks=tuple(row["Networks"].texts()),
        neighbours=tuple(row.get("Neighbours", []).texts()),
    )
