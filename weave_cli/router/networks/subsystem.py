"""Builds the parts for `weave network`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.base.json_values import Json
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.host.netlink.route_conflicts import list_routed
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr, Range
from weave_cli.net.chosen_ranges import PREFERRED_RANGE
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.networks import host_reports
from weave_cli.router.networks.channel import CHANNEL, NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.duplicate_monitor import DuplicateMonitor
from weave_cli.router.networks.duplicates import Use, list_suspects
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.hazards import AddressHazards
from weave_cli.router.networks.internal_dns_sockets import InternalDnsSockets
from weave_cli.router.networks.monitor import NetworkMonitor
from weave_cli.router.networks.placement import SubnetSurvey, list_blocks, overlaps_any
from weave_cli.router.networks.status import NETWORK_STATE, NetworkStatus
from weave_cli.router.peers.inquiries import InquiryService, report_facts, report_in_use
from weave_cli.router.peers.inquiry_messages import FACTS
from weave_cli.router_api.report.duplicate_addresses import IN_USE
from weave_cli.router_api.report.reports import Report

#: The inquiry topic. Go routers do not respond.
FREE_BLOCKS: Final = "free-blocks"


@dataclass(frozen=True, slots=True, kw_only=True)
class AddressSpace:
    """What the networks need from the allocator."""

    list_available: Callable[[], list[Range]]
    count_free: Callable[[Cidr], int]
    find_owner: Callable[[int], PeerName | None]
    #: The other hosts that own addresses.
    list_owners: Callable[[], Collection[PeerName]]
    is_owner_away: Callable[[], bool]
    is_reachable: Callable[[PeerName], bool]
    label: Callable[[PeerName], str]
    networks_changed: Callable[[], None]


#: The stand-in for a router without an allocator.
NO_ADDRESS_SPACE: Final = AddressSpace(
    list_available=list,
    count_free=lambda part: 0,
    find_owner=lambda address: None,
    list_owners=tuple,
    is_owner_away=lambda: False,
    is_reachable=lambda peer: False,
    label=format_peer_name,
    networks_changed=lambda: None,
)


class NetworksSubsystem(Subsystem):
    """Keeps the store, the data path and weaveDNS up to date with the networks."""

    def __init__(
        self,
        context: RouterContext,
        datapath: DataPathSubsystem,
        dns: DnsSubsystem | None,
        inquiries: InquiryService,
        addresses: AddressSpace,
    ) -> None:
        options = context.options
        whole = options.address_range
        upkeep = datapath.core.upkeep
        self._context = context
        self._datapath = datapath
        self._addresses = addresses
        self._registry = dns.registry if dns else None
        self._records = dns.records.table if dns else None
        self._internal_dns = InternalDnsSockets(context.name, dns, ttl=options.dns_ttl) if dns else None
        self.channel: NetworkChannel = NetworkChannel(
            context.name,
            context.node,
            on_change=self._members_changed,
            on_defined=lambda: self.monitor.definitions_changed(),
            is_owner_away=addresses.is_owner_away,
            only_networks=options.only_networks,
            to_unix=context.to_unix,
        )
        former = FormerBlocks(addresses.list_owners, self._is_following)
        self.directory = NetworkDirectory(
            self.channel,
            context.store,
            former,
            whole=whole,
            default=options.default_subnet,
            nickname_of=context.node.nickname_of,
            clock=context.clock,
            pump=context.pump.run,
            survey=lambda: survey_blocks(inquiries, whole),
            list_available=addresses.list_available,
            find_mtu=upkeep.find_mtu,
        )
        self.directory.restore()
        self.monitor: NetworkMonitor = NetworkMonitor(
            context, self.channel, on_applied=self._definitions_changed, on_sync=self.directory.review_former
        )
        self.hazards = AddressHazards(
            self.channel,
            former,
            list_users=self._list_users,
            uses_latest=self.monitor.arbiter.uses_latest,
            label=addresses.label,
            clock=context.clock,
        )
        self.duplicates = DuplicateMonitor(
            context.node,
            self.channel,
            inquiries,
            list_suspects=self._list_suspects,
            find_owner=addresses.find_owner,
            is_settling=self.monitor.arbiter.is_settling,
        )
        if self._records is not None:
            self._records.on_repeated.append(self.duplicates.check_soon)
        self.status: NetworkStatus = NetworkStatus(
            context.node, self.channel, self.monitor, inquiries, count_free=addresses.count_free
        )
        self._update_registry()
        upkeep.follow_ipv6_networks(lambda: datapath.ipv6_subnets.is_on or self.directory.has_ipv6())
        datapath.core.report_isolated_networks_to(self._announce)
        self.channels = {host_reports.CHANNEL: self.monitor.reports, CHANNEL: self.channel}
        self.inquiry_topics = {
            FACTS: lambda _: report_facts(
                [*filter(None, [whole]), *self.directory.subnets()], is_limited=bool(context.limit.names)
            ),
            FREE_BLOCKS: lambda _: report_free_blocks(
                whole, self.monitor.feed.pools, self.directory.subnets()
            ),
            NETWORK_STATE: self.status.respond,
            IN_USE: report_in_use,
        }

    def start(self) -> None:
        self.monitor.start()
        self.duplicates.start()

    def stop(self) -> None:
        self.monitor.stop()
        self.duplicates.stop()

    def add_to(self, report: Report) -> None:
        self.status.add_to(report)
        self.duplicates.add_to(report)
        if listed := self._context.limit.names:
            report["OnlyNetworks"] = list(listed)

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        self.channel.peers_forgotten(names)
        self.monitor.reports.peers_forgotten(names)

    def _is_following(self, peer: PeerName) -> bool:
        return self._addresses.is_reachable(peer) and self.monitor.arbiter.uses_latest(peer)

    def _list_users(self, address: int) -> set[PeerName]:
        members = self._records.find_address(address) if self._records is not None else ()
        return {member.stored.origin for member in members} - {self._context.name}

    def _list_suspects(self) -> set[Use]:
        exposures = {peer: report.exposures for peer, report in self.monitor.reports.current().items()}
        uses = list_suspects(self._records, exposures, self._context.options.address_range)
        # The containers of a host that does not respond may have been replaced.
        silent = self._registry.silent if self._registry else frozenset()
        return {use for use in uses if use.host not in silent}

    def _members_changed(self) -> None:
        self._datapath.core.set_isolated_members(self.channel.members())
        if any(network.is_removed for network in self.channel.latest.values()):
            self.monitor.update_soon()

    def _definitions_changed(self) -> None:
        self.directory.save()
        self._update_registry()
        self._update_internal_dns()
        self._datapath.mtu.update_soon()  # IPv6 needs a minimum
        self._addresses.networks_changed()

    def _update_internal_dns(self) -> None:
        if self._internal_dns:
            channel = self.channel
            self._internal_dns.update(
                {name: network for name, network in channel.networks.items() if not channel.is_excluded(name)}
            )

    def _update_registry(self) -> None:
        self._context.limit.update(self.channel.networks)
        subnets = filter(self._context.limit.may_block, self.directory.list_all_subnets())
        self._datapath.core.set_network_subnets(tuple(subnets))
        if self._registry:
            self._registry.set_isolated_subnets(self.directory.subnets())

    def _announce(self, vnis: frozenset[int]) -> None:
        self._update_internal_dns()
        self.channel.set_ours(vnis, self._context.clock())
        self.monitor.update_soon()
        self._context.pump.run()


async def report_free_blocks(
    whole: Cidr | None, pools: Collection[Cidr], subnets: Collection[Cidr]
) -> Mapping[str, Any]:
    """Respond to a survey with the blocks that overlap none of this host's routes.

    pools: Docker's address pools. subnets: those of the shared networks.
    """
    if whole is None:
        return {"freeBlocks": []}
    routes = [route for route, _device in await asyncio.to_thread(list_routes)]
    free = [block for block in list_blocks(whole) if not overlaps_any(block, routes)]
    # VPNs keep their routes in other tables. A route into a shared network leads to an exposed host.
    routed = await asyncio.to_thread(list_routed, [PREFERRED_RANGE])
    foreign = [route for route in routed if not any(subnet.covers(route) for subnet in subnets)]
    if not overlaps_any(PREFERRED_RANGE, [*foreign, *pools]):
        free.append(PREFERRED_RANGE)
    return {"freeBlocks": list(map(str, free))}


async def survey_blocks(inquiries: InquiryService, whole: Cidr | None) -> SubnetSurvey:
    """Ask all hosts which blocks outside the range are free, since each host has its own routes."""
    if whole is None:
        return SubnetSurvey()
    responses = await inquiries.ask_all(FREE_BLOCKS)
    received = [content for content in responses.values() if content is not None]
    free = [set(_blocks(content)) for content in (await inquiries.respond(FREE_BLOCKS), *received)]
    return SubnetSurvey(
        free_blocks=tuple(
            block for block in list_blocks(whole) if all(str(block) in blocks for blocks in free)
        ),
        is_preferred_free=all(str(PREFERRED_RANGE) in blocks for blocks in free),
    )


def _blocks(content: Mapping[str, Any]) -> list[str]:
    blocks: list[Json] = Json(content.get("freeBlocks")).read_or(Json.elements, [])
    return [block.read_or(Json.text, "") for block in blocks]
