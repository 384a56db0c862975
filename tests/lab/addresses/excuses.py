"""Decides whether a step was allowed to fail.

Each excuse needs both an error's text and its cause, on the host or network that the step or the text names.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network
from typing import Final

from tests.lab.addresses.consistency import Host, find_faults
from tests.lab.addresses.random_steps import Part, Round, Step
from tests.placements import Placement


def _any_of(*patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(patterns))


_CANNOT_CONNECT: Final = (
    "(?:Cannot connect to the Docker daemon|failed to connect to the docker API|error during connect)"
)
#: The errors of a command on the host on which that part is stopped.
_OUTAGES: Final[Mapping[Part, re.Pattern[str]]] = {
    Part.POWER: _any_of(r"\[status (-9|137)\]", r"host\d+ is switched off", r"\bnsenter: "),
    Part.ENGINE: _any_of(
        _CANNOT_CONNECT,
        r"cannot reach Docker at ",
        r"Docker closed the connection without a response",
        r"Docker did not report in time whether another container has address",
        # Docker's Python library, in `weave` and in recreate.py.
        r"Connection aborted|Connection reset by peer|Remote end closed connection|Broken pipe",
        # The engine and containerd end while they work on the request.
        r"context canceled|error reading from server: |grpc: the client connection is closing",
        r"containerd\.sock: ",
        r"unexpected EOF|read: connection reset by peer|write: broken pipe",
        # `docker cp` says this whenever it cannot examine the destination.
        r'destination "\w+:/tmp" must be a directory',
        # The engine stops all containers when it ends, or else when it starts again.
        r"[Cc]ontainer \S+ (is not running|died|is restarting)",
        r"[a-e]\d+ container is not running",
    ),
    Part.PLUGIN: _any_of(
        r"the-weave-plugin-is-not-running",
        r'plugin "weave(mesh)?" not found',
        r"dial unix /run/docker/plugins/weave(mesh)?\.sock: connect: ",
        r'Post "?http://%2Frun%2Fdocker%2Fplugins%2Fweave(mesh)?\.sock/',
        r"the weave plugin was restarted during this call",
        r"the weave plugin starts this container when Docker is up",
    ),
    Part.ROUTER: _any_of(
        r"the weave router is not running",
        r"the router did not answer [A-Z]+ /",
        r"the router cancelled the address request",
        r"the weave plugin timed out after ",
        r"cannot connect to the router at ",
        r"weave container is (not present|not running|restarting)",
    ),
}
#: Only a command that uses the proxy can notice its outage.
_PROXY_DOWN: Final = _any_of(rf"{_CANNOT_CONNECT}.*weave\.sock")
#: `weave stop` removes the networks that no container needs.
_NO_UNUSED_NETWORK: Final = _any_of(
    r"network \S+ not found",
    r"could not find a network matching network mode ",
    r"unknown network \S+ id ",
)
#: The plugin applies a change of a network to Docker.
_NOT_APPLIED: Final = _any_of(r"network (\S+) was (?:created in|removed from) the mesh, but Docker on this")
#: These errors name the hosts that the step's host cannot reach.
_UNREACHABLE: Final = _any_of(
    r"it belongs to (.*?), which is unreachable",
    r"cannot reach (.*?) to get more",
    r"is owned by other peer (\S+) - unknown relay destination",
    r"lost contact with the majority, which may take over its addresses: waiting for ((?:\S+, )*\S+)",
)
_NO_RESPONSE: Final = _any_of(
    r"all peers with free addresses are busy or unreachable",
    r"the host that owns it does not respond",
    r"all IP ranges owned by unreachable peers",
    r"allocator status: awaiting consensus",
)
_FORMER_SUBNET: Final = _any_of(
    r"may be in use on (\S+), which (?:still has the subnet|has only just returned)"
)
_IN_USE: Final = _any_of(
    r"address ([\d.]+)(?:/\d+)?"
    r" (?:is in use (?:by|on) |already in use|is already owned by |is owned by other peer |itself, from )"
)
_HAS_CONTAINERS: Final = _any_of(r"network (\S+) has containers on (host\d+(?:, host\d+)*)")
_EXISTS: Final = _any_of(r"network (\S+) already exists")
_SUBNET_TAKEN: Final = _any_of(
    r"subnet \S+ overlaps with (\S+) of another network",
    r"subnet \S+ overlaps with \S+ which is reserved for the network with subnet ([\d./]+)",
)
#: The network is gone, or is no longer the one that the step was chosen for.
_REPLACED: Final = (
    r"there is no network {name}\b",
    r"network ({name}|[0-9a-f]{{64}}) not found",
    r"could not find a network matching network mode {name}\b",
    r"unknown network {name} id ",
    r"this host has an outdated definition of network {name}\b",
    r"network {name} was (created in|removed from) the mesh, but Docker on this",
    r"network {name} was created, but another host has removed it",
    r"no configured subnet (or ip-range )?contains? (the )?IP address",
    r"does not belong to any of this network's subnets",
    r"range 10\.48\.\S+ out of bounds",
)
_OVERLAPS: Final = _any_of(
    r"subnet \S+ has no addresses, because it overlaps another network",
    r"is on network \S+ which overlaps (another network|an outdated network of this host)",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Circumstances:
    """What happened during a round."""

    steps: Round
    before: Sequence[Host]
    after: Sequence[Host]
    cut: Collection[int]
    """The hosts that were cut off from the others for any part of the round."""
    returning: Collection[int]
    """The hosts that were absent until just before the round."""
    missed_stops: Collection[tuple[str, str]]
    """The names of a host and of a network that it may wrongly report as used."""
    placements: Collection[Placement]
    """See `list_placements_in_use`; as they were before the round."""

    @property
    def absent(self) -> set[int]:
        """The hosts that the other routers could not reach."""
        return {*self.cut, *(step.host for step in self.steps if step.is_stall or Part.ROUTER in step.stops)}

    def list_others(self, step: Step) -> list[Step]:
        return [other for other in self.steps if other is not step]


def list_placements_in_use(earlier: Iterable[Placement], hosts: Sequence[Host]) -> set[Placement]:
    """The current placements, and those earlier ones of which a host still has the subnet or an address."""
    subnets = {IPv4Network(subnet) for host in hosts for subnet in host.subnets.values()}
    owned = {address for host in hosts for addresses in host.owned.values() for address in addresses}
    return {
        *(placement for host in hosts for placement in host.networks.values()),
        *(
            placement
            for placement in earlier
            if placement.subnet in subnets or any(map(placement.has, owned))
        ),
    }


def is_excused(step: Step, error: str, circumstances: Circumstances) -> bool:
    """error: the step's exit status and output, without its command."""
    error = " ".join(error.split())
    return any(excuse(step, error, circumstances) for excuse in _EXCUSES)


