"""Keeps a first launch from taking the address at which containers use another name server."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from weave_cli.base.constants import DEFAULT_DOMAIN, DNS_PORT
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.plurals import abbreviate
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.host.system.dockerd import CommandLine, parse_config
from weave_cli.host.system.replaced_servers import DNS_DEFAULT_RECORD


def check_name_server(client: Docker, address: str) -> None:
    """Raise HostError if weaveDNS would get the queries that are meant for a container such as Pi-hole."""
    rows = list_container_rows(client)
    server = next(filter(_publishes_dns, rows), None)
    if server and (users := list(_list_users(client, rows, address))):
        raise HostError(
            f"weaveDNS needs {address}:{DNS_PORT}, but container {read_row_name(server)} is the name server"
            f" at that address for {abbreviate(users, 3)}",
            hint="Give them another address of this host as their name server, such as its LAN address."
            " Or launch with --no-dns.",
            code=Code.PORT_IN_USE,
        )


def _publishes_dns(row: ContainerRow) -> bool:
    return any(
        (port.get("IP"), port.get("PublicPort")) == ("0.0.0.0", DNS_PORT) for port in row.get("Ports") or ()
    )


def _list_users(client: Docker, rows: list[ContainerRow], address: str) -> Iterator[str]:
    """Leave out the settings that weave itself has made, before this launch or before a reset."""
    file = CommandLine().config_file
    with suppress(OSError, ValueError):
        servers = parse_config(read_small_file(on_host(file))).get("dns") or ()
        if address in servers and not on_host(DNS_DEFAULT_RECORD).exists():
            yield f"all containers (in {file})"
    for details in inspect_rows(client, rows).details:
        config = details["HostConfig"]
        domains = (f"{domain.rstrip('.')}." for domain in config.get("DnsSearch") or ())
        if address in (config.get("Dns") or ()) and not any(
            each.endswith(DEFAULT_DOMAIN) for each in domains
        ):
            yield details["Name"].removeprefix("/")
