"""Finds the containers that are worse off with weaveDNS as Docker's default name server."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.constants import PLUGIN_DRIVERS
from weave_cli.engine.api_types import ContainerDetails
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_networks, uses_other_namespace
from weave_cli.engine.lan_networks import LAN_DRIVERS, is_lan
from weave_cli.engine.lookup import list_network_rows
from weave_cli.host.netlink.links import dump_addresses, dump_links
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.host.system.own_addresses import find_source
from weave_cli.net.addresses import parse_any_address
from weave_cli.router_api.dns_client import InvalidResponseError, resolve_addresses

_TIMEOUT_S: Final = 2.0


def list_cut_off(docker: Docker, containers: Iterable[ContainerDetails], address: str) -> list[str]:
    """Name the containers with Docker's default name servers whose route to them misses the host."""
    networks = list_network_rows(docker)
    lans = {row["Name"] for row in networks if is_lan(row)}
    without_gateway = {
        row["Name"] for row in networks if row.get("Internal") or row["Driver"] in PLUGIN_DRIVERS
    }
    return sorted(
        details["Name"].removeprefix("/")
        for details in containers
        if _is_cut_off(details, address, lans, without_gateway)
    )


def describe_delay(fallbacks: Sequence[str]) -> str:
    if fallbacks:
        return f"each lookup waits for seconds before it goes to {fallbacks[0]}"
    return "they resolve no names, because there is no fallback server"


def advise_own_server(fallbacks: Sequence[str]) -> str:
    server = fallbacks[0] if fallbacks else "ADDRESS"
    return f"Recreate them with --dns={server}, or with 'dns: {server}' in their Compose file."


def responds(server: str) -> bool:
    """Whether a name server responds to this host, whatever its answer is."""
    try:
        resolve_addresses("localhost", server, timeout_s=_TIMEOUT_S)
    except (OSError, InvalidResponseError):
        return False
    return True


def _is_cut_off(
    details: ContainerDetails, address: str, lans: set[str], without_gateway: Collection[str]
) -> bool:
    config = details["HostConfig"]
    if config.get("Dns") or uses_other_namespace(config.get("NetworkMode") or ""):
        return False
    gateways = set(read_networks(details)).difference(without_gateway)
    if gateways.isdisjoint(lans):
        return False
    if pid := details["State"].get("Pid"):
        with suppress(ProcessLookupError):
            return call_in_namespace(pid, partial(_bypasses_host, address))
    # Among several gateways, the choice depends on Docker's version.
    return gateways <= lans


def _bypasses_host(address: str) -> bool:
    source = find_source(address)
    if source is None:  # from Docker 29, a LAN network without `--gateway` gives no default route at all
        return True
    addresses = dump_addresses(with_ipv6=True)
    return any(
        cidr.address == parse_any_address(source)
        for link in dump_links()
        if link.kind in LAN_DRIVERS
        for cidr in addresses.get(link.index, ())
    )