def _find(pattern: re.Pattern[str], error: str) -> str:
    """The group of the alternative that matches, or ""."""
    match = pattern.search(error)
    return match[match.lastindex or 0] if match else ""


def _list_hosts(text: str) -> set[int]:
    return set(map(int, re.findall(r"host(\d+)", text)))


def _are_apart(own: int, others: Collection[int], absent: Collection[int]) -> bool:
    return bool(others) and all(other != own and (own in absent or other in absent) for other in others)


def _is_own_host_down(step: Step, error: str, circumstances: Circumstances) -> bool:
    stopped = {part for other in circumstances.steps if other.host == step.host for part in other.stops}
    if Part.PROXY in stopped and "weave.sock" in step.command and _PROXY_DOWN.search(error):
        return True
    if Part.UNUSED_NETWORKS in stopped and _NO_UNUSED_NETWORK.search(error):
        return True
    if stopped & {Part.PLUGIN, Part.ROUTER} and _NOT_APPLIED.search(error):
        return True
    return any(pattern.search(error) for part, pattern in _OUTAGES.items() if part in stopped)


def _is_other_host_absent(step: Step, error: str, circumstances: Circumstances) -> bool:
    absent = circumstances.absent
    if absent and _NO_RESPONSE.search(error):  # these name no host
        return True
    return _are_apart(step.host, _list_hosts(_find(_UNREACHABLE, error)), absent)


