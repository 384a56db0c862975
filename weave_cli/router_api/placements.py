"""What `weave place` has put on each host, its JSON form, and the calls that carry it. No I/O.

The same form is stored, sent to other hosts (docs/protocol/placements.md) and reported. Every text that
leaves a host matches a pattern, so it needs no escaping.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from weave_cli.base.errors import RouterError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.router_api import responses
from weave_cli.router_api.endpoints import Call, make_path

NAME: Final = re.compile(r"[\w.-]{1,255}", re.ASCII)
#: How long a router that has just started waits to learn of a takeover. A host behind NAT finds a server that
#: has returned within 11 s (MAX_URGENT_INTERVAL_S).
SYNC_TIMEOUT_S: Final = 12.0
_PEER: Final = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")


class PlacedService(NamedTuple):
    name: str
    is_here: bool = True
    data: tuple[str, ...] = ()
    """Digests that identify its volumes and directories on all hosts, whatever the service is called."""
    is_replica: bool = False
    """The user wants it here although another host has it too."""
    is_on_weave: bool = True
    """Its containers join a weave network, and so have records."""
    restored: str = ""
    """The ID of the last takeover that had cut it off here."""


class Takeover(NamedTuple):
    """A service that replaces the one of another host."""

    id: str
    host: str
    """The peer name of the host that has the old copy."""
    service: str
    successor: str
    """The name of the new copy's service, which an update may have changed."""


class Source(NamedTuple):
    """Where a placement comes from. Only its own host knows this."""

    directory: str = ""
    files: tuple[str, ...] = ()
    """The Compose files. The last one has the placement."""
    env_files: tuple[str, ...] = ()
    outline: str = ""
    """A digest of the parts of the project on which the placement depends."""
    guards: tuple[str, ...] = ()
    """The names of the networks that `engine/placement_guards.py` keeps."""


class Placement(NamedTuple):
    """The part of a Compose project that one host runs."""

    project: str
    networks: tuple[str, ...] = ()
    """The names of the project's weave networks."""
    services: tuple[PlacedService, ...] = ()
    is_declared: bool = False
    takeovers: tuple[Takeover, ...] = ()
    settled: tuple[str, ...] = ()
    """The IDs of the takeovers by other hosts that a later placement here has ended."""
    source: Source = Source()

    @property
    def here(self) -> dict[str, PlacedService]:
        return {service.name: service for service in self.services if service.is_here}

    def is_same_project(self, other: Placement) -> bool:
        """A name is no proof, because two hosts may each have an installation on networks of its own."""
        are_apart = (self.networks or other.networks) and set(self.networks).isdisjoint(other.networks)
        return self.project == other.project and (not are_apart or (self._is_named() and other._is_named()))

    def is_affected_by(self, takeover: Takeover) -> bool:
        """Whether this placement has the old copy, and has not settled the takeover."""
        return takeover.service in self.here and takeover.id not in self.settled

    def _is_named(self) -> bool:
        """Whether a network is named after the project. An update may replace it with another such one."""
        return any(f"{name}-".startswith(f"{self.project}-") for name in self.networks)


class CutOff(NamedTuple):
    """A service of this host that another host has taken over."""

    id: str
    project: str
    service: str
    host: str
    """The peer name of the host that has the new copy."""
    networks: tuple[str, ...]
    """A container counts as the old copy only if it is on one of these, or `weave place` has labelled it."""


class HostPlacements(NamedTuple):
    placements: tuple[Placement, ...] = ()
    cut_offs: tuple[CutOff, ...] = ()

    def find(self, project: str) -> Placement | None:
        return next((placement for placement in self.placements if placement.project == project), None)


class LocalPlacements(NamedTuple):
    """The state that the router reports to the programs of its own host."""

    peer: str
    own: HostPlacements
    networks: tuple[str, ...]
    """The networks of all hosts' placements."""
    is_informed: bool
    """False for a while after the router's start, until it has another host's placements."""
    revision: str


def make_owner_label(project: str, peer: str) -> str:
    """The value of PLACEMENT_LABEL. A container with another value is from a copy of the project's files."""
    return f"{project}@{peer}"


def read_local(after: str = "") -> Call[LocalPlacements]:
    """This host's placements. With a revision, the router responds only when it has another one."""
    form = (("after", after),) if after else ()
    return Call(method="GET", path="/placement", form=form, is_blocking=bool(after), read=_read_local)


def put_placement(placement: Placement) -> Call[None]:
    """Add or replace this host's part of a project."""
    form = (("placement", json.dumps(format_placement(placement))),)
    return Call(method="PUT", path=make_path("placement", placement.project), form=form, read=responses.check)


