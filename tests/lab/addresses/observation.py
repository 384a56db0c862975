"""Reads the state of Docker, kernel and router in milliseconds, without starting a process on the host.

Docker and the router are queried through their sockets, which are visible from outside the host. A thread
enters the containers' network namespaces.
"""

from __future__ import annotations

import http.client
import json
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import closing
from typing import Any, Final, TypeVar

from tests.lab.addresses.consistency import (
    PROXIED,
    Container,
    Endpoint,
    Host,
    Interface,
    RingPart,
    list_maybe_kept,
)
from tests.lab.harness.hosts import LabHost
from tests.placements import Placement
from weave_cli.base.constants import BRIDGE, GUEST_LINK, SHARED_LABEL
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import resolve_plugin_socket
from weave_cli.base.unix_connection import has_listener
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.links import dump_interfaces
from weave_cli.host.netlink.netns import call_in_namespace_fd
from weave_cli.net.addresses import format_address

T = TypeVar("T")

_OWN_CONTAINERS: Final = frozenset({"/weave", "/weaveplugin", "/weaveproxy"})
_DRIVERS: Final = frozenset({"weavemesh", "weave"})
_TIMEOUT_S: Final = 5.0
#: Docker's start time of a container that has not run.
_NEVER: Final = "0001-01-01T00:00:00Z"
#: Precedes each part of a log: the stream and the length.
_LOG_HEADER: Final = struct.Struct("!B3xI")


class ObservationError(Exception):
    """The engine, the router or a container was starting or stopping. Try again."""


class _UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost", timeout=_TIMEOUT_S)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(_TIMEOUT_S)
        self.sock.connect(self._path)

    def read(self, path: str) -> Any:
        return json.loads(self.read_bytes(path))

    def read_bytes(self, path: str) -> bytes:
        self.request("GET", path, headers={"Accept": "application/json"})
        response = self.getresponse()
        text = response.read()
        if response.status != 200:
            raise ObservationError(f"GET {path}: {response.status} {text.decode()}")
        return text


def _list_endpoints(docker: _UnixConnection, networks: Collection[str]) -> set[str]:
    return {
        entry["EndpointID"]
        for name in networks
        for entry in docker.read(f"/networks/{name}")["Containers"].values()
    }


def _split_log(data: bytes) -> Iterator[bytes]:
    position = 0
    while position < len(data):
        _, length = _LOG_HEADER.unpack_from(data, position)
        position += _LOG_HEADER.size + length
        yield data[position - length : position]


def _describe_settings(container_id: str, networks: Mapping[str, Any]) -> Iterator[str]:
    for name, entry in networks.items():
        yield f"network {name}"
        # Before Docker 26, the short ID is among the aliases.
        yield from (
            f"alias {alias} on {name}" for alias in entry["Aliases"] or () if alias != container_id[:12]
        )
        if address := (entry["IPAMConfig"] or {}).get("IPv4Address"):
            yield f"--ip {address} on {name}"


