"""Compares the kernel's `tc` filters and bridge ports with the state that weave wants them to have."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import BRIDGE, HOST_LINK_PREFIX, host_link
from weave_cli.base.errors import DockerError
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Fix, Safe, advise, decide, offer, paste
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.engine import lookup
from weave_cli.engine.restarts.restart_advice import advise_on_restart
from weave_cli.host.devices.wanted_filters import DeviceFilters, FilterInputs, Purpose, list_missing_filters
from weave_cli.host.devices.wanted_ports import FLAG_NAMES, WantedPorts
from weave_cli.host.netlink.links import Link, list_links
from weave_cli.net.network_limit import NetworkLimit

#: How long the router may take to set the flags of a port that Docker has just created.
_FLAGS_DELAY_S: Final = 1.0
_RELAUNCH: Final = paste(Safe.RECREATE, "router")

_CONSEQUENCES: Final[Mapping[Purpose, str]] = {
    Purpose.ONLY_NETWORKS: "other hosts can reach more than the containers on the listed networks",
    Purpose.ISOLATE_CONTAINERS: "the container is not isolated from the others on its network",
    Purpose.EXPOSURE: "this host does not keep the exposed network isolated",
    Purpose.GATEWAY: "the container can intercept the outside traffic of containers on other networks",
    Purpose.LINK_LOCAL: "containers' frames to link-local MAC addresses are not dropped there",
}


def check_devices(context: CheckContext) -> Iterator[Finding]:
    if not context.router_runs:
        return
    missing = read_missing_filters(context)
    detached = WantedPorts(list_links()).list_detached()
    containers = _map_containers(context) if missing or detached else {}
    for entry in missing:
        if entry.purpose is not Purpose.LINK_LOCAL:
            yield explain_missing_filters(context, entry, containers.get(entry.device.name))
    if optional := [entry.device.name for entry in missing if entry.purpose is Purpose.LINK_LOCAL]:
        yield note(
            "devices.link-local",
            f"the tc filters for {Purpose.LINK_LOCAL.value} are missing on {', '.join(optional)}",
            why=_CONSEQUENCES[Purpose.LINK_LOCAL],
            fix=advise("they need the kernel modules sch_ingress and cls_bpf, and the device's qdisc clsact"),
        )
    for port in detached:
        yield explain_detached_port(context, port, containers.get(port.name))
    yield from _check_flags()


def read_missing_filters(context: CheckContext) -> Sequence[DeviceFilters]:
    """Return the filters that the kernel lacks, except on devices that are down. It needs the router."""
    limit = NetworkLimit(context.report.get("OnlyNetworks", ()) if context.report else ())
    missing = list_missing_filters(FilterInputs(limit, knows_subnets=False))
    return [entry for entry in missing if entry.device.is_up]


def explain_missing_filters(context: CheckContext, missing: DeviceFilters, container: str | None) -> Finding:
    device = missing.device.name
    if missing.foreign_qdisc:
        fix = advise(
            f"replace the qdisc {missing.foreign_qdisc} of {device} with clsact, and add your own filters"
            " to that; the router then restores those of weave"
        )
    elif missing.purpose is Purpose.ISOLATE_CONTAINERS and None in missing.filters.values():
        fix = _advise_restart(context, device, container)
    else:
        fix = _RELAUNCH
    owner = f", the port of container {container}" if container else ""
    return failure(
        "devices.filters",
        f"the tc filters for {missing.purpose.value} are missing on {device}{owner}",
        why=_CONSEQUENCES[missing.purpose],
        fix=fix,
    )


def explain_detached_port(context: CheckContext, link: Link, container: str | None) -> Finding:
    port = link.name
    if port.startswith(host_link("")):
        # An isolated network's bridge is removed a minute after its last port has left.
        fix = _advise_restart(context, port, container)
    elif port.startswith(HOST_LINK_PREFIX):
        # A restart would remove the interface that `weave attach` added.
        fix = paste(Safe.RESTORE_PORT, port, BRIDGE)
    else:  # no command undoes `weave attach-bridge`, so the operator may have done it by hand
        fix = decide("This joins the two bridges again", f"ip link set {quote_word(port)} master {BRIDGE}")
        fix += decide("Or keep them apart for good", f"ip link del {quote_word(port)}")
    if link.master and fix.commands:  # the operator may have moved it on purpose
        fix = offer(fix, "This takes the port out of the other bridge that it is in now")
    owner = f" of container {container}" if container else ""
    return failure(
        "devices.detached",
        f"the port {port}{owner} has left its bridge",
        why="its traffic on the weave network is lost",
        fix=fix,
    )


def _advise_restart(context: CheckContext, port: str, container: str | None) -> Fix:
    if container:
        return advise_on_restart(context.docker, [container])
    return advise(f"restart the container that has the port {port}")


def _map_containers(context: CheckContext) -> dict[str, str]:
    """Return the names of running containers by the names that their ports can have."""
    names = {}
    with suppress(DockerError):  # the findings do not depend on Docker
        for container in lookup.list_running(context.client) if context.client else ():
            names[f"{HOST_LINK_PREFIX}{container.pid}"] = container.name
            names |= {host_link(endpoint.id): container.name for endpoint in container.endpoints}
    return names


def _check_flags() -> Iterator[Finding]:
    if wrong := _read_wrong_flags():
        time.sleep(_FLAGS_DELAY_S)
        wrong &= _read_wrong_flags()
    for flag in sorted({flag for flag, _ in wrong}):
        ports = sorted(port for other, port in wrong if other == flag)
        yield warning(
            "devices.flags",
            f"the flag {flag} is wrong on these bridge ports: {', '.join(ports)}",
            why="frames can loop between hosts, or reach this host or containers of other networks",
            fix=_RELAUNCH,
        )


def _read_wrong_flags() -> set[tuple[str, str]]:
    """Return the names of each wrong flag and its port."""
    links = list_links()
    wanted = WantedPorts(links)
    return {(FLAG_NAMES[flag], port.name) for port in links for flag in wanted.find_wrong_flags(port)}
