"""Finds containers that started while the MTU was lower. Their interfaces drop the packets of newer ones."""

from __future__ import annotations

from typing import NamedTuple

from weave_cli.base.constants import HOST_LINK_PREFIX, MTU_OPTION, host_link
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.lookup import inspect_network, list_network_rows
from weave_cli.host.devices.port_mtus import is_container_port, list_guests
from weave_cli.host.netlink.links import Link


class SmallerMtu(NamedTuple):
    """A container's port, and the MTU that it would get now. `container` is None for `weave attach`."""

    port: Link
    container: str | None
    wanted: int


class _Endpoint(NamedTuple):
    container: str | None
    max_mtu: int | None


def find_smaller_mtus(client: Docker) -> list[SmallerMtu]:
    """Leaves out containers whose Docker network asks for their MTU. Raises DockerError or OSError."""
    smaller = [(port, mtu) for port, mtu in list_guests() if is_container_port(port.name) and port.mtu < mtu]
    endpoints = _map_endpoints(client) if smaller else {}
    results = []
    for port, mtu in smaller:
        is_attached = port.name.startswith(HOST_LINK_PREFIX)
        # Docker does not list the endpoint of a container that is just starting.
        if endpoint := _Endpoint(None, None) if is_attached else endpoints.get(port.name):
            wanted = min(mtu, endpoint.max_mtu or mtu)
            if port.mtu < wanted:
                results.append(SmallerMtu(port, endpoint.container, wanted))
    return results


def _map_endpoints(client: Docker) -> dict[str, _Endpoint]:
    """Map the name that each endpoint's port would have to its container."""
    endpoints = {}
    for row in list_network_rows(client):
        if not (network := inspect_network(client, row["Id"])):
            continue
        option = (network.get("Options") or {}).get(MTU_OPTION, "")
        max_mtu = int(option) if option.isdecimal() else None
        for endpoint in (network.get("Containers") or {}).values():
            endpoints[host_link(endpoint["EndpointID"])] = _Endpoint(endpoint["Name"], max_mtu)
    return endpoints
