"""Checks that containers use weaveDNS: Docker's default name servers, and those of each container."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import cache

from weave_cli.base.docker_service import advise_on_docker_restart
from weave_cli.base.errors import HostError
from weave_cli.base.fixes import Safe, advise, paste
from weave_cli.base.host_port import WILDCARDS, host_of, parse_host_port
from weave_cli.base.plurals import format_count
from weave_cli.cli.dns_default import files, side_effects
from weave_cli.cli.dns_default.state import DockerDns, read_docker_dns
from weave_cli.cli.doctor.checks import default_dns_effects, docker_dns
from weave_cli.cli.doctor.checks.dns_clients import Client, ClientSurvey
from weave_cli.cli.doctor.checks.docker_dns import advise_on_default_dns
from weave_cli.cli.doctor.container_files import read_resolv_conf
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.dns_probes import resolves
from weave_cli.deploy.config import flags
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.diagnosis.limited_names import describe_name_limit
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system.host_resolver import list_name_servers, list_resolver_options, list_search_domains
from weave_cli.router_api.report.dns import Dns


def check_resolvers(context: CheckContext) -> Iterator[Finding]:
    report = context.report
    dns = None if report is None else report.get("DNS")
    address = None if dns is None else host_of(dns["Address"])
    if report is None or address in WILDCARDS:
        address = find_dns_address(context.settings.docker_bridge)
    # With `--only-networks`, other hosts' short names do not resolve, whatever the option ndots is.
    name_limit = describe_name_limit(report) if report else ""
    defaults: Sequence[str] = ()
    try:
        state = read_docker_dns(context.settings)
    except HostError as error:
        yield note("dns.default", f"not checked: {error.message}", fix=advise(error.hint or ""))
    else:
        is_container = context.router is not None and not context.router.is_service
        has_plugin = context.plugin is not None and context.plugin.is_running
        yield from check_default(state, address, sees_host=has_plugin or not is_container)
        defaults = () if state.needs_restart else state.servers
        if dns is not None and address in defaults and not name_limit:
            options = state.options or list_resolver_options()
            search = list_search_domains()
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
    containers = inspect_rows(context.docker, rows).details
    if listener := _find_listener(context, dns, address):
        has_spare = not flags.DNS_LISTEN_ADDRESS.get(context.config.values("router"))
        yield from docker_dns.check_published_port(containers, *listener, has_spare=has_spare)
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
    servers = defaults or list_name_servers()
    clients = ClientSurvey(context, report, containers, address, servers).list_clients()
    yield from check_clients(clients, address, servers, cache(resolves), name_limit)
    on_weave = {client.name: resolv_confs[client.name] for client in clients if not client.is_internal}
    on_shared = {client.name for client in clients if client.network_servers}
    yield from docker_dns.check_inherited_server(
        context.docker, on_weave, on_shared, address, is_default=address in defaults
    )
    if name_limit:
        return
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
            fix=advise("Remove --dns from the command line, or run 'weave dns-default disable'."),
        )
    elif listed is None:
        yield warning(
            code,
            f"weaveDNS was made the default, but is no longer the first name server in {state.file}",
            why="containers without --dns cannot resolve weave names once Docker has restarted",
            fix=advise(f"If you meant that, 'weave dns-default disable' removes {files.RECORD}.")
            + advise_on_default_dns(),
        )
    elif address is None:
        yield warning(
            code,
            f"Docker's default name server is {listed}, but weaveDNS is off",
            why="containers depend on the fallback servers",
            fix=advise_on_default_dns("disable"),
        )
    elif listed != address:
        yield warning(
            code,
            f"Docker's default name server is {listed}, but weaveDNS has moved to {address}",
            why="containers may be unable to resolve weave names, and may wait for that server",
            fix=advise_on_default_dns(),
        )
    elif state.needs_restart:
        yield warning(
            code,
            "Docker has not been restarted since 'weave dns-default enable'",
            why="until then, containers without --dns cannot resolve weave names",
            fix=advise_on_docker_restart(),
        )
    elif len(state.servers) > 1:
        yield ok(code, f"weaveDNS is Docker's default name server; fallback: {', '.join(state.servers[1:])}")
    elif sees_host:
        yield note(
            code,
            "weaveDNS is Docker's only name server",
            why="containers resolve no names while weave is stopped",
            fix=advise_on_default_dns("enable --fallback ADDRESS"),
        )
    else:
        yield warning(
            code,
            "weaveDNS is Docker's only name server, and the plugin is not running",
            why="the router learns the host's name servers from the plugin, so public names may not resolve",
            fix=paste(Safe.RECREATE, "plugin"),
        )


def check_clients(
    clients: Sequence[Client],
    address: str,
    defaults: Sequence[str],
    resolves: Callable[[str, str], bool],
    name_limit: str = "",
) -> Iterator[Finding]:
    """Find containers whose name servers cannot resolve the names that they need.

    Many containers need no names, so a warning requires evidence: a name that the container is to use.

    defaults: the servers of a container that has none of its own. resolves: whether a server knows a name.
    name_limit: which names `--only-networks` leaves.
    """
    code = "dns.containers"
    others = []
    fix = advise(f"Recreate the container with $(weave dns-args), or 'dns: {address}' in its Compose file.")
    if address not in defaults:
        fix += advise_on_default_dns()
    for client in clients:
        if client.limit_warning:
            yield client.limit_warning
            continue
        if client.unresolved_service and not (client.unresolved_name or client.route_problem):
            yield warning(
                "dns.project",
                f"container {client.name} cannot resolve the service {client.unresolved_service}",
                why="that service of its Compose project runs on another host",
                fix=advise(
                    "In the project's directory, run 'weave place' with the services of this host, and then"
                    " 'docker compose up -d'."
                ),
            )
            continue
        servers = client.servers or defaults
        uses_network_server = not set(servers).isdisjoint(client.network_servers)
        if client.is_internal:
            if client.network_servers and not uses_network_server:
                yield note(
                    code,
                    f"container {client.name} is only on internal networks, and does not use weaveDNS there",
                    why="that matters only for reaching containers on other hosts by name",
                    fix=advise(f"Recreate the container with --dns={client.network_servers[0]}."),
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
                    fix=advise(f"Recreate the container with --net=weave, or with only --dns={address}."),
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
            fix=advise(name_limit) + fix,
        )


def _describe_route_problem(client: Client, address: str) -> Finding:
    if client.network_servers:
        server = client.network_servers[0]
        fix = f"Recreate the container with --dns={server}, or with 'dns: {server}' in its Compose file"
    else:
        fix = "Use a network from 'weave network create', with the first address of its subnet as --dns"
    needs_names = client.network_servers or client.mentioned
    report = warning if needs_names else note
    return report(
        "dns.route",
        f"container {client.name} cannot reach weaveDNS at {address}: {client.route_problem}",
        why="it cannot resolve the names of containers on other hosts",
        fix=advise(f"{fix} (Linux 5.14 or later)."),
    )
