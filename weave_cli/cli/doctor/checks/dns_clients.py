"""Finds out which name servers the containers on weave networks have, and which names they need."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from glob import glob
from ipaddress import IPv4Interface
from typing import Final, NamedTuple

from weave_cli.base.constants import EXTERN_OWNER, SHARED_KEY_OPTION
from weave_cli.base.errors import DockerError
from weave_cli.cli.doctor.checks import short_names
from weave_cli.cli.doctor.checks.limited_names import LimitedNameCheck, list_local_names
from weave_cli.cli.doctor.container_files import read_resolv_conf, select_in_hosts_file
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.dns_probes import find_route_problem, resolves
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.limited_names import read_limited_names
from weave_cli.engine.api_types import ContainerConfig, ContainerDetails, EndpointSettings, NetworkRow
from weave_cli.engine.container_values import list_config_words, read_networks, read_running
from weave_cli.engine.lookup import list_network_rows, read_image_environment
from weave_cli.host.netlink.netns import call_in_namespace
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.report.dns import Dns, list_live_names
from weave_cli.router_api.report.reports import Report

_NAME: Final = re.compile(r"[a-z0-9_-]+(?:\.[a-z0-9_-]+)*")


class Client(NamedTuple):
    """A running container on a weave network."""

    name: str
    servers: Sequence[str]
    """The container's own name servers; empty if it has Docker's default."""
    mentioned: Collection[str]
    """The full names of other hosts' containers in its command and environment, but not in its /etc/hosts."""
    queries_in_parallel: bool
    """The container uses musl, and Docker's own DNS server is not between it and the name servers."""
    network_servers: Sequence[str]
    """The addresses of weaveDNS inside its networks; those of internal networks come last."""
    is_internal: bool
    """All its networks are internal, so it cannot reach the host."""
    route_problem: str | None = None
    """Why it cannot reach weaveDNS on the host otherwise."""
    unresolved_name: str | None = None
    """The short name of a container on another host that it is to connect to, but cannot resolve."""
    limit_warning: Finding | None = None
    """The warning about a name that it is to connect to, but that `--only-networks` keeps from resolving."""
    unresolved_service: str | None = None
    """A service of its Compose project that runs only on other hosts, and that it cannot resolve."""


def read_client(
    details: ContainerDetails, networks: Mapping[str, NetworkRow], remote_names: Collection[str], root: str
) -> Client:
    """Describe a container. `networks` are Docker's, by name. `root` is its process's root directory."""
    endpoints = read_networks(details)
    joined = {name: networks[name] for name in endpoints if name in networks}
    internal = {name for name, network in joined.items() if network.get("Internal")}
    shared = [name for name, network in joined.items() if SHARED_KEY_OPTION in (network.get("Options") or ())]
    shared.sort(key=lambda name: name in internal)
    host_config = details["HostConfig"]
    mentioned = _list_words(details["Config"]).intersection(remote_names)
    has_musl = bool(glob("lib/ld-musl-*", root_dir=root))
    return Client(
        name=details["Name"].removeprefix("/"),
        servers=host_config.get("Dns") or (),
        mentioned=mentioned - select_in_hosts_file(details, mentioned, root),
        queries_in_parallel=has_musl and set(endpoints) == {"bridge"},
        is_internal=bool(internal) and internal == set(endpoints),
        network_servers=[
            _find_network_server(entry)
            for entry in (endpoints[name] for name in shared)
            if entry.get("IPAddress")
        ],
    )


def _list_words(config: ContainerConfig) -> set[str]:
    """Return the words in a container's command and environment that could be DNS names."""
    words = list_config_words(config)
    return set(_NAME.findall(" ".join(words).lower()))


def _find_network_server(endpoint: EndpointSettings) -> str:
    return str(IPv4Interface((endpoint["IPAddress"], endpoint["IPPrefixLen"])).network.network_address)


def _list_remote_names(dns: Dns, own_peer: str) -> set[str]:
    """Return the names without a container on this host; Docker's own DNS server may know the others."""
    names = set()
    local = set()
    for entry in list_live_names(dns):
        name = entry["Hostname"].lower().rstrip(".")
        names.add(name)
        if entry["Origin"] == own_peer and entry["ContainerID"] != EXTERN_OWNER:
            local.add(name)
    return names - local