class Observer:
    """Observes one host, and remembers which addresses its containers have had."""

    def __init__(self, host: LabHost) -> None:
        self._host = host
        self._former: dict[tuple[str, str], str] = {}
        """Addresses that containers last had on a network."""
        self._network_ids: dict[tuple[str, str], str] = {}
        """The IDs that those networks had then."""
        self._maybe_kept: dict[str, frozenset[str]] = {}
        """See `Container.maybe_kept`; by container ID."""
        self._starts = {_NEVER}
        """Start times of the containers that were observed while running."""

    def observe(self) -> Host:
        """Raises ObservationError."""
        if not self._host.is_on:
            raise ObservationError(f"{self._host.name} is off")
        try:
            return self._observe()
        except (OSError, http.client.HTTPException, HostError) as error:
            raise ObservationError(f"{self._host.name}: {error!r}") from error

    def read_logs(self) -> dict[str, str]:
        """The daemons' logs by container name. The host must have settled."""
        with closing(_UnixConnection(str(self._host.outside("/run/docker.sock")))) as docker:
            logs = {
                name[1:]: docker.read_bytes(f"/containers{name}/logs?stdout=1&stderr=1")
                for name in _OWN_CONTAINERS
            }
        return {name: b"".join(_split_log(data)).decode(errors="replace") for name, data in logs.items()}

    def forget_taken(self, users: Mapping[str, str]) -> None:
        """A stopped container has lost its address if another one uses it; users: containers by address."""
        self._former = {
            (container, network): address
            for (container, network), address in self._former.items()
            if users.get(address, container) == container
        }

    def accept_removal(self, containers: Sequence[Container]) -> None:
        """A removed host reserves a stopped container's address again only if it gets that range back."""
        for container in containers:
            for endpoint in container.endpoints:
                if endpoint.former and not (container.is_running or endpoint.wanted):
                    del self._former[container.id, endpoint.network]
                    self._maybe_kept[container.id] |= {endpoint.former}

    def forget_all(self) -> None:
        """Forget the addresses of stopped containers, after the host has lost or released them."""
        self._former.clear()
        self._maybe_kept.clear()

    def _observe(self) -> Host:
        for driver in _DRIVERS:  # a plugin that was killed takes a second to listen again
            link = self._host.outside(f"/run/docker/plugins/{driver}.sock")
            os.stat(resolve_plugin_socket(link, str(self._host.outside("/proc"))))
        if not has_listener(self._host.outside("/run/weave/weave.sock")):
            raise ObservationError(f"{self._host.name}: the proxy does not listen")
        docker = _UnixConnection(str(self._host.outside("/run/docker.sock")))
        router = _UnixConnection(str(self._host.outside("/run/weave/router/router.sock")))
        try:
            owned = router.read("/ip")["owned"] or ()
            report = router.read("/report")
            definitions = router.read("/network")
            networks = {row["Name"]: row for row in docker.read("/networks") if row["Driver"] in _DRIVERS}
            endpoints = _list_endpoints(docker, networks)
            rows = docker.read("/containers/json?all=1")
            inspected = [
                docker.read(f"/containers/{row['Id']}/json")
                for row in rows
                # After a crash, Docker can list a removed container without a name.
                if row["Names"] and not _OWN_CONTAINERS.intersection(row["Names"])
            ]
            containers = [self._container(details, networks, endpoints) for details in inspected]
            # `inspect` waits for a starting container, whose endpoint is then missing from the first list.
            if _list_endpoints(docker, networks) != endpoints:
                raise ObservationError(
                    f"{self._host.name}: a container started or stopped during the observation"
                )
        finally:
            docker.close()
            router.close()
        self._remember(containers, networks)
        self._starts |= {details["State"]["StartedAt"] for details in inspected if details["State"]["Pid"]}
        devices, bridge_mtu = self._inside("/proc/1/ns/net", lambda: (dump_interfaces(), read_mtu(BRIDGE)))
        peer = report["Router"]["Name"]
        named: dict[str, frozenset[str]] = {}
        for entry in report["DNS"]["Entries"] or ():
            if entry["Origin"] == peer and not entry["Tombstone"]:
                owner = entry["ContainerID"]
                named[owner] = named.get(owner, frozenset()) | {entry["Address"]}
        return Host(
            name=self._host.name,
            containers=tuple(sorted(containers, key=lambda host1: host1.name)),
            devices=frozenset(
                interface.name
                for interface in devices
                if interface.name.startswith("vethw") and interface.name != "vethwe-bridge"
            ),
            bridge_mtu=bridge_mtu,
            exposed=frozenset(
                format_address(cidr.address)
                for interface in devices
                if interface.name == BRIDGE
                for cidr in interface.addresses
            ),
            peer=peer,
            allocation_range=report["IPAM"]["Range"],
            ring=_ring(report["IPAM"]["Entries"] or ()),
            owned={
                entry["containerid"]: frozenset(cidr.partition("/")[0] for cidr in entry["addrs"])
                for entry in owned
            },
            named=named,
            networks={
                row["name"]: Placement.parse(row["subnet"], row.get("allocatedFrom"))
                for row in definitions
                if not row["removed"]
            },
            subnets={
                name: row["IPAM"]["Config"][0]["Subnet"]
                for name, row in networks.items()
                if SHARED_LABEL in (row["Labels"] or ())
            },
            troubled_networks=frozenset(row["Network"] for row in report.get("NetworkProblems", ())),
            overlapping_networks=frozenset(row["Network"] for row in report.get("OverlappingNetworks", ())),
        )

    def _remember(self, containers: Sequence[Container], networks: Mapping[str, Any]) -> None:
        """A stopped container keeps its address until it leaves the network, or another one takes it."""
        self._former = {
            (container.id, endpoint.network): endpoint.former
            for container in containers
            for endpoint in container.endpoints
        }
        self._network_ids |= {
            (container.id, endpoint.network): networks[endpoint.network]["Id"]
            for container in containers
            for endpoint in container.endpoints
            if container.is_running
        }
        self._maybe_kept = {container.id: list_maybe_kept(container, containers) for container in containers}

    def _container(
        self, details: Mapping[str, Any], networks: Mapping[str, Any], endpoints: Collection[str]
    ) -> Container:
        """endpoints: the IDs that exist. Docker 20.10 also remembers those of failed connects."""
        state, container_id = details["State"], details["Id"]
        known = {
            name: item if item["EndpointID"] in endpoints else {**item, "EndpointID": "", "IPAddress": ""}
            for name, item in details["NetworkSettings"]["Networks"].items()
        }
        pid = state["Pid"] if state["Running"] else 0
        interfaces = self._inside(f"/proc/{pid}/ns/net", _read_weave_interfaces) if pid else ()
        refused = {name: item for name, item in known.items() if name in networks and not item["EndpointID"]}
        return Container(
            name=details["Name"].removeprefix("/"),
            id=container_id,
            is_running=bool(pid),
            pid=pid,
            always_restarts=details["HostConfig"]["RestartPolicy"]["Name"] == "always",
            is_proxied=PROXIED in (details["Config"]["Labels"] or ()),
            ran_unobserved=not pid and state["StartedAt"] not in self._starts,
            maybe_kept=self._maybe_kept.get(container_id, frozenset()),
            network_count=len(known),
            settings=frozenset(_describe_settings(container_id, known)),
            refused_settings=frozenset(_describe_settings(container_id, refused) if pid else ()),
            endpoints=tuple(
                Endpoint(
                    id=entry["EndpointID"],
                    network=name,
                    address=entry["IPAddress"],
                    mac=entry["MacAddress"],
                    wanted=(entry["IPAMConfig"] or {}).get("IPv4Address") or "",
                    # While it is being started, it may still fail on its next network.
                    former=(entry["IPAddress"] if pid else "") or self._former.get((container_id, name), ""),
                    was_pruned=not pid
                    and self._network_ids.get((container_id, name)) != networks[name]["Id"],
                )
                for name, entry in known.items()
                if name in networks  # a container that has not been started has no id of it
            ),
            interfaces=interfaces,
        )

    def _inside(self, namespace: str, function: Callable[[], T]) -> T:
        opened = os.open(self._host.outside(namespace), os.O_RDONLY | os.O_CLOEXEC)
        try:
            return call_in_namespace_fd(opened, function)
        finally:
            os.close(opened)


def _read_weave_interfaces() -> tuple[Interface, ...]:
    return tuple(
        Interface(
            name=interface.name,
            mac=interface.mac,
            mtu=read_mtu(interface.name),
            addresses=tuple(format_address(cidr.address) for cidr in interface.addresses),
        )
        for interface in dump_interfaces()
        if interface.name.startswith(GUEST_LINK)
    )


def _ring(entries: Any) -> tuple[RingPart, ...]:
    """Merge adjacent segments of one owner, since routers may split them differently."""
    parts: list[RingPart] = []
    for entry in entries:
        first = int.from_bytes(socket.inet_aton(entry["Token"]), "big")
        if parts and parts[-1].peer == entry["Peer"] and parts[-1].first + parts[-1].size == first:
            parts[-1] = RingPart(
                first=parts[-1].first, size=parts[-1].size + entry["Size"], peer=entry["Peer"]
            )
        else:
            parts.append(RingPart(first=first, size=entry["Size"], peer=entry["Peer"]))
    return tuple(parts)
