"""Checks that Docker is reachable and recent enough, and has a bridge for weaveDNS and the current image."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from typing import Final

from weave_cli.base.constants import BRIDGE, DEFAULT_RANGE, image_name
from weave_cli.base.docker_service import advise_on_docker_restart, find_docker_service
from weave_cli.base.errors import DockerError
from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.framework.location import find_remote_host
from weave_cli.deploy import address_pools
from weave_cli.deploy.config import flags
from weave_cli.deploy.image.builder import find_image
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.host.netlink.interfaces import find_dns_address, find_interface_address
from weave_cli.local.builds import SWARM_PLUGIN, is_outdated
from weave_cli.net.addresses import Cidr, parse_cidr

_BUILD: Final = paste(Safe.BUILD_IMAGE)


def check_docker(context: CheckContext) -> Iterator[Finding]:
    if error := context.docker_error:
        yield failure(
            "docker.answers",
            error.message,
            why="weave cannot be launched or stopped without Docker",
            fix=_fix_docker(error),
        )
    else:
        version = context.docker.version()
        yield ok(
            "docker.answers",
            f"Docker Engine {version.get('Version', '?')}, API {version.get('ApiVersion', '?')}",
        )
    bridge = context.settings.docker_bridge
    if address := find_dns_address(bridge):
        names = (bridge, *(name for _, name in socket.if_nameindex()))
        bridge = next((name for name in names if find_interface_address(name) == address), bridge)
        yield ok("docker.bridge", f"{bridge} has the address {address}")
    elif error:  # Docker creates the bridge when it starts
        yield note("docker.bridge", f"the bridge {bridge} was not checked: needs Docker")
    elif context.report is None or "DNS" in context.report:
        launch = "weave relaunch" if context.was_launched else "weave launch --encrypt"
        yield failure(
            "docker.bridge",
            f"the bridge {bridge} has no address",
            why="weaveDNS listens on that address",
            fix=advise("Set DOCKER_BRIDGE to the name of Docker's bridge.")
            + decide("Without weaveDNS, names on other hosts do not resolve", f"{launch} --no-dns"),
        )
    else:
        yield note("docker.bridge", f"the bridge {bridge} has no address; weaveDNS is off")
    if context.ipam and not error:
        yield from _check_range(context.docker, parse_cidr(context.ipam["Range"]))
    if not error and context.settings.wants_plugin and (subnet := _find_subnet(context)):
        if conflict := address_pools.read_conflict(context.docker, subnet):
            yield failure("docker.pools", conflict.message, why=address_pools.CONSEQUENCE, fix=conflict.fix)


def _find_subnet(context: CheckContext) -> str:
    """Return the automatic network's subnet, now or after a launch; empty without address allocation."""
    if context.router_runs:
        return context.ipam["DefaultSubnet"] if context.ipam else ""
    for flag in (flags.IPALLOC_DEFAULT_SUBNET, flags.IPALLOC_RANGE):
        if context.config and (stored := context.config.get("router", flag)) is not None:
            return stored
    return DEFAULT_RANGE


def _fix_docker(error: DockerError) -> Fix:
    is_down = isinstance(error.__cause__, ConnectionRefusedError | FileNotFoundError)
    if is_down:
        start = decide("Docker also starts the containers with a restart policy", find_docker_service().start)
        return advise("If Docker listens elsewhere, set DOCKER_HOST.") + start
    return paste(Safe.DOCKER_VERSION) + advise(error.hint or "")


def _check_range(client: Docker, weave_range: Cidr) -> Iterator[Finding]:
    """Check that the addresses that Docker assigns do not conflict with weave's range.

    With `dockerd --bridge=weave`, Docker also assigns addresses on the weave bridge.
    """
    network = lookup.inspect_network(client, "bridge")
    if not network or (network.get("Options") or {}).get("com.docker.network.bridge.name") != BRIDGE:
        return
    rows = network.get("IPAM", {}).get("Config") or ()
    ranges = (row.get("IPRange") or row.get("Subnet") or "" for row in rows)
    docker_range = next((parse_cidr(text) for text in ranges if text and ":" not in text), None)
    if docker_range is not None and docker_range.network.overlaps(weave_range.network):
        edit = f"Set fixed-cidr in {find_docker_service().config_file} to a subnet outside {weave_range}."
        yield warning(
            "docker.range",
            f"Docker assigns {docker_range} on bridge {BRIDGE}, overlapping weave's range {weave_range}",
            why="two containers may get the same address",
            fix=advise(edit) + advise_on_docker_restart(),
        )


def check_image(context: CheckContext) -> Iterator[Finding]:
    name = image_name()
    state = find_image(context.docker, is_local=find_remote_host(context.settings) is None)
    if state == "current":
        yield ok("image.current", f"{name} matches this installation")
    elif state == "missing":
        yield note("image.current", f"{name} is not built yet; the next launch builds it", fix=_BUILD)
    elif state == "aged":
        yield note(
            "image.current", f"{name} has older system libraries than this host; the next launch updates it"
        )
    else:
        yield warning(
            "image.current",
            f"{name} was built from another installation",
            why="it is outdated; the next launch builds a new one, which takes a while",
            fix=_BUILD,
        )
    current = lookup.find_image_id(context.docker, name)
    outdated: dict[str, OurContainer | ManagedPlugin] = {}
    daemons = {"router": context.router, "plugin": context.plugin, "proxy": context.proxy}
    for component, container in daemons.items():
        if container and container.is_ours and container.is_running:
            # A rebuilt image of the same installation has newer system libraries.
            is_rebuilt = not container.is_service and state == "current" and container.image_id != current
            if is_rebuilt or is_outdated(container):
                outdated[component] = container
    if context.managed and context.managed.version is not None and is_outdated(context.managed):
        outdated[SWARM_PLUGIN] = context.managed
    for daemon in outdated.values():
        yield warning(
            "image.in-use",
            f"{daemon.name} runs a different build of weave than this command",
            why="commands and daemons of different builds may be incompatible",
            fix=paste(Safe.RELAUNCH),
        )