class ClientSurvey:
    """Examines this host's containers."""

    def __init__(
        self,
        context: CheckContext,
        report: Report,
        containers: Sequence[ContainerDetails],
        address: str,
        defaults: Sequence[str],
    ) -> None:
        """Prepare the survey. `address` is weaveDNS's, and `defaults` are Docker's name servers."""
        self._context = context
        self._containers = containers
        self._address = address
        self._defaults = defaults
        self._dns = report["DNS"]
        self._networks = {row["Name"]: row for row in list_network_rows(context.docker)}
        self._known = list(map(parse_record, self._dns.get("Containers", ())))
        self._local = {details["Id"] for details in containers}
        self._limit: LimitedNameCheck | None = None
        served = self._dns
        if names := read_limited_names(report):
            nicknames = {peer["Name"]: peer["NickName"] for peer in report["Router"]["Peers"]}
            self._limit = LimitedNameCheck(names, list_local_names(names, containers), nicknames)
            served = names.make_section()
        self._remote_names = _list_remote_names(served, report["Router"]["Name"])

    def list_clients(self) -> list[Client]:
        # Concurrently, because each probe may time out.
        with ThreadPoolExecutor() as executor:
            return list(filter(None, executor.map(self._find_client, self._containers)))

    def _find_client(self, details: ContainerDetails) -> Client | None:
        container = read_running(details)
        if container is None or not container.has_own_network:
            return None
        with suppress(ProcessLookupError):
            if any(link.is_guest for link in self._context.read_interfaces(container.pid)):
                return self._examine(details, container.pid)
        return None

    def _examine(self, details: ContainerDetails, pid: int) -> Client:
        client = read_client(details, self._networks, self._remote_names, f"/proc/{pid}/root")
        servers = client.servers or self._defaults
        if self._address in servers and not client.is_internal:
            probe = partial(find_route_problem, self._address, self._dns["Domain"])
            client = client._replace(route_problem=call_in_namespace(pid, probe))
        name = _find_unresolved(self._pick_remote_service(details), details, pid, asks_lan=False)
        client = client._replace(unresolved_service=name)
        if self._limit:
            return client._replace(limit_warning=self._check_limit(self._limit, client, details, pid))
        if client.is_internal or not {self._address, *client.network_servers}.isdisjoint(servers):
            return client
        name = _find_unresolved(self._list_short_names(details), details, pid, asks_lan=False)
        return client._replace(unresolved_name=name)

    def _check_limit(
        self, limit: LimitedNameCheck, client: Client, details: ContainerDetails, pid: int
    ) -> Finding | None:
        suffix = "." + self._dns["Domain"].lower().strip(".")
        full_names = {name for name in _list_words(details["Config"]) if name.endswith(suffix)}
        endpoints = read_networks(details)
        affected = limit.list_affected(self._list_short_names(details) | full_names, endpoints)
        # weaveDNS forwards short names here, so a machine on the LAN may have the name.
        name = _find_unresolved(affected, details, pid, asks_lan=True)
        if name is None:
            return None
        options = {
            network: self._describe_missing_server(client, endpoints.get(network))
            for network in self._networks
        }
        return limit.describe(client.name, name, endpoints, options)

    def _describe_missing_server(self, client: Client, endpoint: EndpointSettings | None) -> str:
        """Return the option that a container needs for the names on an endpoint's network; empty if none."""
        servers = client.servers or self._defaults
        inner = _find_network_server(endpoint) if endpoint and endpoint.get("IPAddress") else None
        if inner in servers:
            return ""
        if client.is_internal or client.route_problem:
            return f"--dns={inner}" if inner else "the first address of its subnet as --dns"
        if self._address in servers:
            return ""
        return f"$(weave dns-args), or 'dns: {self._address}' in its Compose file"

    def _pick_remote_service(self, details: ContainerDetails) -> list[str]:
        """Return one of the project's services on other hosts; more would only add timeouts.

        A container with other name servers of its own is meant to do without them.
        """
        if self._address not in (details["HostConfig"].get("Dns") or [self._address]):
            return []
        remote = short_names.list_remote_names(details["Id"], self._known, self._local, ())
        services = (record.service.lower() for record in self._known)
        return sorted(filter(remote.get, services))[:1]

    def _list_short_names(self, details: ContainerDetails) -> set[str]:
        """Return the names of other hosts' containers that this one uses as hosts."""
        services = self._dns.get("Services", ())
        remote = short_names.list_remote_names(details["Id"], self._known, self._local, services)
        read_defaults = partial(_read_image_defaults, self._context, details)
        return short_names.list_needed(details["Config"], remote, read_defaults)


def _find_unresolved(
    names: Collection[str], details: ContainerDetails, pid: int, *, asks_lan: bool
) -> str | None:
    return short_names.find_unresolved(
        set(names) - select_in_hosts_file(details, names, f"/proc/{pid}/root"),
        read_resolv_conf(details),
        lambda server, name: call_in_namespace(pid, partial(resolves, server, name, asks_lan=asks_lan)),
    )


def _read_image_defaults(context: CheckContext, details: ContainerDetails) -> Sequence[str]:
    with suppress(DockerError):  # the image may have been removed
        return read_image_environment(context.docker, details["Image"])
    return ()
