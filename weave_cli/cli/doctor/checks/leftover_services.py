"""Finds stopped or removed Compose services that keep clients from a running container with the same name."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from weave_cli.attach.records import read_project
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.escaping import join_words, quote_argument
from weave_cli.base.fixes import Fix, advise, decide, offer
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.decisions import advise_on_lost_host
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.diagnosis.limited_names import read_names
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_labels, read_row_name
from weave_cli.engine.lookup import list_container_rows
from weave_cli.engine.restarts.restart_advice import advise_on_restart
from weave_cli.router_api.container_records import ContainerRecord, parse_record
from weave_cli.router_api.discovery import SERVICE_LABEL
from weave_cli.router_api.report.dns import DnsService
from weave_cli.router_api.report.reports import Report

#: Container records, each with the peer name of its host.
_Records = Sequence[tuple[str, ContainerRecord]]


def check_leftover_services(context: CheckContext) -> Iterator[Finding]:
    if context.report is not None:
        limited = {peer.name for peer in context.peers if peer.is_limited}
        yield from find_leftover_services(
            context.report, lambda service: _list_stopped(context.docker, service), limited
        )
        yield from find_removed_services(
            context.report, lambda name: advise_on_restart(context.docker, [name])
        )


def find_removed_services(report: Report, format_restart: Callable[[str], Fix]) -> Iterator[Finding]:
    """Note each container that weaveDNS hides from a client whose own service of that name was removed."""
    dns = report.get("DNS")
    # With `--only-networks`, a restart would not help: other hosts' short names never resolve.
    if dns is None or "OnlyNetworks" in report:
        return
    for hidden in dns.get("HiddenContainers", ()):
        client, service, container = hidden["Client"], hidden["Service"], hidden["Container"]
        project = f" of project {hidden['Project']}" if hidden["Project"] else ""
        yield note(
            "containers.removed-service",
            f"container {client} does not resolve {service} to {container}{project}",
            why=f"its own service {service} was removed while it ran, and {container} may be unrelated",
            fix=advise(f"Start its own {service} again.")
            + offer(format_restart(client), f"After a restart, {client} uses {container}"),
        )


def find_leftover_services(
    report: Report, list_stopped: Callable[[DnsService], Sequence[str]], limited_peers: Collection[str]
) -> Iterator[Finding]:
    """Note each stopped service that hides another project's container on the same network.

    The service may be stopped on purpose, so this is only a note. `list_stopped` returns the names of a
    service's containers on this host. `limited_peers` are the other hosts with `--only-networks`.
    """
    if (dns := read_names(report)) is None:
        return
    records = [(row["Origin"], parse_record(row)) for row in dns.get("Containers", ())]
    nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
    limited = {*limited_peers, report["Router"]["Name"]} if "OnlyNetworks" in report else limited_peers
    for service in dns.get("Services", ()):
        if (pair := _find_hidden(service, records, limited)) is None:
            continue
        client, hidden = pair
        origin = service["Origin"]
        host = nicknames.get(origin) or origin
        subject = f"service {service['Service']} of project {service['Project']}"
        if origin not in nicknames:
            place = f"on the absent host {host}"
            fix = advise("Start that host.") + advise_on_lost_host(f"weave rmpeer {quote_argument(origin)}")
        elif origin == report["Router"]["Name"] and (names := list_stopped(service)):
            place = f"is stopped ({', '.join(names)}) and"
            remove = f"docker rm {join_words(names)}"
            fix = advise("Start it.") + decide(
                "Removal deletes its files", remove, when="If it is a leftover"
            )
        else:
            place = f"is stopped on {host} and"
            fix = advise(f"Start it. If it is a leftover, remove it: 'weave doctor' on {host} says how.")
        yield note(
            "containers.stopped-service",
            f"{subject} {place} hides the running container {hidden.name} from {client.name}",
            why=f"while the project has this service, {service['Service']} resolves to no other container",
            fix=fix + advise(f"After a removal, restart {client.name} if it is meant to use {hidden.name}."),
        )


def _find_hidden(
    service: DnsService, records: _Records, limited: Collection[str]
) -> tuple[ContainerRecord, ContainerRecord] | None:
    """Return a client, and a container that it would get for the service's name without that service."""
    name = service["Service"]
    own = [(origin, record) for origin, record in records if record.project == service["Project"]]
    if any(record.service == name for _, record in own):
        return None
    named = [
        (origin, record, endpoint)
        for origin, record in records
        for endpoint in record.endpoints
        if name in endpoint.names and endpoint.network_id in service["Networks"]
    ]
    for client_origin, client in own:
        if client_origin in limited:  # other hosts' short names never resolve there
            continue
        networks = {endpoint.network_id for endpoint in client.endpoints}
        has_link = any(alias == name for endpoint in client.endpoints for alias, _ in endpoint.links)
        reachable = [
            (origin, record)
            for origin, record, endpoint in named
            if endpoint.network_id in networks and not endpoint.is_blocked_for(client.endpoints)
        ]
        # Docker answers for the client's host itself, and weaveDNS for the client's project.
        is_answered = has_link or any(entry[0] == client_origin or entry in own for entry in reachable)
        if client.project and reachable and not is_answered:
            return client, reachable[0][1]
    return None


def _list_stopped(docker: Docker, service: DnsService) -> list[str]:
    labels = [f"{PROJECT_LABEL}={service['Project']}", f"{SERVICE_LABEL}={service['Service']}"]
    return sorted(
        read_row_name(row) or row["Id"][:12]
        for row in list_container_rows(docker, all=True, filters={"label": labels})
        if read_project(read_labels(row)) and row["State"] in ("created", "exited")
    )