def _is_address_in_use(step: Step, error: str, circumstances: Circumstances) -> bool:
    """The error names an address that the step requested, and that something else has."""
    if not (match := _IN_USE.search(error)):
        return False
    before, hosts = circumstances.before, (*circumstances.before, *circumstances.after)
    containers = [container for host in hosts for container in host.containers]
    wanted = {step.address} - {""}
    for other in containers:
        if other.name == step.container:
            wanted |= other.wanted
    others = [container for container in containers if container.name != step.container]
    held = {address for other in others for address in other.addresses | other.wanted | other.kept}
    held |= {address for other in others for address in other.maybe_kept}
    held |= {address for host in hosts for address in host.exposed}
    # A restart removes the interface of `weave attach`, but the router keeps its address for the container.
    ids = {other.id for other in others if other.is_running}
    held |= {address for host in before for owner in ids for address in host.owned.get(owner, ())}
    # A crash can leave an address allocated for a while. The rule "leftover address" limits that time.
    held |= {fault.about for fault in find_faults(before) if fault.rule == "leftover address"}
    held |= {address for host in before for address in host.unexplained}
    # A container with `--rm` leaves no trace if its start fails.
    held |= {other.address for other in circumstances.list_others(step) if "--rm" in other.command} - {""}
    # The block of a changing network may lie in the default subnet.
    placements = {placement for host in circumstances.after for placement in host.networks.values()}
    placements.update(circumstances.placements)
    named = _add_counterparts({match[1]}, placements)
    return bool(named & _add_counterparts(wanted, placements) & _add_counterparts(held, placements))


def _add_counterparts(addresses: set[str], placements: Iterable[Placement]) -> set[str]:
    return addresses | {
        placement.find_counterpart(address)
        for placement in placements
        for address in addresses
        if placement.has(address)
    }


def _is_in_flux(name: str, step: Step, circumstances: Circumstances) -> bool:
    """Whether another step creates or removes the network, or the hosts do not agree on it."""
    others, before = circumstances.list_others(step), circumstances.before
    if any(name in (other.created_network, other.removed_network) for other in others):
        return True
    # A router without its database learns the definitions only when it has joined again.
    if any(other.host == step.host and other.command == "lose-volume" for other in others):
        return True
    if any(name in host.troubled_networks for host in before):
        return True
    versions = {(host.networks.get(name), host.subnets.get(name)) for host in before}
    return len(versions) > 1 and not _is_partitioned(circumstances)


def _is_partitioned(circumstances: Circumstances) -> bool:
    """Whether a partition lasts for the whole round, so that no change of the other side arrives."""
    return bool(circumstances.cut) and not any(step.is_disruption for step in circumstances.steps)


def _list_subnets(name: str, circumstances: Circumstances) -> set[IPv4Network]:
    """The subnets that the network has had on any host, or was to get."""
    hosts = (*circumstances.before, *circumstances.after)
    return {
        *(host.networks[name].subnet for host in hosts if name in host.networks),
        *(IPv4Network(host.subnets[name]) for host in hosts if name in host.subnets),
        *(IPv4Network(step.subnet) for step in circumstances.steps if step.created_network == name),
    }


def _list_overlapping(name: str, circumstances: Circumstances) -> set[str]:
    """The networks that share addresses with this one, including itself."""
    names = {other for host in circumstances.before for other in (*host.networks, *host.subnets)}
    names |= {step.created_network for step in circumstances.steps if step.created_network}
    own = _list_subnets(name, circumstances)
    return {
        other
        for other in names
        if any(subnet.overlaps(theirs) for subnet in own for theirs in _list_subnets(other, circumstances))
    }


