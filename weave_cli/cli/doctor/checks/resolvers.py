"""Checks that containers use weaveDNS: Docker's default name servers, and those of each container."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache, partial
from glob import glob
from ipaddress import IPv4Interface
from typing import Final, NamedTuple

from weave_cli.base.docker_service import find_docker_service
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.host_port import WILDCARDS, host_of, parse_host_port
from weave_cli.base.names import EXTERN_OWNER, SHARED_KEY_OPTION
from weave_cli.base.plurals import format_count
from weave_cli.cli.dns_default import files, side_effects
from weave_cli.cli.dns_default.state import DockerDns, read_docker_dns
from weave_cli.cli.doctor.checks import default_dns_effects, docker_dns, short_names
from weave_cli.cli.doctor.container_files import read_resolv_conf, select_in_hosts_file
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.dns_probes import find_route_problem, resolves
from weave_cli.cli.doctor.findings import Finding, as_comment, failure, note, ok, warning
from weave_cli.deploy import flags
from weave_cli.engine.facts import Facts, read_networks, read_running
from weave_cli.engine.lookup import (
    inspect_listed,
    list_container_rows,
    list_network_rows,
    read_image_environment,
)
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.netlink.netns import call_in_namespace, read_interfaces
from weave_cli.host.system.host_resolver import list_name_servers, list_resolver_options, list_search_domains
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.report.dns import Dns, list_live_names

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


def check_resolvers(context: CheckContext) -> Iterator[Finding]:
    report = context.report
    dns = None if report is None else report.get("DNS")
    address = None if dns is None else host_of(dns["Address"])
    if report is None or address in WILDCARDS:
        address = find_dns_address(context.settings.docker_bridge)
    defaults: Sequence[str] = ()
    try:
        state = read_docker_dns(context.settings)
    except HostError as error:
        yield note("dns.default", f"not checked: {error.message}", fix=as_comment(error.hint or ""))
    else:
        is_container = context.router is not None and not context.router.is_service
        has_plugin = context.plugin is not None and context.plugin.is_running
        yield from check_default(state, address, sees_host=has_plugin or not is_container)
        defaults = () if state.needs_restart else state.servers
        if dns is not None and address in defaults:
            options = state.options or list_resolver_options()
            search = state.list_flags("--dns-search") or list_search_domains()
            yield from docker_dns.check_default_ndots(options, search, dns["Domain"])
        if dns is not None and address and state.find_weave_dns(address):
            yield from default_dns_effects.check_upstream(
                state, address, dns["Upstream"], side_effects.responds
            )
        if dns is not None and is_container and not has_plugin:
            listed = (*state.servers, *list_name_servers(), *(state.record.upstream if state.record else ()))
            yield from default_dns_effects.check_outdated_upstream(dns["Upstream"], listed)
    if address is None or (report is None and context.client is None):
        return
    rows = list_container_rows(context.docker, all=True)
    containers = list(filter(None, (inspect_listed(context.docker, row["Id"]) for row in rows)))
    if listener := _find_listener(context, dns, address):
        yield from docker_dns.check_published_port(containers, *listener)
    resolv_confs = {
        details["Name"].removeprefix("/"): read_resolv_conf(details)
        for details in containers
        if details["State"]["Running"]
    }
    if address in defaults:
        yield from docker_dns.check_reload(context.docker.version()["Version"], resolv_confs)
    if address in defaults[:1]:
        cut_off = side_effects.list_cut_off(context.docker, containers, address)
        yield from default_dns_effects.check_cut_off(cut_off, defaults[1:])
    if report is None or dns is None:
        return
    remote = _list_remote_names(dns, report["Router"]["Name"])
    servers = defaults or list_name_servers()
    clients = _list_clients(context, containers, address, dns, servers, remote)
    yield from check_clients(clients, address, servers, cache(resolves))
    on_weave = {client.name: resolv_confs[client.name] for client in clients if not client.is_internal}
    on_shared = {client.name for client in clients if client.network_servers}
    yield from docker_dns.check_inherited_server(on_weave, on_shared, address, is_default=address in defaults)
    users = (client.name for client in clients if address in (client.servers or servers))
    yield from docker_dns.check_container_ndots({name: resolv_confs[name] for name in users}, dns["Domain"])


def _find_listener(context: CheckContext, dns: Dns | None, bridge_address: str) -> tuple[str, int] | None:
    """Return where weaveDNS listens, or would after a launch; None if it is off."""
    if dns is not None:
        return parse_host_port(dns["Address"])
    stored = context.config.values("router")
    if flags.NO_DNS in stored:
        return None
    return parse_host_port(flags.DNS_LISTEN_ADDRESS.get(stored) or bridge_address, default_port=53)


def check_default(state: DockerDns, address: str | None, *, sees_host: bool) -> Iterator[Finding]:
    """Check the configuration that makes weaveDNS Docker's default name server.

    `address` is that of weaveDNS, or None if it is off. `sees_host` means that the router can read the host's
    resolv.conf.
    """
    code = "dns.default"
    listed = state.find_weave_dns(address)
    if listed is None and state.record is None:
        return
    if state.flags and state.configured:
        yield failure(
            code,
            f"name servers are set both in {state.file} and with --dns on the command line of dockerd",
            why="Docker will not start again",
            fix="# remove --dns from the command line, or run: weave dns-default disable",
        )
    elif listed is None:
        yield warning(
            code,
            f"weaveDNS was made the default, but is no longer the first name server in {state.file}",
            why="containers without --dns cannot resolve weave names once Docker has restarted",
            fix=f"{_format_enable()}  # or 'weave dns-default disable', which removes {files.RECORD}",
        )
    elif address is None:
        yield warning(
            code,
            f"Docker's default name server is {listed}, but weaveDNS is off",
            why="containers depend on the fallback servers",
            fix=f"weave dns-default disable && {find_docker_service().restart}",
        )
    elif listed != address:
        yield warning(
            code,
            f"Docker's default name server is {listed}, but weaveDNS has moved to {address}",
            why="containers may be unable to resolve weave names, and may wait for that server",
            fix=_format_enable(),
        )
    elif state.needs_restart:
        yield warning(
            code,
            "Docker has not been restarted since 'weave dns-default enable'",
            why="until then, containers without --dns cannot resolve weave names",
            fix=find_docker_service().restart,
        )
    elif len(state.servers) > 1:
        yield ok(code, f"weaveDNS is Docker's default name server; fallback: {', '.join(state.servers[1:])}")
    elif sees_host:
        yield note(
            code,
            "weaveDNS is Docker's only name server",
            why="containers resolve no names while weave is stopped",
            fix="# to add a second one: weave dns-default enable --fallback ADDRESS"
            f" && {find_docker_service().restart}",
        )
    else:
        yield warning(
            code,
            "weaveDNS is Docker's only name server, and the plugin is not running",
            why="the router learns the host's name servers from the plugin, so public names may not resolve",
            fix="weave relaunch --recreate plugin",
        )


def check_clients(
    clients: Sequence[Client],
    address: str,
    defaults: Sequence[str],
    resolves: Callable[[str, str], bool],
) -> Iterator[Finding]:
    """Find containers whose name servers cannot resolve the names that they need.

    Many containers need no names, so a warning requires evidence: a name that the container is to use.

    defaults: the servers of a container that has none of its own. resolves: whether a server knows a name.
    """
    code = "dns.containers"
    others = []
    fix = f"# Recreate the container with $(weave dns-args), or with 'dns: {address}' in its Compose file."
    if address not in defaults:
        fix += f" For all containers without --dns: {_format_enable()}"
    for client in clients:
        servers = client.servers or defaults
        uses_network_server = not set(servers).isdisjoint(client.network_servers)
        if client.is_internal:
            if client.network_servers and not uses_network_server:
                yield note(
                    code,
                    f"container {client.name} is only on internal networks, and does not use weaveDNS there",
                    why="that matters only for reaching containers on other hosts by name",
                    fix=f"# Recreate the container with --dns={client.network_servers[0]}.",
                )
            continue
        if uses_network_server:
            continue
        if client.route_problem:
            yield _describe_route_problem(client, address)
            continue
        if address in servers:
            if client.queries_in_parallel and len(servers) > 1:
                yield note(
                    "dns.musl",
                    f"container {client.name} uses musl, which queries {' and '.join(servers)} at once",
                    why="a weave name does not resolve whenever another server responds before weaveDNS",
                    fix=f"# Recreate the container with --net=weave, or with only --dns={address}.",
                )
            continue
        needed = min(client.mentioned, default=None)
        # Its server may forward to weaveDNS.
        is_resolved = needed is not None and any(resolves(server, needed) for server in servers[:1])
        if unresolved := client.unresolved_name or (None if is_resolved else needed):
            yield warning(
                code,
                f"container {client.name} refers to {unresolved}, but does not use weaveDNS",
                why="it cannot resolve that name, which is in its command or environment",
                fix=fix,
            )
        elif needed is None:
            others.append(client.name)
    if others:
        names = docker_dns.format_names(others)
        yield note(
            code,
            f"{format_count(len(others), 'container')} on weave networks without weaveDNS: {names}",
            why="that matters only for reaching containers on other hosts by name",
            fix=fix,
        )


def _describe_route_problem(client: Client, address: str) -> Finding:
    if client.network_servers:
        server = client.network_servers[0]
        fix = f"# Recreate the container with --dns={server}, or with 'dns: {server}' in its Compose file"
    else:
        fix = "# Use a network from 'weave network create', with the first address of its subnet as --dns"
    needs_names = client.network_servers or client.mentioned
    report = warning if needs_names else note
    return report(
        "dns.route",
        f"container {client.name} cannot reach weaveDNS at {address}: {client.route_problem}",
        why="it cannot resolve the names of containers on other hosts",
        fix=f"{fix} (Linux 5.14 or later).",
    )


def read_client(
    details: Facts, networks: Mapping[str, Facts], remote_names: Collection[str], root: str
) -> Client:
    """Describe a container. `networks` are Docker's, by name. `root` is its process's root directory."""
    endpoints = read_networks(details)
    internal = {name for name in endpoints if networks.get(name, {}).get("Internal")}
    shared = [
        name for name in endpoints if SHARED_KEY_OPTION in (networks.get(name, {}).get("Options") or ())
    ]
    shared.sort(key=lambda name: name in internal)
    config = details["Config"]
    host_config = details["HostConfig"]
    words = [word for key in ("Entrypoint", "Cmd", "Env") for word in config.get(key) or ()]
    mentioned = set(_NAME.findall(" ".join(words).lower())).intersection(remote_names)
    has_musl = bool(glob("lib/ld-musl-*", root_dir=root))
    return Client(
        name=details["Name"].removeprefix("/"),
        servers=host_config.get("Dns") or (),
        mentioned=mentioned - select_in_hosts_file(details, mentioned, root),
        queries_in_parallel=has_musl and set(endpoints) == {"bridge"},
        is_internal=bool(internal) and internal == set(endpoints),
        network_servers=[
            str(IPv4Interface((entry["IPAddress"], entry["IPPrefixLen"])).network.network_address)
            for entry in (endpoints[name] for name in shared)
            if entry.get("IPAddress")
        ],
    )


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


def _list_clients(
    context: CheckContext,
    containers: Sequence[Facts],
    address: str,
    dns: Dns,
    defaults: Sequence[str],
    remote_names: Collection[str],
) -> list[Client]:
    networks = {row["Name"]: row for row in list_network_rows(context.docker)}
    probe = partial(find_route_problem, address, dns["Domain"])
    known = list(map(parse_record, dns.get("Containers", ())))
    local = {details["Id"] for details in containers}

    def examine(details: Facts) -> Client | None:
        container = read_running(details)
        if container is None or not container.has_own_network:
            return None
        with suppress(ProcessLookupError):
            if any(link.is_guest for link in read_interfaces(container.pid)):
                root = f"/proc/{container.pid}/root"
                client = read_client(details, networks, remote_names, root)
                servers = client.servers or defaults
                if address in servers and not client.is_internal:
                    return client._replace(route_problem=call_in_namespace(container.pid, probe))
                if client.is_internal or not set(servers).isdisjoint(client.network_servers):
                    return client
                remote = short_names.list_remote_names(container.id, known, local, dns.get("Services", ()))
                read_defaults = partial(_read_image_defaults, context, details)
                needed = short_names.list_needed(details["Config"], remote, read_defaults)
                name = short_names.find_unresolved(
                    needed - select_in_hosts_file(details, needed, root),
                    read_resolv_conf(details),
                    lambda server, name: call_in_namespace(container.pid, partial(resolves, server, name)),
                )
                return client._replace(unresolved_name=name)
        return None

    # Concurrently, because each probe may time out.
    with ThreadPoolExecutor() as executor:
        return list(filter(None, executor.map(examine, containers)))


def _read_image_defaults(context: CheckContext, details: Facts) -> Sequence[str]:
    with suppress(DockerError):  # the image may have been removed
        return read_image_environment(context.settings, details["Image"])
    return ()


def _format_enable() -> str:
    return f"weave dns-default enable && {find_docker_service().restart}"
