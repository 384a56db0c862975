"""Decides for which clients weaveDNS resolves names outside its domain.

A server that does so for everyone is an open resolver, and can be used to flood others (RFC 5358). The source
address is enough to decide: the response to a forged one goes to the address's real owner.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from weave_cli.base.names import BRIDGE
from weave_cli.host.netlink.messages import dump_addresses, dump_links
from weave_cli.net.addresses import Cidr, parse_address

log = logging.getLogger(__name__)

#: Max age of the list of local subnets when it allows a client.
_MAX_AGE_TO_ALLOW_S: Final = 10.0
#: Max age when it refuses one: less than it takes to start the first container of a new network.
_MAX_AGE_TO_REFUSE_S: Final = 0.1


def list_local_clients(docker_bridge: str) -> list[Cidr]:
    """This host's own addresses, and the subnets of its bridges for containers. Raises OSError."""
    links, addresses = dump_links(), dump_addresses()
    # Users choose the names of Docker's bridges. A bridge with any other port may lead to other machines.
    with_uplink = {link.master for link in links if not link.name.startswith("veth")}
    with_containers = {link.master for link in links} - with_uplink
    inner = with_containers | {link.index for link in links if link.name in ("lo", BRIDGE, docker_bridge)}
    return [
        cidr if index in inner else Cidr(cidr.address, cidr.BITS)
        for index, cidrs in addresses.items()
        for cidr in cidrs
    ]


class RecursionPolicy:
    """Allows this host, its containers, and the given subnets. `allows` can be called from any thread."""

    def __init__(
        self, allowed: Sequence[Cidr], docker_bridge: str, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self._allowed = [cidr.network for cidr in allowed]
        self._docker_bridge = docker_bridge
        self._clock = clock
        self._local: Sequence[Cidr] = ()
        self._read_at = float("-inf")
        self._has_logged = False

    def allows(self, client: Any) -> bool:
        """client: as the socket returns it: an address with a port, possibly inside another tuple."""
        while not isinstance(client, str):
            client = client[0]
        address = parse_address(client)
        if any(address in subnet for subnet in self._allowed):
            return True
        max_age_s = _MAX_AGE_TO_ALLOW_S if self._is_local(address) else _MAX_AGE_TO_REFUSE_S
        if self._clock() - self._read_at > max_age_s:
            try:
                self._local = list_local_clients(self._docker_bridge)
            except OSError as error:
                log.debug("cannot list this host's subnets: %s", error)
            self._read_at = self._clock()
        if self._is_local(address):
            return True
        if not self._has_logged:
            self._has_logged = True
            log.info("refused to resolve a name for %s: see --dns-allow-recursion (logged once)", client)
        return False

    def _is_local(self, address: int) -> bool:
        return any(address in cidr.network for cidr in self._local)
