"""Finds the target of `weave forward` on a host with `--only-networks`. No I/O.

Other hosts choose their containers' names, IDs and addresses, and at first a listed network's subnet. None of
that may lead a connection away from a container of this host. Wildcard names in weaveDNS are not looked up.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.base.constants import ALL_DRIVERS, DEFAULT_DOMAIN
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.cli.forward.frames import Destination
from weave_cli.cli.forward.targets import (
    Candidate,
    Directory,
    check_network,
    choose_destination,
    find_network,
    is_address,
    look_up,
)
from weave_cli.diagnosis.limited_names import LimitedNames, RemoteName
from weave_cli.engine.api_types import ContainerRow, NetworkRow
from weave_cli.engine.container_values import SHORT_ID_LENGTH, read_row_name
from weave_cli.net.addresses import normalize_ip
from weave_cli.router_api.container_records import Health, list_scoped_names
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL

_ID_LENGTH: Final = 64
_ACTIVE_STATES: Final = ("running", "paused")
_ICC_OPTION: Final = "com.docker.network.bridge.enable_icc"


class LimitedTarget:
    """The target of one command. If it is on this host at first, it never moves to another host."""

    def __init__(self, name: str, requested_network: str) -> None:
        """Create a target. `requested_network` is from `--network`, and admits other hosts' short names."""
        self._name = name
        self._requested_network = requested_network
        self._is_local: bool | None = None

    def find(self, network: str | None, directory: Directory) -> Destination:
        """Find the current addresses. `network` is as for `find_destination`. Raises UsageError."""
        check_network(network, directory)
        local = _list_local(self._name, network, directory)
        if self._is_local is None:
            self._is_local = bool(local)
        if running := [candidate for candidate in local if candidate.address]:
            return choose_destination(self._name, network, running, directory)
        if local or self._is_local:
            raise UsageError(
                f"container {self._name} of this host is not running, or has no address"
                + (f" on network {network}" if network else ""),
                hint="Start it. With --only-networks, no container of another host takes its place."
                " Only if you mean such a container, give its address from 'weave status dns'.",
                code=Code.CONTAINER_UNKNOWN,
            )
        return choose_destination(self._name, network, self._list_others(network, directory), directory)

    def _list_others(self, network: str | None, directory: Directory) -> list[Candidate]:
        if is_address(self._name):
            return [_locate(normalize_ip(self._name), network, directory)]
        if directory.dns is None:
            return []
        names = LimitedNames(directory.dns, directory.own_peer)
        meant = [remote for remote in names.find_meant(self._name) if _is_on_network(remote, directory)]
        if meant and not self._requested_network and not names.find(self._name):
            choices = " or ".join(sorted({remote.name for remote in meant}))
            raise UsageError(
                f"no running container of this host has the name {self._name}",
                hint="With --only-networks, a container of another host needs its full name or --network."
                f" Only if you mean that one, use {choices}.",
                code=Code.CONTAINER_UNKNOWN,
            )
        if not meant and names.find_ignored(self._name):
            raise UsageError(
                f"{self._name} is another host's name, and not that of a container on a listed network",
                hint=f"This host has --only-networks {','.join(directory.only_networks)}."
                " 'weave status dns' lists the names that work here.",
                code=Code.CONTAINER_UNKNOWN,
            )
        ailing = {
            (record["Origin"], record["ContainerID"])
            for record in directory.dns.get("Containers", ())
            if not Health(record["Health"]).is_serving
        }
        return [
            Candidate(each.network, each.address, each.container, (each.origin, each.container) not in ailing)
            for each in meant
        ]


def _is_on_network(remote: RemoteName, directory: Directory) -> bool:
    """A Docker network of another driver may have the listed name, and its addresses are this host's."""
    rows = [row for row in directory.networks if row["Name"] == remote.network]
    return bool(find_network(remote.address, [row for row in rows if row["Driver"] in ALL_DRIVERS]))


def _locate(address: str, network: str | None, directory: Directory) -> Candidate:
    """If a listed network overlaps one of Docker's own, the address means the latter."""
    rows = [row for row in directory.networks if not network or row["Name"] == network]
    private = [row for row in rows if row["Driver"] not in ALL_DRIVERS]
    return Candidate(find_network(address, private) or find_network(address, rows), address)


