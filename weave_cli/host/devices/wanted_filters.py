"""Which `tc` filters each device must have for the guarantees of docs/security.md, and which are missing.

The modules that set the devices up describe the filters. The router restores them from this list, and doctor
checks it. It leaves out the filter for router advertisements on containers' ports: operators may remove that.
"""

from __future__ import annotations

from collections.abc import Collection, Container, Iterator, Mapping, Sequence
from enum import Enum
from typing import NamedTuple

from weave_cli.base.constants import TUNNEL_DEVICE, host_link
from weave_cli.host.devices.bindings import parse_alias
from weave_cli.host.devices.container_links import is_index_present
from weave_cli.host.devices.exposure_link import EXPOSED_BRIDGE_FILTERS, FROM_HOST, TO_HOST, ExposureLink
from weave_cli.host.devices.frame_rules import Rules
from weave_cli.host.devices.gateway_filters import describe_gateway_filters
from weave_cli.host.devices.port_filter import describe_port_filter
from weave_cli.host.devices.role_filters import TO_CONTAINER, describe_role_filters
from weave_cli.host.devices.tc_bpf import CLSACT, INGRESS, Filters, Slot, has_filter, read_filter_qdiscs
from weave_cli.host.devices.uplink_filters import INBOUND, describe_bridge_filters, describe_uplink_filters
from weave_cli.host.netlink.links import Link, kernel_errors, list_links
from weave_cli.net.container_isolation import KEY_PREFIX
from weave_cli.net.network_limit import NetworkLimit, list_keys
from weave_cli.net.networks import Network, find_network


class Purpose(Enum):
    """What a filter is for. The values complete "the tc filters for ..."."""

    ONLY_NETWORKS = "--only-networks"
    ISOLATE_CONTAINERS = "--isolate-containers"
    EXPOSURE = "weave expose"
    GATEWAY = "addresses on docker_gwbridge"
    #: Unlike the other filters, these are optional: weave also runs on kernels without `tc` filters.
    LINK_LOCAL = "link-local frames"


class FilterInputs(NamedTuple):
    """What the devices do not tell. To find missing filters, the names in `limit` are enough."""

    limit: NetworkLimit
    #: Whether `limit` has the definitions that the router has accepted.
    knows_subnets: bool
    tunnel: Filters | None = None
    exposures: Collection[ExposureLink] = ()


class DeviceFilters(NamedTuple):
    device: Link
    purpose: Purpose
    #: The rules are None if they are unknown.
    filters: Mapping[Slot, Rules | None]
    #: The kind of another program's qdisc that cannot hold the filters.
    foreign_qdisc: str = ""


def list_missing_filters(inputs: FilterInputs, indices: Container[int] | None = None) -> list[DeviceFilters]:
    """Return the missing filters of all devices, or of those with these indices. Raises HostError."""
    wanted = [
        entry
        for entry in list_wanted_filters(list_links(), inputs)
        if entry.filters and (indices is None or entry.device.index in indices)
    ]
    with kernel_errors("read tc filters"):
        qdiscs = read_filter_qdiscs() if wanted else {}
        missing = [part for entry in wanted for part in _find_missing(entry, qdiscs.get(entry.device.index))]
    return [entry for entry in missing if is_index_present(entry.device.index)]


def _find_missing(wanted: DeviceFilters, qdisc: str | None) -> Iterator[DeviceFilters]:
    missing = {}
    blocked = {}
    for slot, rules in wanted.filters.items():
        if qdisc not in (None, CLSACT) and slot.direction != INGRESS:
            blocked[slot] = rules
        elif not has_filter(wanted.device.index, slot):
            missing[slot] = rules
    if missing:
        yield wanted._replace(filters=missing)
    if blocked:
        yield wanted._replace(filters=blocked, foreign_qdisc=qdisc or "")


def list_wanted_filters(links: Sequence[Link], inputs: FilterInputs) -> Iterator[DeviceFilters]:
    """Yield the filters that these devices must have, judging by their names and aliases. No I/O."""
    by_name = {link.name: link for link in links}
    if inputs.limit.names and (tunnel := by_name.get(TUNNEL_DEVICE)):
        yield DeviceFilters(tunnel, Purpose.ONLY_NETWORKS, inputs.tunnel or {INBOUND: None})
    isolating = set()
    for bridge in links:
        if bridge.kind == "bridge" and (network := find_network(bridge.name)):
            if not network.is_automatic:
                network = network._replace(key=bridge.alias)
            yield from _list_for_uplinks(network, by_name, inputs)
            yield from _list_for_exposure(network, by_name, inputs.exposures)
            if network.key.startswith(KEY_PREFIX):
                isolating.add(bridge.index)
    for port in links:
        if port.master in isolating and port.name.startswith(host_link("")):
            yield from _list_for_role(port)
        elif filters := describe_gateway_filters(port.alias):
            yield DeviceFilters(port, Purpose.GATEWAY, filters)


def _list_for_uplinks(
    network: Network, links: Mapping[str, Link], inputs: FilterInputs
) -> Iterator[DeviceFilters]:
    admitted = inputs.limit.find_admitted(network.key)
    is_unknown = not inputs.knows_subnets and network.key in list_keys(inputs.limit.names)
    bridge = links[network.bridge]
    yield DeviceFilters(bridge, Purpose.ONLY_NETWORKS, describe_bridge_filters(network, admitted))
    for uplink in filter(None, map(links.get, network.uplinks)):
        known = None if is_unknown else describe_uplink_filters(uplink, admitted)
        yield DeviceFilters(uplink, Purpose.ONLY_NETWORKS, {INBOUND: None} if known is None else known)
    if tap := links.get(network.tap):
        yield DeviceFilters(tap, Purpose.LINK_LOCAL, describe_port_filter(drops_advertisements=False))


def _list_for_exposure(
    network: Network, links: Mapping[str, Link], exposures: Collection[ExposureLink]
) -> Iterator[DeviceFilters]:
    link = links.get(network.exposure)
    port = links.get(network.exposure_port)
    if link is None or port is None or not link.is_up:  # it comes up after it has got its filters
        return
    known = next((exposure.filters for exposure in exposures if exposure.network == network), None)
    yield DeviceFilters(link, Purpose.EXPOSURE, known or dict.fromkeys((TO_HOST, FROM_HOST)))
    yield DeviceFilters(links[network.bridge], Purpose.EXPOSURE, EXPOSED_BRIDGE_FILTERS)
    yield DeviceFilters(port, Purpose.LINK_LOCAL, describe_port_filter(drops_advertisements=True))


def _list_for_role(port: Link) -> Iterator[DeviceFilters]:
    """The plugin adds the filters before it records the bindings, and before Docker takes the other end.

    Releases before 0.9.0 recorded no bindings. The container is not asked: it could claim to be a hub.
    """
    mac, addresses = parse_alias(port.alias)
    if mac:
        yield DeviceFilters(port, Purpose.ISOLATE_CONTAINERS, describe_role_filters(mac, addresses))
    elif port.namespace is not None:
        yield DeviceFilters(port, Purpose.ISOLATE_CONTAINERS, {TO_CONTAINER: None})
