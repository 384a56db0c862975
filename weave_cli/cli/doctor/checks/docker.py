"""Docker: whether it answers, is new enough, has a bridge for weaveDNS, and has the current image."""

from __future__ import annotations

import socket
from collections.abc import Iterator

from weave_cli.base.names import BRIDGE, image_name
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, failure, note, ok, warning
from weave_cli.deploy.builds import SWARM_PLUGIN, describe_update, is_outdated
from weave_cli.deploy.image.builder import find_image
from weave_cli.engine import lookup, networks
from weave_cli.engine.client import Docker
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.host.netlink.interfaces import find_dns_address, find_interface_address
from weave_cli.net.addresses import Cidr, parse_cidr


def check_docker(around: Circumstances) -> Iterator[Finding]:
    if problem := around.docker_problem:
        yield failure(
            "docker.answers",
            problem.message,
            why="weave cannot be launched or stopped without Docker",
            mend=problem.hint or "systemctl start docker",
        )
    else:
        told = around.docker.version()
        yield ok(
            "docker.answers", f"Docker Engine {told.get('Version', '?')}, API {told.get('ApiVersion', '?')}"
        )
    bridge = around.settings.docker_bridge
    if address := find_dns_address(bridge):
        names = (bridge, *(name for _, name in socket.if_nameindex()))
        bridge = next((name for name in names if find_interface_address(name) == address), bridge)
        yield ok("docker.bridge", f"{bridge} has the address {address}")
    elif problem:  # Docker creates the bridge when it starts
        yield note("docker.bridge", f"the bridge {bridge} was not checked: needs Docker")
    elif around.report is None or "DNS" in around.report:
        yield failure(
            "docker.bridge",
            f"the bridge {bridge} has no address",
            why="weaveDNS listens on that address",
            mend="export DOCKER_BRIDGE=<Docker's bridge>, or weave launch --no-dns",
        )
    else:
        yield note("docker.bridge", f"the bridge {bridge} has no address; weaveDNS is off")
    if around.ipam and not problem:
        yield from _check_range(around.docker, parse_cidr(around.ipam["Range"]))


def _check_range(client: Docker, ours: Cidr) -> Iterator[Finding]:
    """With `dockerd --bridge=weave`, Docker gives out addresses on our bridge, too."""
    facts = networks.inspect_network(client, "bridge") or {}
    if (facts.get("Options") or {}).get("com.docker.network.bridge.name") != BRIDGE:
        return
    rows = (facts.get("IPAM") or {}).get("Config") or ()
    ranges = (row.get("IPRange") or row.get("Subnet") or "" for row in rows)
    dockers = next((parse_cidr(text) for text in ranges if "." in text), None)
    if dockers is not None and dockers.network.overlaps(ours.network):
        yield warning(
            "docker.range",
            f"Docker gives out {dockers} on the bridge {BRIDGE}, which overlaps with weave's range {ours}",
            why="two containers may get the same address",
            mend="dockerd --fixed-cidr=<outside of it>; or weave reset, another --ipalloc-range, everywhere",
        )


def check_image(around: Circumstances) -> Iterator[Finding]:
    name, state = image_name(), find_image(around.docker)
    if state == "current":
        yield ok("image.current", f"{name} is of this installation")
    elif state == "missing":
        yield note("image.current", f"{name} is not made yet; the next launch makes it", mend="weave setup")
    elif state == "aged":
        yield note(
            "image.current", f"{name} has older system libraries than this host; the next launch updates it"
        )
    else:
        yield warning(
            "image.current",
            f"{name} was built from another installation",
            why="it is outdated; the next launch builds a new one, which takes a while",
            mend="weave setup",
        )
    current = lookup.find_image_id(around.docker, name)
    outdated: dict[str, OurContainer | ManagedPlugin] = {}
    for component, found in (("router", around.router), ("plugin", around.plugin), ("proxy", around.proxy)):
        if found and found.is_ours and found.is_running:
            # A rebuilt image of the same installation has newer system libraries.
            is_rebuilt = not found.is_service and state == "current" and found.image_id != current
            if is_rebuilt or is_outdated(found):
                outdated[component] = found
    if around.managed and around.managed.version is not None and is_outdated(around.managed):
        outdated[SWARM_PLUGIN] = around.managed
    for daemon in outdated.values():
        yield warning(
            "image.in-use",
            f"{daemon.name} runs another build of weave than this command",
            why="commands and daemons of different builds may be incompatible",
            mend=describe_update(outdated),
        )
