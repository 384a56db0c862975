"""Compares weave's range with the pools from which Docker takes the subnets of new networks.

Docker creates its gateway bridge when the first container starts on a weave network. If the bridge gets a
subnet that overlaps with that network's, no container starts there. A pool that merely contains the range,
such as 10.0.0.0/8, does no harm until Docker has used it up to that point.
"""

from __future__ import annotations

import platform
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from ipaddress import IPv4Network
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import DEFAULT_RANGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.fixes import Fix, Message, advise, decide
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.gateway_isolator import should_isolate
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker, open_docker, read_engine_facts, read_info
from weave_cli.engine.connection.support import check_supported
from weave_cli.engine.docker_network import list_subnets
from weave_cli.engine.gateway_settings import STANDARD_MTU, HostSettings, choose_options, format_creation
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.chosen_ranges import PREFERRED_RANGE

CONSEQUENCE: Final = "containers cannot start on a weave network that overlaps with it"


class Pool(NamedTuple):
    base: IPv4Network
    size: int
    """The prefix length of its subnets."""


#: /info lists only configured pools.
_BUILT_IN: Final = (
    *(Pool(IPv4Network(f"172.{second}.0.0/16"), 16) for second in range(17, 32)),
    Pool(IPv4Network("192.168.0.0/16"), 20),
)
_LAST_RESORT: Final = Pool(IPv4Network("10.0.0.0/8"), 20)
#: Enough for all of the built-in pools.
_NEXT_BRIDGES: Final = 32


class Conflict(NamedTuple):
    message: str
    fix: Fix


def check_pools(settings: Settings, address_range: str | None, reporter: Reporter) -> None:
    """As with routes, a conflict is an error for the default range, and a warning for a chosen one."""
    if address_range == "" or not settings.wants_plugin:
        return
    conflict = read_conflict(open_docker(settings), address_range or DEFAULT_RANGE)
    if conflict is None:
        return
    if address_range is None:
        raise _refusal(conflict)
    lead = f"WARNING: {conflict.message}; {CONSEQUENCE}.\nTo fix it:"
    reporter.notice(Message(lead, conflict.fix), NoticeCode.RANGE_OVERLAP)


def check_pools_as_client(client: Docker) -> None:
    """Raise HostError if the pools conflict with the default range. Needs only Docker's API.

    The routes of a remote host are unknown, except for those to Docker's own networks.
    """
    info = read_info(client)
    networks = lookup.list_network_rows(client)
    check_supported(info)
    if any(network["Name"] == DOCKER_GATEWAY_BRIDGE for network in networks):
        return
    routes = [subnet for network in networks for subnet in list_subnets(network) if ":" not in subnet]
    if client.settings.endpoint.is_socket and platform.system() == "Linux":
        routes += (str(route) for route, _ in list_routes())
    # Only root on that host can ask its kernel. If weave cannot isolate the bridge, the plugin says so.
    by_weave = not read_engine_facts(client).is_in_swarm
    if conflict := find_conflict(info, DEFAULT_RANGE, routes, by_weave=lambda: by_weave):
        raise _refusal(conflict)


def _refusal(conflict: Conflict) -> HostError:
    lead = "Choose another range with --ipalloc-range, the same on all hosts.\nTo keep this one:"
    return HostError(conflict.message, hint=Message(lead, conflict.fix), code=Code.RANGE_OVERLAP)


def read_conflict(client: Docker, address_range: str) -> Conflict | None:
    """None if the bridge exists: it then has a route, which other checks see. Raises DockerError."""
    if lookup.inspect_network(client, DOCKER_GATEWAY_BRIDGE) is not None:
        return None
    info = read_info(client)  # a refusal lists none
    routes = (str(route) for route, _ in list_routes())
    return find_conflict(info, address_range, routes, by_weave=lambda: should_isolate(client))


def find_conflict(
    info: Mapping[str, Any], address_range: str, routes: Iterable[str], *, by_weave: Callable[[], bool]
) -> Conflict | None:
    """Predict the bridge's subnet: Docker takes the first one for which the host has no route.

    by_weave: whether weave would isolate a new bridge. It is called only if there is a conflict.
    """
    pools = _read_pools(info)
    ours = _parse(address_range)
    used = list(map(_parse, routes))
    subnet = _find_free(pools or _BUILT_IN, used)
    if subnet is None or not subnet.overlaps(ours):
        return None
    other = _find_free([*pools, *_BUILT_IN, _LAST_RESORT], [*used, ours])
    return Conflict(
        f"Docker's default-address-pools would give {DOCKER_GATEWAY_BRIDGE} the subnet {subnet},"
        f" which overlaps with weave's range {ours}",
        _advise_on_bridge(other, by_weave=by_weave())
        if other
        else advise("all private subnets are in use: free one for Docker"),
    )


def _advise_on_bridge(subnet: IPv4Network, *, by_weave: bool) -> Fix:
    """The next launch adds the host's other settings, and keeps the subnet."""
    cost = f"This host then cannot reach other machines in {subnet}"
    if not by_weave:
        cost += ", and Docker sends the traffic of all bridges through FORWARD, which can cut off guests"
    options = choose_options(HostSettings({}, STANDARD_MTU), by_weave=by_weave)
    return decide(cost, format_creation([f"--subnet={subnet}"], options))


def list_next_subnets(info: Mapping[str, Any], routes: Iterable[str]) -> list[IPv4Network]:
    """Predict the subnets of Docker's next bridges. Docker does not avoid those of weave networks."""
    pools = _read_pools(info) or _BUILT_IN
    used = list(map(_parse, routes))
    subnets: list[IPv4Network] = []
    while len(subnets) < _NEXT_BRIDGES and (subnet := _find_free(pools, [*used, *subnets])):
        subnets.append(subnet)
    return subnets


def list_pools(info: Mapping[str, Any]) -> list[str]:
    """Return the IPv4 ranges from which Docker may take the subnets of its bridges."""
    ranges = [str(pool.base) for pool in _read_pools(info) or _BUILT_IN]
    # Docker still uses a pool whose base it has forgotten, and a common one is 172.16.0.0/12.
    is_incomplete = not all(row.get("Base") for row in info.get("DefaultAddressPools") or ())
    return [*ranges, str(PREFERRED_RANGE)] if is_incomplete else ranges


def _read_pools(info: Mapping[str, Any]) -> list[Pool]:
    pools = []
    for row in info.get("DefaultAddressPools") or ():
        # A base may be IPv6. After a reload, Docker 29.0 to 29.8 list empty ones.
        with suppress(ValueError):
            base = _parse(row.get("Base") or "")
            # Docker also starts with a size that no IPv4 subnet can have.
            if (size := row.get("Size") or 0) <= base.max_prefixlen:
                pools.append(Pool(base, size))
    return pools


def _find_free(pools: Iterable[Pool], used: Sequence[IPv4Network]) -> IPv4Network | None:
    for base, size in pools:
        start = int(base.network_address)
        while start <= int(base.broadcast_address):
            subnet = IPv4Network((start, max(size, base.prefixlen)))
            taken = next(filter(subnet.overlaps, used), None)
            if taken is None:
                return subnet
            start = int(max(subnet.broadcast_address, taken.broadcast_address)) + 1
    return None


def _parse(cidr: str) -> IPv4Network:
    return IPv4Network(cidr, strict=False)
