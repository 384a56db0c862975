"""Lists the weave interfaces of this host and its containers."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE, EXPOSE_OWNER, MESH_NETWORK, host_link
from weave_cli.base.error_codes import ExitStatus
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.output_options import get_output, report_no_effect
from weave_cli.cli.output.console import format_list
from weave_cli.engine import lookup
from weave_cli.engine.container_values import SHORT_ID_LENGTH, RunningContainer
from weave_cli.engine.listed import read_listed
from weave_cli.host.devices.container_links import read_peer_addresses
from weave_cli.host.devices.guest import find_guest_ports
from weave_cli.host.netlink.netns import read_interfaces
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api.sync import RouterClient

_HEADER: Final = ("CONTAINER", "NAME", "MAC ADDRESS", "IP ADDRESSES", "NETWORK", "SERVICE", "HEALTH")


class AttachedInterface(NamedTuple):
    """A line of `weave ps`."""

    owner: str
    mac: str
    addresses: tuple[Cidr, ...]
    name: str = ""
    """The container's name; empty for this host."""
    network: str = MESH_NETWORK
    service: str = ""
    health: str = ""


def ps(*, names: tuple[str, ...]) -> int:
    output = get_output()
    interfaces = []
    rows = []
    for interface in list_attached_interfaces(names, read_settings()):
        addresses = [str(cidr) for cidr in interface.addresses]
        interfaces.append(
            {
                "owner": interface.owner,
                "mac": interface.mac,
                "addresses": addresses,
                "network": interface.network,
                "service": interface.service or None,
                "health": interface.health or None,
            }
        )
        if sys.stdout.isatty():
            identity = (interface.owner, interface.name or "(this host)", interface.mac)
            rows.append(
                (*identity, " ".join(addresses), interface.network, interface.service, interface.health)
            )
        else:
            output.show(" ".join([interface.owner, interface.mac, *addresses]))
    table = format_list(_HEADER, rows) if rows else ""
    output.emit("Interfaces", {"interfaces": interfaces}, text=table)
    exit_status = ExitStatus.SUCCESS
    for name in names:
        if not any(entry["owner"] == name for entry in interfaces):
            exit_status = report_no_effect(f"{name} is not a running container on the weave network.")
    return exit_status


def list_attached_interfaces(names: Sequence[str], settings: Settings) -> Iterator[AttachedInterface]:
    """List the interfaces of the given containers; by default, of this host and all running containers.

    Omits containers that are unknown, stopped, on the host network, or not attached.
    """
    if not names:
        yield from _list_interfaces(None, EXPOSE_OWNER)
        inspected = lookup.inspect_rows(settings, lookup.list_container_rows(settings))
        for running in inspected.running:
            if not running.is_on_host:
                yield from _list_interfaces(running, running.id[:SHORT_ID_LENGTH])
        owned: Mapping[str, Sequence[Cidr]] = {}
        with suppress(RouterError):
            owned = RouterClient(settings.http_address).list_owned() if inspected.busy else {}
        for row in inspected.busy:
            yield from _list_busy(read_listed(row), owned.get(row["Id"], ()))
    for name in names:
        if name == EXPOSE_OWNER:
            yield from _list_interfaces(None, name)
            continue
        container = lookup.find_running(settings, name)
        if container is not None and not container.is_on_host:
            yield from _list_interfaces(container, name)


def _list_interfaces(container: RunningContainer | None, owner: str) -> Iterator[AttachedInterface]:
    """Yield the weave interfaces of a container, or of this host if `container` is None."""
    with suppress(ProcessLookupError):
        for interface in read_interfaces(None if container is None else container.pid):
            addresses = (*interface.addresses, *interface.addresses6)
            if container is None and interface.name == BRIDGE:
                yield AttachedInterface(owner, interface.mac, addresses)
            elif container is not None and interface.is_guest:
                yield _describe(container, owner, interface.mac, addresses)


def _list_busy(container: RunningContainer, owned: Sequence[Cidr]) -> Iterator[AttachedInterface]:
    """Yield the interfaces of a busy container, whose process is unknown. owned: by the router's records."""
    ports = {host_link(endpoint.id): endpoint.mac for endpoint in container.endpoints}
    for port, mac in (ports | find_guest_ports(container.id, owned)).items():
        if addresses := tuple(read_peer_addresses(port)):
            yield _describe(container, container.id[:SHORT_ID_LENGTH], mac, addresses)


def _describe(
    container: RunningContainer, owner: str, mac: str, addresses: tuple[Cidr, ...]
) -> AttachedInterface:
    return AttachedInterface(
        owner,
        mac,
        addresses,
        name=container.name,
        network=_find_network(container, addresses),
        service=container.service or container.compose_service,
        health=container.health,
    )


def _find_network(container: RunningContainer, addresses: Sequence[Cidr]) -> str:
    """Return the name of the container's network that has one of these addresses.

    Docker does not know an interface from `weave attach`, which is on the automatic network.
    """
    texts = {format_address(cidr.address) for cidr in addresses}
    for endpoint in container.endpoints:
        if texts & {endpoint.address, endpoint.address6}:
            return endpoint.network_name
    return MESH_NETWORK