def _list_local(name: str, network: str | None, directory: Directory) -> list[Candidate]:
    """Return what the target means on this host. A container that cannot be reached has no address."""
    if is_address(name):
        wanted = _locate(normalize_ip(name), network, directory)
        return [
            candidate for candidate in _list_endpoints(directory.containers) if candidate[:2] == wanted[:2]
        ]
    name = name.lower().rstrip(".")
    domain = directory.dns["Domain"] if directory.dns else DEFAULT_DOMAIN
    short = name.removesuffix("." + domain.lower().strip("."))
    names_network = any(short.endswith(f".{listed.lower()}") for listed in directory.only_networks)
    identified = [
        row for row in directory.containers if len(name) >= SHORT_ID_LENGTH and row["Id"].startswith(name)
    ]
    # An ID means one container, whichever network is asked for.
    unreachable = [Candidate("", "", row["Id"]) for row in identified]
    for candidates in (
        _list_registered(name, directory),
        [*_list_endpoints(identified), *_list_named(short, directory, by_service=False)],
        list(_list_named(short, directory, by_service=True)),
    ):
        running = [candidate for candidate in candidates if candidate.address]
        if not names_network:
            running = _move_to_private_network(running, network, directory) or running
        if running := [candidate for candidate in running if not network or candidate.network == network]:
            return running
        unreachable += [each for each in candidates if not network or each.network == network]
    return unreachable


def _list_registered(name: str, directory: Directory) -> list[Candidate]:
    """Return what this host has registered in weaveDNS, which may lag behind Docker."""
    if directory.dns is None:
        return []
    own = LimitedNames(directory.dns, directory.own_peer).own
    running = {each.container for each in _list_endpoints(directory.containers) if each.address}
    return [
        each._replace(address="")
        if len(each.container) == _ID_LENGTH and each.container not in running
        else each
        for each in look_up(name, own, directory)
    ]


def _list_named(name: str, directory: Directory, *, by_service: bool) -> Iterator[Candidate]:
    for row in directory.containers:
        own_name = _read_service(row) if by_service else read_row_name(row)
        for candidate in _list_endpoints([row]) if own_name else ():
            if name in list_scoped_names([own_name], candidate.network):
                yield candidate


def _read_service(row: ContainerRow) -> str:
    """A container of `docker compose run` has the label, but not the name of its service."""
    labels = row.get("Labels") or {}
    return str(labels.get(SERVICE_LABEL, "")) if labels.get(ONEOFF_LABEL) == "False" else ""


def _list_endpoints(containers: Sequence[ContainerRow]) -> Iterator[Candidate]:
    """Yield each address of the containers, and at least one candidate for each container and network."""
    for row in containers:
        if not (networks := row.get("NetworkSettings", {}).get("Networks", {})):
            yield Candidate("", "", row["Id"])
        for network, endpoint in networks.items():
            addresses = list(filter(None, (endpoint.get("IPAddress"), endpoint.get("GlobalIPv6Address"))))
            for address in (addresses if row["State"] in _ACTIVE_STATES else []) or [""]:
                yield Candidate(network, address, row["Id"])


def _move_to_private_network(
    candidates: Sequence[Candidate], network: str | None, directory: Directory
) -> list[Candidate]:
    """Return the same containers on a bridge network that they all have; empty if there is none.

    On a listed network, another host can take over a container's address.
    """
    is_serving = {candidate.container: candidate.is_serving for candidate in candidates}
    containers = [row for row in directory.containers if row["Id"] in is_serving]
    endpoints = [endpoint for endpoint in _list_endpoints(containers) if endpoint.address]
    if not {candidate.address for candidate in candidates} <= {endpoint.address for endpoint in endpoints}:
        return []  # `weave dns-add` has given the name another address
    for name in sorted(row["Name"] for row in directory.networks if _connects_containers(row)):
        members = [endpoint for endpoint in endpoints if endpoint.network == name]
        if network in (None, name) and {member.container for member in members} == is_serving.keys():
            return [member._replace(is_serving=is_serving[member.container]) for member in members]
    return []


def _connects_containers(network: NetworkRow) -> bool:
    return network["Driver"] == "bridge" and (network.get("Options") or {}).get(_ICC_OPTION) != "false"
