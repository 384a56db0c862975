"""Checks of this host: kernel features, free ports, and routes that overlap with the address range."""

from __future__ import annotations

import platform
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Final

from weave_cli.base.constants import DEFAULT_RANGE, SPARE_DNS_PORT, find_network_id
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.fixes import Fix, advise
from weave_cli.base.host_port import host_of, join_host_port, parse_host_port
from weave_cli.base.host_text import read_host_text
from weave_cli.base.processes import list_open_files
from weave_cli.base.settings import MIN_KERNEL_VERSION, is_older
from weave_cli.cli.doctor.checks.subnets import advise_on_removal, check_subnets, list_host_routes
from weave_cli.cli.doctor.context import CheckContext, DockerRequiredError
from weave_cli.cli.doctor.daemon_commands import format_log, format_restart
from weave_cli.deploy.address_pools import list_pools
from weave_cli.deploy.config import flags
from weave_cli.diagnosis.advice import advise_on_wireguard
from weave_cli.diagnosis.decisions import advise_on_starting_over
from weave_cli.diagnosis.findings import Finding, Verdict, failure, note, ok, warning
from weave_cli.engine.connection.client import read_info
from weave_cli.host.devices.bridge_ports import ISOLATED_PORTS_ADVICE, NO_ISOLATED_PORTS
from weave_cli.host.firewall import common_ports
from weave_cli.host.firewall.kernel_modules import MissingModulesError
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system.listeners import find_listener, find_owner
from weave_cli.host.system.modules import advise_on_modules
from weave_cli.host.system.user_namespace import PASS_TUN_ADVICE, is_in_user_namespace
from weave_cli.lifecycle.checks.ports import PORT_PUBLISHERS, advise_on_dnsmasq, list_needed_ports, uses_spare
from weave_cli.net.addresses import Cidr, is_in_subnets, parse_cidr
from weave_cli.router_api.sync import RouterClient

#: Suggested in place of a range that overlaps with a route. None is in Docker's built-in address pools.
_OTHER_RANGES: Final = (*(f"10.{second}.0.0/12" for second in range(64, 256, 16)), "198.18.0.0/15")
_MODULES: Final = {"bridge": "bridge", "veth": "veth", "vxlan": "vxlan", "tap": "tun", "rules": "xt_addrtype"}


def check_kernel(release: str, errors: Mapping[str, HostError | None]) -> Iterator[Finding]:
    """Check that the kernel has the features that weave needs.

    `errors` maps bridge, veth, vxlan, tap and rules to why the kernel cannot create it, or to None.
    """
    if is_older(release, MIN_KERNEL_VERSION):
        # Some distributions add the features to older kernels.
        yield (warning if any(errors.values()) else note)(
            "kernel.version",
            f"kernel {release} is older than {MIN_KERNEL_VERSION}",
            why="it may lack isolated bridge ports, which the router needs",
            fix=advise(f"install Linux {MIN_KERNEL_VERSION} or newer"),
        )
    else:
        yield ok("kernel.version", f"kernel {release}")
    for feature, error in errors.items():
        label = "weave's firewall ruleset" if feature == "rules" else feature
        if error is None:
            yield ok(f"kernel.{feature}", f"{label} is supported")
        else:
            yield failure(
                f"kernel.{feature}",
                f"{label} is not supported: {error.message}",
                why="the router cannot start without it",
                fix=_advise_on_feature(feature, error),
            )


def _advise_on_feature(feature: str, error: HostError) -> Fix:
    if isinstance(error, MissingModulesError):
        return advise_on_modules(error.modules)
    if NO_ISOLATED_PORTS in error.message:
        return advise(ISOLATED_PORTS_ADVICE)
    if error.code == Code.PROGRAM_MISSING and error.hint:
        return advise(error.hint)
    if not is_in_user_namespace():
        return advise_on_modules([_MODULES[feature]])
    if feature == "tap":
        return advise(PASS_TUN_ADVICE)
    return advise_on_modules([_MODULES[feature]], when="Outside this container")


