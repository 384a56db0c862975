"""Finds the network and the addresses that a name given to `weave forward` stands for. No I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from weave_cli.base.constants import ALL_DRIVERS
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.cli.forward.frames import Destination
from weave_cli.engine.api_types import ContainerRow, NetworkRow
from weave_cli.net.addresses import is_in_subnets, is_ipv6, normalize_ip, parse_any_address, parse_any_cidr
from weave_cli.net.dns_names import find_wildcard
from weave_cli.net.networks import is_host_only
from weave_cli.router_api.container_records import Health, list_scoped_names
from weave_cli.router_api.report.dns import Dns, list_live_names

_NOT_SERVING: Final = frozenset(health.value for health in Health if not health.is_serving)


@dataclass(frozen=True, slots=True, kw_only=True)
class Directory:
    """The information on the Docker host in which a target is looked up."""

    networks: Sequence[NetworkRow]
    """The networks, as Docker lists them."""
    dns: Dns | None = None
    own_peer: str = ""
    container: ContainerRow | None = None
    """The container that has the name or ID, as Docker lists it."""
    only_networks: Sequence[str] = ()
    containers: Sequence[ContainerRow] = ()
    """With `only_networks`: all containers, running or not, as Docker lists them."""


class Candidate(NamedTuple):
    """An address that the target may stand for."""

    network: str
    """The name of the network; empty if the address is in no Docker network."""
    address: str
    container: str = ""
    is_serving: bool = True


def is_address(name: str) -> bool:
    try:
        parse_any_address(name)
    except UsageError:
        return False
    return True


def find_destination(name: str, network: str | None, directory: Directory) -> Destination:
    """Find the addresses and the network of a target. Raises UsageError.

    `network` is None for the network that has the name, and empty if the relay is attached.
    """
    check_network(network, directory)
    return choose_destination(name, network, _list_candidates(name, network, directory), directory)


def check_network(network: str | None, directory: Directory) -> None:
    """Raise UsageError if the Docker host lacks the network."""
    if network and all(row["Name"] != network for row in directory.networks):
        raise UsageError(f"no such network: {network}", hint="'docker network ls' lists the networks.")


def choose_destination(
    name: str, network: str | None, candidates: Sequence[Candidate], directory: Directory
) -> Destination:
    """Choose the network, unless it is given, and put its addresses in order. Raises UsageError."""
    if network is None:
        network = _choose_network(name, candidates, {row["Name"]: row for row in directory.networks})
    chosen = [candidate for candidate in candidates if not network or candidate.network == network]
    if not chosen:
        raise _not_found(name, network, candidates)
    chosen.sort(key=lambda candidate: (not candidate.is_serving, is_ipv6(candidate.address), candidate))
    return Destination(network, tuple(dict.fromkeys(candidate.address for candidate in chosen)))


def _list_candidates(name: str, network: str | None, directory: Directory) -> list[Candidate]:
    if is_address(name):
        address = normalize_ip(name)
        rows = [row for row in directory.networks if not network or row["Name"] == network]
        shared = [row for row in rows if _spans_hosts(row)]
        return [Candidate(find_network(address, shared) or find_network(address, rows), address)]
    known = []
    if directory.dns is not None:
        folded = name.lower().rstrip(".")
        known = look_up(folded, directory.dns, directory)
        if not known and directory.container is None:
            known = _look_up_wildcard(folded, directory.dns, directory)
    # Docker's own networks count only on request, or for a container that weave does not know.
    return [*known, *(_list_local(directory.container) if network or not known else ())]


def look_up(name: str, dns: Dns, directory: Directory) -> list[Candidate]:
    """Return the addresses that have a lower-case name in weaveDNS, on any network."""
    suffix = "." + dns["Domain"].lower().strip(".")
    short = name.removesuffix(suffix)
    shared = [row for row in directory.networks if _spans_hosts(row)]
    ours = [row for row in directory.networks if row["Driver"] in ALL_DRIVERS]

    def locate(origin: str, address: str) -> str:
        return find_network(address, ours if origin == directory.own_peer else shared)

    recorded: dict[tuple[str, str], Candidate] = {}
    scoped = []
    for record in dns.get("Containers", ()):
        for endpoint in record["Endpoints"]:
            names = list_scoped_names(endpoint["Names"], endpoint["Network"])
            for address in endpoint["Addresses"]:
                candidate = recorded[record["ContainerID"], address] = Candidate(
                    endpoint["Network"] or locate(record["Origin"], address),
                    address,
                    record["ContainerID"],
                    record["Health"] not in _NOT_SERVING,
                )
                if short in names or name in names:
                    scoped.append(candidate)
    explicit = [
        recorded.get((entry["ContainerID"], entry["Address"]))
        or Candidate(locate(entry["Origin"], entry["Address"]), entry["Address"], entry["ContainerID"])
        for entry in dns["Entries"] or ()
        if not entry["Tombstone"] and entry["Hostname"].lower().rstrip(".") == short + suffix
    ]
    # As in weaveDNS, a full name that is registered explicitly wins over aliases.
    return explicit if explicit and name != short else [*explicit, *scoped]


def _look_up_wildcard(name: str, dns: Dns, directory: Directory) -> list[Candidate]:
    """A wildcard for the whole domain covers only names that are given with the domain."""
    suffix = "." + dns["Domain"].lower().strip(".")
    omitted = "" if name.endswith(suffix) else suffix
    hostnames = {entry["Hostname"].lower().rstrip(".") for entry in list_live_names(dns)}

    def find_entries(other: str) -> list[Candidate]:
        return look_up(other + omitted, dns, directory) if other + omitted in hostnames else []

    return list(find_wildcard(name, find_entries))


def _list_local(container: ContainerRow | None) -> Iterator[Candidate]:
    if container is None:
        return
    for network, endpoint in (container["NetworkSettings"]["Networks"] or {}).items():
        for address in filter(None, (endpoint.get("IPAddress"), endpoint.get("GlobalIPv6Address"))):
            yield Candidate(network, address, container["Id"])


def _choose_network(name: str, candidates: Sequence[Candidate], rows: Mapping[str, NetworkRow]) -> str:
    if not candidates:
        raise _not_found(name, "", ())
    containers: dict[str, set[str]] = {}
    for candidate in candidates:
        containers.setdefault(candidate.network, set()).add(candidate.container)
    # The name is unambiguous if the same containers have it on every network.
    if len({frozenset(ids) for ids in containers.values()}) > 1:
        networks = sorted(network or "(attached)" for network in containers)
        raise UsageError(
            f"{name} is the name of different containers on the networks {', '.join(networks)}",
            hint=f"Choose one, as in --network {max(containers)}.",
        )
    usable = sorted(containers.keys() & rows.keys())
    if usable:
        return usable[0]
    network, address = candidates[0][:2]
    raise UsageError(
        f"{name} is on network {network}, which the Docker host does not have"
        if network
        else f"{address} is not in any network of the Docker host",
        hint="Set DOCKER_HOST to a host that has the network. For the automatic network, --attach with an"
        " address in the container's subnet also works, as in --attach net:default or --attach 10.2.1.99/24.",
    )


def _not_found(name: str, network: str, elsewhere: Sequence[Candidate]) -> UsageError:
    others = ", ".join(sorted({candidate.network for candidate in elsewhere} - {""}))
    where = f" on network {network}" if network else ""
    return UsageError(
        f"{name} is not in the subnet of network {network}"
        if is_address(name)
        else f"no running container has the name {name}{where}",
        hint=f"That name exists on: {others}." if others else "'weave status dns' lists names and addresses.",
        code=Code.CONTAINER_UNKNOWN,
    )


def _spans_hosts(row: NetworkRow) -> bool:
    return row["Driver"] in ALL_DRIVERS and not is_host_only(row)


def find_network(address: str, rows: Sequence[NetworkRow]) -> str:
    """Return the network with the smallest subnet that contains the address; empty if there is none."""
    matches = [
        (-subnet.prefix_len, row["Name"])
        for row in rows
        for pool in row.get("IPAM", {}).get("Config") or ()
        if pool.get("Subnet") and is_in_subnets(address, [subnet := parse_any_cidr(pool["Subnet"])])
    ]
    return str(min(matches)[1]) if matches else ""