def remove_placement(project: str) -> Call[None]:
    return Call(method="DELETE", path=make_path("placement", project), read=responses.check)


def _read_local(response: responses.Response) -> LocalPlacements:
    if response.status == 404:
        raise RouterError("the running router keeps no placements", hint="Run 'weave relaunch'.")
    try:
        row = Json(responses.read_json(response))
        return LocalPlacements(
            peer=row["Peer"].text(),
            own=parse_host(row),
            networks=row["Networks"].texts(),
            is_informed=row["IsInformed"].boolean(),
            revision=row["Revision"].text(),
        )
    except JsonError as error:
        raise RouterError(f"the router's placements are invalid: {error}") from None


def format_local(local: LocalPlacements) -> dict[str, Any]:
    return {
        **format_host(local.own),
        "Peer": local.peer,
        "Networks": list(local.networks),
        "IsInformed": local.is_informed,
        "Revision": local.revision,
    }


def format_host(host: HostPlacements) -> dict[str, Any]:
    return {
        "Placements": [format_placement(placement) for placement in host.placements],
        "CutOffs": [
            {
                "ID": cut.id,
                "Project": cut.project,
                "Service": cut.service,
                "Host": cut.host,
                "Networks": list(cut.networks),
            }
            for cut in host.cut_offs
        ],
    }


def format_placement(placement: Placement) -> dict[str, Any]:
    data = {
        "Project": placement.project,
        "Networks": list(placement.networks),
        "Services": [
            {
                "Name": service.name,
                "IsHere": service.is_here,
                "Data": list(service.data),
                "IsReplica": service.is_replica,
                "IsOnWeave": service.is_on_weave,
                **({"Restored": service.restored} if service.restored else {}),
            }
            for service in placement.services
        ],
        "IsDeclared": placement.is_declared,
        "Takeovers": [
            {"ID": each.id, "Host": each.host, "Service": each.service, "Successor": each.successor}
            for each in placement.takeovers
        ],
        "Settled": list(placement.settled),
    }
    if (source := placement.source) != Source():
        data["Source"] = {
            "Directory": source.directory,
            "Files": list(source.files),
            "EnvFiles": list(source.env_files),
            "Outline": source.outline,
            "Guards": list(source.guards),
        }
    return data


def parse_hosts(rows: Mapping[str, object]) -> dict[str, HostPlacements]:
    """Read the report's placements, which are by peer name. Raises JsonError."""
    return {peer: parse_host(Json(row)) for peer, row in rows.items()}


def parse_host(row: Json) -> HostPlacements:
    """Unknown keys are ignored. Raises JsonError."""
    cut_offs = (
        CutOff(
            id=_read_name(cut["ID"]),
            project=_read_name(cut["Project"]),
            service=_read_name(cut["Service"]),
            host=cut["Host"].text(pattern=_PEER),
            networks=_read_names(cut["Networks"]),
        )
        for cut in row["CutOffs"].elements()
    )
    return HostPlacements(tuple(map(parse_placement, row["Placements"].elements())), tuple(cut_offs))


def parse_placement(row: Json) -> Placement:
    """Unknown keys are ignored. Raises JsonError."""
    return Placement(
        project=_read_name(row["Project"]),
        networks=_read_names(row["Networks"]),
        services=tuple(map(_parse_service, row["Services"].elements())),
        is_declared=row["IsDeclared"].boolean(),
        takeovers=tuple(map(_parse_takeover, row["Takeovers"].elements())),
        settled=_read_names(row["Settled"]),
        source=_parse_source(row["Source"]) if "Source" in row else Source(),
    )


def _parse_service(row: Json) -> PlacedService:
    return PlacedService(
        name=_read_name(row["Name"]),
        is_here=row["IsHere"].boolean(),
        data=_read_names(row["Data"]),
        is_replica=row["IsReplica"].boolean(),
        is_on_weave=row["IsOnWeave"].boolean(),
        restored=_read_name(row["Restored"]) if "Restored" in row else "",
    )


def _parse_takeover(row: Json) -> Takeover:
    return Takeover(
        id=_read_name(row["ID"]),
        host=row["Host"].text(pattern=_PEER),
        service=_read_name(row["Service"]),
        successor=_read_name(row["Successor"]),
    )


def _parse_source(row: Json) -> Source:
    return Source(
        directory=row["Directory"].text(),
        files=row["Files"].texts(),
        env_files=row["EnvFiles"].texts(),
        outline=row["Outline"].text(),
        guards=row["Guards"].texts(),
    )


def _read_name(value: Json) -> str:
    return value.text(pattern=NAME)


def _read_names(value: Json) -> tuple[str, ...]:
    return tuple(map(_read_name, value.elements()))
