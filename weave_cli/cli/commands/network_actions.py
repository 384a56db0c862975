"""Creates, lists and removes the networks that all hosts share."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import poll, read_steady
from weave_cli.base.constants import (
    GLOBAL_DRIVER,
    IP_RANGE_OPTION,
    IPV6_OPTION,
    ISOLATED_OPTION,
    MESH_DRIVER,
    MESH_NETWORK,
    PLUGIN_CONTAINER,
    SHARED_LABEL,
)
from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, HostError, RouterError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import Message
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.base.settings import read_settings
from weave_cli.cli.commands.discovery_actions import warn_if_network_changed
from weave_cli.cli.commands.network_hosts import explain_local_state, read_hosts, wait_for_hosts
from weave_cli.cli.doctor.checks.subnets import check_subnets, list_host_routes
from weave_cli.cli.doctor.peer_facts import read_peers
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.output.console import format_list
from weave_cli.deploy.systemd.services import format_log_command
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.client import Docker, open_docker, read_engine_facts
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.lifecycle.operations.gateway_bridge import (
    describe_missing_ipv6,
    list_obstacles,
    needs_operator_for_ipv6,
)
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.addresses import is_ipv6, parse_cidr, parse_subnet
from weave_cli.net.container_isolation import ISOLATE_CONTAINERS
from weave_cli.net.ip_ranges import format_ip_ranges, parse_ip_ranges
from weave_cli.net.ipv6 import parse_subnet6
from weave_cli.net.network_config import parse_config, with_default_multicast
from weave_cli.net.reserved_networks import check_new_name
from weave_cli.router_api import network_calls
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.exposures import EXPOSED
from weave_cli.router_api.shared_networks import NetworkEntry, NetworkRequest
from weave_cli.router_api.sync import RouterClient

_DOCKER_TIMEOUT_S: Final = 20.0
_POLL_S: Final = 0.2
#: How long `rm` retries: other hosts report with a delay that the last container has left a network.
_REMOVE_RETRY_S: Final = 8.0


def create(
    *,
    name: str,
    subnet: tuple[str, ...],
    ip_range: tuple[str, ...],
    ipv6: bool,
    internal: bool,
    isolate_containers: bool,
    opt: tuple[str, ...],
) -> NetworkEntry:
    check_new_name(name)
    by_family = {6 if is_ipv6(cidr) else 4: cidr for cidr in subnet}
    if len(by_family) < len(set(subnet)):
        raise UsageError("--subnet is repeated with different values", hint="Give one per address family.")
    if ipv6 or 6 in by_family:
        opt = (*opt, f"{IPV6_OPTION}={by_family.get(6, '')}")
    _check_options(opt, isolate_containers=isolate_containers, has_ip_range=bool(ip_range))
    if ip_range:
        subnets = [
            parse_subnet6(cidr) if is_ipv6(cidr) else parse_subnet(cidr) for cidr in by_family.values()
        ]
        ranges = parse_ip_ranges(",".join(ip_range), subnets)
        opt = (*opt, f"{IP_RANGE_OPTION}={format_ip_ranges(ranges)}")
    if isolate_containers:
        opt = (*opt, f"{ISOLATED_OPTION}={ISOLATE_CONTAINERS}")
    options = dict(option.split("=", 1) for option in with_default_multicast(opt))
    return _create(name, NetworkRequest(subnet=by_family.get(4, ""), options=options, is_internal=internal))


def list_networks(*, names: tuple[str, ...]) -> None:
    rows = [net for net in _read_networks() if not names or net.name in names]
    for name in set(names) - {net.name for net in rows}:
        get_output().notice(
            f"network {name} does not exist; 'weave network ls' lists all networks.", NoticeCode.NOTHING_TO_DO
        )
    cells = [(net.name, ",".join(_list_subnets(net)), " ".join(net.hosts)) for net in rows]
    if sys.stdout.isatty() and any(net.definition.ip_ranges for net in rows):
        wide = [
            (name, subnets, ",".join(net.definition.ip_ranges), hosts)
            for net, (name, subnets, hosts) in zip(rows, cells, strict=True)
        ]
        text = format_list(("NAME", "SUBNET", "IP RANGE", "USED ON"), wide)
    elif sys.stdout.isatty():
        text = format_list(("NAME", "SUBNET", "USED ON"), cells)
    else:
        text = "".join(" ".join(row).rstrip() + "\n" for row in cells)
    get_output().emit("Networks", {"networks": [net.as_data() for net in rows]}, text=text)
    if excluded := [net.name for net in rows if net.is_excluded]:
        get_output().notice(f"This host's --only-networks excludes: {', '.join(excluded)}.")


def inspect(*, names: tuple[str, ...]) -> None:
    known = {net.name: net.as_data() for net in _read_networks()}
    networks = [{**known[name], "hostStates": read_hosts(name)} for name in names if name in known]
    get_output().emit("Networks", {"networks": networks}, text=json.dumps(networks, indent=4) + "\n")
    if missing := [name for name in names if name not in known]:
        raise UsageError(
            f"no such shared network: {', '.join(missing)}",
            hint="'weave network ls' lists them. For other networks, use 'docker network inspect'.",
        )


def _check_options(options: Sequence[str], *, isolate_containers: bool, has_ip_range: bool) -> None:
    """Refuse what the driver would refuse, before the definition spreads to all hosts."""
    for option in options:
        if "=" not in option:
            raise UsageError(f"option has no value: {option}", hint="Use KEY=VALUE.")
    values = dict(option.split("=", 1) for option in options)
    for flag, is_given, key in (
        ("--isolate-containers", isolate_containers, ISOLATED_OPTION),
        ("--ip-range", has_ip_range, IP_RANGE_OPTION),
    ):
        if is_given and key in values:
            raise UsageError(f"{flag} cannot be combined with option {key}", hint="Remove the option.")
    parse_config(GLOBAL_DRIVER, network_id="new", options=values)


def _create(name: str, request: NetworkRequest) -> NetworkEntry:
    """Create the network on all hosts, and wait until the local Docker has it."""
    with docker_session() as (docker, settings, progress):
        if read_engine_facts(docker).has_cluster_store:
            raise UsageError(
                "this Docker engine has a cluster store and already shares networks between hosts",
                hint="Use 'docker network create --driver weave'.",
            )
        for network in list_driver_networks(docker):
            if network.name == name:
                raise _explain_existing(network)
        progress.progress(f"waiting for network {name}")
        with uninterruptible(FINISHED):  # other hosts may create it immediately
            reason = call_router(lambda api: api.send(network_calls.create_network(name, request)), settings)
            _wait_for_docker(docker, name, exists=True)
        created = next((net for net in _read_networks() if net.name == name), None)
        if created is None:
            raise RouterError(f"network {name} was created, but another host has removed it")
        progress.progress("waiting for the other hosts")
        wait_for_hosts(name)
    # A subnet that the router chooses, or one inside the range, has been compared with the routes already.
    if request.subnet and created.definition.allocated_from:
        _warn_of_overlaps(created)
    if created.definition.subnet6 and not request.is_internal:
        _warn_of_hidden_clients()
    warn_if_network_changed(name)
    default_subnet = call_router(lambda api: api.default_subnet(), settings)
    if parse_subnet(created.definition.subnet).network.overlaps(default_subnet.network):
        # Docker saves the network in the container's settings before it rejects the connection, and then
        # fails to start the container again.
        get_output().notice(
            f"WARNING: a container cannot be on networks {name} and {MESH_NETWORK} at the same time, because"
            f" their subnets {created.definition.subnet} and {default_subnet} overlap.\n"
            f"{reason or 'Without --subnet, it gets one that does not overlap.'}"
        )
    return created


def show_created(created: NetworkEntry) -> None:
    text = "".join(f"{cidr}\n" for cidr in _list_subnets(created))
    get_output().emit("Networks", {"networks": [created.as_data()]}, text=text)


def _warn_of_overlaps(network: NetworkEntry) -> None:
    settings = read_settings()
    with suppress(DockerError, RouterError):  # the network has been created
        if ipam := read_report(settings).get("IPAM"):
            routes = list_host_routes(read_peers(settings))
            for finding in check_subnets(open_docker(settings), [network], parse_cidr(ipam["Range"]), routes):
                lead = f"WARNING: {finding.message}: {finding.why}.\nTo fix it:"
                get_output().notice(Message(lead, finding.fix), NoticeCode.RANGE_OVERLAP)


def _warn_of_hidden_clients() -> None:
    with suppress(DockerError, HostError):  # the network has been created
        docker = open_docker(read_settings())
        if needs_operator_for_ipv6(docker):
            get_output().notice(describe_missing_ipv6(docker, list(list_obstacles(docker))))


def _list_subnets(entry: NetworkEntry) -> list[str]:
    return [cidr for cidr in (entry.definition.subnet, entry.definition.subnet6) if cidr]


def _explain_existing(network: DockerNetwork) -> UsageError:
    """Why no network can be created with the name of this one in Docker."""
    name = network.name
    shared = None
    with suppress(RouterError):
        shared = next((net for net in _read_networks() if net.name == name), None)
    if shared:
        return UsageError(
            f"network {name} already exists in the mesh, with subnet {shared.definition.subnet}",
            hint=f"Use it, or choose another name. 'weave network inspect {name}' shows its settings.",
        )
    if network.driver == MESH_DRIVER:
        hint = "Choose another name."
    else:
        hint = (
            f"Choose another name. To share a local network, stop its containers and their sidecars,"
            f" {STOP_EFFECT}, and remove it first."
        )
    return UsageError(f"network {name} already exists in Docker on this host", hint=hint)


def remove(*, name: str) -> None:
    with docker_session() as (docker, settings, progress):
        progress.progress(f"removing network {name}")
        deadline = read_steady() + _REMOVE_RETRY_S
        is_first = True
        while True:
            try:
                with uninterruptible(FINISHED):
                    call_router(lambda api: api.send(network_calls.remove_network(name)), settings)
                    _wait_for_docker(docker, name, exists=False)
                break
            except RequestRefusedError as error:
                if error.reason is not Reason.NETWORK_IN_USE:
                    raise
                if is_first:
                    _refuse_if_exposed(RouterClient(settings.http_address), name)
                # A container that was just removed still counts for a moment.
                if read_steady() > deadline:
                    raise
            is_first = False
            time.sleep(_POLL_S)
        progress.progress("waiting for the other hosts")
        wait_for_hosts(name)
    if any(network.name == name for network in _read_networks()):
        get_output().notice(
            f"WARNING: network {name} exists again: another host still uses it, or has created it.",
            NoticeCode.NETWORK_KEPT,
        )


def _refuse_if_exposed(api: RouterClient, name: str) -> None:
    """Name the exposed hosts. Gossip says only that they use the network, as if they had containers on it."""
    report = api.read_report()
    hosts = []
    if any(exposure["Network"] == name for exposure in report.get("Exposures", ())):
        hosts.append(report["Router"]["NickName"])
    for peer in api.inquire(EXPOSED, [name]):
        if (peer["content"] or {}).get(EXPOSED):
            hosts.append(escape_line(peer["nickname"] or peer["name"]))
    if hosts:
        raise RouterError(
            f"network {name} is exposed on {', '.join(sorted(hosts))}",
            hint=f"Each must first give up its access to the network, with 'weave hide --network {name}'.",
        )


def _read_networks() -> list[NetworkEntry]:
    return call_router(lambda api: api.list_networks(), read_settings())


def _wait_for_docker(docker: Docker, name: str, *, exists: bool) -> None:
    for _ in poll(_DOCKER_TIMEOUT_S, _POLL_S):
        if exists == any(net.labels.get(SHARED_LABEL) == name for net in list_driver_networks(docker)):
            return
    raise DockerError(
        f"network {name} was created in the mesh, but Docker on this host does not have it yet"
        if exists
        else f"network {name} was removed from the mesh, but Docker on this host still has it",
        hint=explain_local_state(name) or f"See '{format_log_command(PLUGIN_CONTAINER)}'.",
    )