def _is_network_replaced(step: Step, error: str, circumstances: Circumstances) -> bool:
    for name in step.networks:
        # A removal waits for a container that has started on the network in the meantime.
        is_contended = name == step.removed_network and any(
            name in other.networks for other in circumstances.list_others(step)
        )
        if _find(_NOT_APPLIED, error) == name and is_contended:
            return True
        if re.search("|".join(_REPLACED).format(name=name), error) and _is_in_flux(name, step, circumstances):
            return True
    return False


def _is_subnet_contested(step: Step, error: str, circumstances: Circumstances) -> bool:
    """A container gets no address that another definition of a network may also give out."""
    if not step.network:
        return False
    overlapping = _list_overlapping(step.network, circumstances)
    is_in_flux = any(_is_in_flux(name, step, circumstances) for name in overlapping)
    if named := _list_hosts(_find(_FORMER_SUBNET, error)):
        return is_in_flux or _are_apart(step.host, named, {*circumstances.absent, *circumstances.returning})
    is_reported = step.network in circumstances.before[step.host - 1].overlapping_networks
    return bool(_OVERLAPS.search(error)) and (is_in_flux or is_reported)


def _is_network_in_use(step: Step, error: str, circumstances: Circumstances) -> bool:
    """`weave network rm` names only hosts that have containers on it, or whose last report may be old."""
    match = _HAS_CONTAINERS.search(error)
    if not match or match[1] != step.removed_network:
        return False
    users = {other.host for other in circumstances.steps if other.network == match[1] and other.container}
    users |= _list_users(match[1], circumstances)
    for number, host in enumerate(circumstances.before, start=1):
        if (host.name, match[1]) in circumstances.missed_stops:
            users.add(number)
    return all(_are_apart(step.host, [host], circumstances.absent) for host in _list_hosts(match[2]) - users)


def _is_name_taken(step: Step, error: str, circumstances: Circumstances) -> bool:
    name = _find(_EXISTS, error)
    if not name or name != step.created_network:
        return False
    if name != step.removed_network and name in circumstances.before[step.host - 1].networks:
        return True
    return _may_return(name, step, circumstances)


def _is_subnet_taken(step: Step, error: str, circumstances: Circumstances) -> bool:
    """The error names the subnet of a network that remains, and whose subnet or block is in the way."""
    if not step.created_network or not (text := _find(_SUBNET_TAKEN, error)):
        return False
    named, wanted = IPv4Network(text), IPv4Network(step.subnet)
    for other in circumstances.list_others(step):
        # Its block is unknown if it has been removed again.
        if other.subnet == text and (wanted.overlaps(named) or "reserved for" in error):
            return True
    # A host keeps an outdated definition while its containers use it.
    own = circumstances.before[step.host - 1]
    kept = {subnet for name, subnet in own.subnets.items() if name != step.removed_network}
    if text in kept and wanted.overlaps(named):
        return True
    return any(
        placement.subnet == named and (wanted.overlaps(named) or wanted.overlaps(placement.block))
        for host in circumstances.before
        for name, placement in host.networks.items()
        if name != step.removed_network or _may_return(name, step, circumstances)
    )


def _may_return(name: str, step: Step, circumstances: Circumstances) -> bool:
    """Whether the network may exist although the step's host has not had it, or has just removed it."""
    is_used = any(name in other.networks for other in circumstances.list_others(step))
    # A host that comes back undoes the removal of a network that it uses.
    coming_back = {*circumstances.absent, *circumstances.returning}
    is_restored = not _is_partitioned(circumstances) and any(
        _are_apart(step.host, [user], coming_back) for user in _list_users(name, circumstances)
    )
    return is_used or is_restored or _is_in_flux(name, step, circumstances)


def _list_users(name: str, circumstances: Circumstances) -> set[int]:
    """The hosts that had running containers on the network before the round."""
    return {
        number
        for number, host in enumerate(circumstances.before, start=1)
        if any(endpoint.network == name for each in host.containers for endpoint in each.endpoints)
    }


_EXCUSES: Final = (
    _is_own_host_down,
    _is_other_host_absent,
    _is_address_in_use,
    _is_network_replaced,
    _is_subnet_contested,
    _is_network_in_use,
    _is_name_taken,
    _is_subnet_taken,
)
