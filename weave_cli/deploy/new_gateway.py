"""Creates docker_gwbridge, and keeps it off the mesh's subnets."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from functools import partial
from ipaddress import IPv4Network

from docker.types import IPAMPool

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, PLUGIN_DRIVERS
from weave_cli.deploy.address_pools import list_next_subnets
from weave_cli.engine import gateway_network, lookup, networks
from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.connection.client import Docker, read_info
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.gateway_settings import HostSettings, is_isolated_by_weave
from weave_cli.host.netlink.routes import list_routes


def create_new_gateway(client: Docker, settings: HostSettings, *, with_ipv6: bool, by_weave: bool) -> None:
    """Create the bridge on a subnet that no weave network uses. Raises DockerError."""
    create = partial(gateway_network.create_gateway, client, settings, with_ipv6=with_ipv6, by_weave=by_weave)
    try:
        create([])
    except QueryError as error:
        # To Docker, a VPN's routes for 0.0.0.0/1 and 128.0.0.0/1 may overlap with all of its pools.
        subnet = _find_free_subnet(client) if "address pool" in error.message else None
        if subnet is None:
            raise
        create([_make_pool(subnet)])
    else:
        leave_mesh_subnets(client, settings)


def leave_mesh_subnets(
    client: Docker, settings: HostSettings, *, needed: Collection[IPv4Network] | None = None
) -> IPv4Network | None:
    """Recreate an unused bridge that overlaps with a weave network, and return its new subnet.

    Docker does not avoid the subnets of other IPAM drivers. needed: only these subnets count, because the
    operator's rules may name the subnet of a bridge that has been in use. Raises DockerError.
    """
    bridge = gateway_network.inspect_gateway(client)
    if bridge is None or (needed is not None and not overlaps(list_subnets([bridge]), needed)):
        return None
    rows = lookup.list_network_rows(client)
    of_mesh = list_subnets(row for row in rows if row["Driver"] in PLUGIN_DRIVERS)
    if not overlaps(list_subnets([bridge]), of_mesh) or not gateway_network.is_replaceable(client, bridge):
        return None
    subnet = _find_free_subnet(client)
    if subnet is not None:
        networks.remove_network(client, bridge["Id"], name=DOCKER_GATEWAY_BRIDGE)
        gateway_network.create_gateway(
            client,
            settings,
            [_make_pool(subnet)],
            with_ipv6=gateway_network.has_our_ipv6(bridge),
            by_weave=is_isolated_by_weave(bridge),
        )
    return subnet


def _make_pool(subnet: IPv4Network) -> IPAMPool:
    """Without an explicit gateway, `docker network inspect` may show none."""
    return IPAMPool(subnet=str(subnet), gateway=str(subnet.network_address + 1))


def _find_free_subnet(client: Docker) -> IPv4Network | None:
    used = [*list_subnets(lookup.list_network_rows(client)), *(route for route, _ in list_routes())]
    return next(iter(list_next_subnets(read_info(client), map(str, used))), None)


def list_subnets(rows: Iterable[NetworkRow]) -> list[IPv4Network]:
    """Return the IPv4 subnets of these Docker networks."""
    pools = (pool for row in rows for pool in gateway_network.list_pools(row, with_ipv6=False))
    return [IPv4Network(pool["Subnet"], strict=False) for pool in pools]


def overlaps(subnets: Iterable[IPv4Network], others: Collection[IPv4Network]) -> bool:
    return any(subnet.overlaps(other) for subnet in subnets for other in others)