def check_ports(context: CheckContext) -> Iterator[Finding]:
    """Check the ports that `weave launch` checks."""
    if context.client is None and context.router is None:
        raise DockerRequiredError  # the router may outlive Docker, but only Docker can identify its processes
    if blocked := common_ports.describe_blocked_services(context.port):
        yield note("ports.common", blocked, why=common_ports.REASON, fix=advise(common_ports.REMEDY))
    stored = context.config.values("router")
    if context.report is None:
        dns_address = flags.DNS_LISTEN_ADDRESS.get(stored)
        dns_address = dns_address or find_dns_address(context.settings.docker_bridge)
        dns_address = None if flags.NO_DNS in stored else dns_address
    elif dns := context.report.get("DNS"):
        host, dns_port = parse_host_port(dns["Address"])
        dns_address = join_host_port(host, dns.get("SparePort", dns_port))
    else:
        dns_address = None
    name = context.settings.router_container
    restart = format_restart(context.router, name)
    list_files = cache(list_open_files)
    for needed in list_needed_ports(
        context.port,
        context.settings.http_address,
        dns_address,
        context.clear_sources,
        mesh_address=flags.HOST.get(stored),
        is_dns_on_bridge=context.report is None and not flags.DNS_LISTEN_ADDRESS.get(stored),
    ):
        code = f"ports.{needed.protocol}-{needed.purpose.split()[-1].lower()}"
        port = needed.port if needed.address is None else join_host_port(needed.address, needed.port)
        label = f"{port}/{needed.protocol} ({needed.purpose})"
        why = f"{needed.purpose} needs it"
        process = find_owner(needed.protocol, needed.port, needed.address, list_files)
        owner = process or find_listener(needed.protocol, needed.port, needed.address)
        # The kernel owns the VXLAN socket, which stays open while the router is stopped and is then reused.
        is_kernel_socket = process is None and needed.protocol == "udp"
        if (owner is None or is_kernel_socket) and not context.router_runs:
            yield ok(code, f"{label} is free")
        elif owner and uses_spare(needed, str(owner)):
            yield ok(code, f"{label} is published by a container, so weaveDNS will use port {SPARE_DNS_PORT}")
        elif owner is None and needed.is_optional:
            yield note(
                code,
                f"no listener on {label}",
                why="the router encrypts container traffic itself, which is slower",
                fix=advise_on_wireguard(platform.release()),
            )
        elif owner is None:
            yield failure(
                code,
                f"no listener on {label} although the router is running",
                why=why,
                fix=format_log(context.router, name) + restart,
            )
        elif is_kernel_socket or (process is not None and _is_router_process(process.pid, context)):
            yield ok(code, f"{label} is in use by the router")
        else:
            then = f" and run '{restart}'" if context.router_runs else ""
            stop = f"stop that program{then},"
            if str(owner).startswith(PORT_PUBLISHERS):  # stopping dockerd would stop all containers
                stop = f"publish the container's port on another address or port{then},"
            elif advice := advise_on_dnsmasq(needed, str(owner)):
                stop = f"{advice}{then},"
            yield failure(
                code, f"{label} is taken by {owner}", why=why, fix=advise(f"{stop} or {needed.remedy}")
            )


def _is_router_process(pid: int, context: CheckContext) -> bool:
    """Whether a process is in the router's container, judging by the name of its control group."""
    if context.router is None:
        return False
    try:
        return context.router.id in read_host_text(f"/proc/{pid}/cgroup")
    except OSError:
        return False


def check_ranges(context: CheckContext) -> Iterable[Finding]:
    stored = flags.IPALLOC_RANGE.read(context.config.values("router"), DEFAULT_RANGE)
    if context.ipam is None and (context.router_runs or not stored):
        return [
            note("ranges.routes", "address allocation is off; fixed addresses are checked when they are used")
        ]
    ip_range = parse_cidr(context.ipam["Range"] if context.ipam else stored)
    checked = ", ".join(peer.nickname for peer in context.peers if peer.responds)
    all_clear = (
        f"the range {ip_range} overlaps with no route of this host{f' and {checked}' if checked else ''}"
    )
    findings = list(_find_overlaps(context, ip_range))
    if all(finding.verdict is Verdict.NOTE for finding in findings):
        findings.insert(0, ok("ranges.routes", all_clear))
    return findings


def _find_overlaps(context: CheckContext, ip_range: Cidr) -> Iterator[Finding]:
    routes = list_host_routes(context.peers)
    change = _advise_on_range(context, [ip_range, *(route for _, route, _ in routes)])
    for host, route, device in routes:
        if route.network.overlaps(ip_range.network):
            bridge = find_network_id(device)
            keep = advise(f"If that route need not cover {ip_range}, narrow it on {host}.")
            yield (warning if context.is_launched else failure)(
                "ranges.routes",
                f"the range {ip_range} overlaps with the route {route} of {host} ({device})",
                why="containers may be unable to reach the machines on that route, and the host to reach"
                " containers",
                fix=advise_on_removal(host, bridge) if bridge else keep + change,
            )
    for connection in context.connections:
        name = connection["Address"]
        address = host_of(connection["Address"])
        with suppress(UsageError):  # a host name
            if is_in_subnets(address, [ip_range]):
                yield failure(
                    "ranges.underlay",
                    f"{name} has the address {address}, which is in the range {ip_range}",
                    why="containers cannot reach that host, and weave expose would disconnect the mesh",
                    fix=change,
                )
    if context.ipam:
        networks = RouterClient(context.settings.http_address).list_networks()
        yield from check_subnets(context.client, networks, ip_range, routes)


def _advise_on_range(context: CheckContext, taken: Sequence[Cidr]) -> Fix:
    pools = list_pools(read_info(context.client)) if context.client else ()
    for candidate in map(parse_cidr, _OTHER_RANGES):
        if any(candidate.network.overlaps(cidr.network) for cidr in (*taken, *map(parse_cidr, pools))):
            continue
        option = f"--ipalloc-range={candidate}"
        if not context.was_launched:
            return advise(f"For a new mesh, add {option} to 'weave launch --encrypt'.")
        if context.config.get("router", flags.IPALLOC_DEFAULT_SUBNET):
            option += " --unset ipalloc-default-subnet"
        fix = advise("Or take a range that is free on all hosts, and create the shared networks again.")
        return fix + advise_on_starting_over(f" --force {option}", when="On all hosts")
    return advise("all hosts need an --ipalloc-range that overlaps with no route or address pool")
