"""The API calls about container records and their discovery. No I/O."""

from __future__ import annotations

import json
from collections.abc import Iterable

from weave_cli.base.errors import RouterError, UsageError
from weave_cli.router_api import responses
from weave_cli.router_api.container_records import ContainerRecord, format_record, parse_record, shorten_id
from weave_cli.router_api.discovery import ContainerDetails, DiscoveryStatus, format_details
from weave_cli.router_api.endpoints import JSON_TYPE, Call, Form, make_path
from weave_cli.router_api.responses import Response


class OutdatedRouterError(RouterError):
    def __init__(self, consequence: str) -> None:
        super().__init__(f"{consequence}, because the running router is outdated. Run: weave relaunch")


def put_container(
    record: ContainerRecord, details: ContainerDetails | None = None, *, renews: bool = False
) -> Call[None]:
    """Add or replace the record of a container on this host. Does nothing without weaveDNS.

    Put all records again when the router's instance changes. Raises OutdatedRouterError.
    renews: also restore those of its names that were removed by hand.
    """

    def read(response: Response) -> None:
        responses.check_present(response)
        if response.status == 204 and record.domain_names:
            raise OutdatedRouterError(f"{record.name} has no name in weaveDNS yet")

    form: Form = (("record", json.dumps(format_record(record))),)
    if details is not None:
        form += (("details", json.dumps(format_details(details))),)
    if renews:
        form += (("renew", "true"),)
    return Call(method="PUT", path=make_path("container", record.id), form=form, read=read)


def remove_container(container: str) -> Call[None]:
    """Remove the record of a container on this host, and its names for those addresses. Idempotent."""
    return Call(method="DELETE", path=make_path("container", container), read=responses.check_present)


def put_connected_containers(containers: Iterable[str]) -> Call[None]:
    """State which containers of this host are on weave's networks, including stopped ones."""
    form = (("ids", json.dumps(sorted(map(shorten_id, containers)))),)
    return Call(method="PUT", path="/connected-containers", form=form, read=responses.check_present)


def list_containers(*, with_former: bool = False) -> Call[list[ContainerRecord]]:
    """The records that were put on this host; empty without weaveDNS. The report has all hosts'.

    with_former: include those that a restarted router still serves from its previous run.
    """
    path = "/container?former=true" if with_former else "/container"
    return Call(method="GET", path=path, accept=JSON_TYPE, read=_read_containers)


def list_discovery() -> Call[list[DiscoveryStatus] | None]:
    """The networks that discovery serves on this host; None if the router runs without weaveDNS."""
    return Call(method="GET", path="/discovery", read=_read_discovery)


def list_discovery_subscriptions() -> Call[dict[str, list[str]]]:
    """The label prefixes that any host reads from this one, by network ID; empty without weaveDNS."""
    return Call(
        method="GET",
        path="/discovery-subscriptions",
        read=lambda response: dict(responses.find_json(response) or {}),
    )


def list_shared_prefixes() -> Call[list[str] | None]:
    """The label prefixes that other hosts may choose; None if they may choose any."""
    return Call(
        method="GET",
        path="/discovery-prefixes",
        read=lambda response: (responses.find_json(response) or {}).get("prefixes"),
    )


def put_shared_prefixes(prefixes: Iterable[str]) -> Call[None]:
    form = tuple(("prefix", prefix) for prefix in prefixes)
    return Call(method="PUT", path="/discovery-prefixes", form=form, read=responses.check)


def enable_discovery(
    name: str, network_id: str, prefixes: Iterable[str], *, has_real_names: bool
) -> Call[None]:
    """Serve a network on this host. Without label prefixes, the defaults apply."""
    form = (
        ("id", network_id),
        ("real-names", str(has_real_names).lower()),
        *(("prefix", prefix) for prefix in prefixes),
    )
    return Call(method="PUT", path=make_path("discovery", name), form=form, read=responses.check)


def disable_discovery(name: str) -> Call[None]:
    """Stop serving a network on this host. Idempotent."""
    return Call(method="DELETE", path=make_path("discovery", name), read=responses.check)


def _read_discovery(response: Response) -> list[DiscoveryStatus] | None:
    rows: list[DiscoveryStatus] | None = responses.find_json(response)
    if any(DiscoveryStatus.__required_keys__.difference(row) for row in rows or ()):
        raise OutdatedRouterError("cannot read the state of discovery")
    return rows


def _read_containers(response: Response) -> list[ContainerRecord]:
    try:
        return [parse_record(row) for row in responses.find_json(response) or ()]
    except UsageError as error:
        raise RouterError(f"the router returned an {error}") from error
