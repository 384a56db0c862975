"""Reaches a target on a macvlan or ipvlan network without an address on it.

Docker does not know which addresses of a LAN are in use. It would give the endpoint container the first one,
which often belongs to the LAN's router or to this host. So the relay connects from inside the target
container, which sees its own address as the source. If the target is another machine on the LAN, the relay
connects from the Docker host.
"""

from __future__ import annotations

import socket
from functools import partial
from typing import Final

from weave_cli.base.settings import Settings
from weave_cli.engine import lookup
from weave_cli.engine.api_types import NetworkRow
from weave_cli.engine.container_values import read_endpoints
from weave_cli.engine.lan_networks import LAN_DRIVERS
from weave_cli.host.netlink.netns import call_in_namespace

UNREACHABLE_HINT: Final = (
    "The Docker host needs a route to other machines on that LAN, unless the network has an --ip-range."
)


def may_take_address(network: NetworkRow) -> bool:
    """Whether the network is no LAN, or reserves addresses for containers in each of its subnets."""
    if network["Driver"] not in LAN_DRIVERS:
        return True
    pools = network.get("IPAM", {}).get("Config") or ()
    return bool(pools) and all(pool.get("IPRange") for pool in pools)


def create_socket(
    settings: Settings, network: str, address: str, family: socket.AddressFamily
) -> socket.socket:
    """Return a TCP socket from which the address can be reached. Raises WeaveError and OSError.

    The host cannot reach its own containers on such a network, so their sockets are created in their
    namespaces. A namespace is not kept, because a container gets a new one at each start.
    """
    for row in lookup.list_container_rows(settings, filters={"network": network}):
        for endpoint in read_endpoints(row):
            if endpoint.network_name == network and address in (endpoint.address, endpoint.address6):
                pid = lookup.get_running(settings, row["Id"]).pid
                return call_in_namespace(pid, partial(socket.socket, family))
    return socket.socket(family)  # another machine on the LAN; the relay is in the host's namespace
