"""Builds, starts and stops address allocation."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from weave_cli.base.constants import MESH_NETWORK
from weave_cli.base.errors import RouterError, StoreError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import format_address
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.ipam import founding, messages
from weave_cli.router.ipam.address_pool import AddressPool
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.election import Election, NodeId
from weave_cli.router.ipam.founding import Founding
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.leases import messages as lease_messages
from weave_cli.router.ipam.leases.effects import LeaseEffects
from weave_cli.router.ipam.leases.own_lease import Leases
from weave_cli.router.ipam.merge import messages as merge_messages
from weave_cli.router.ipam.merge.channel import Merging
from weave_cli.router.ipam.reporting import add_leases, report_addresses
from weave_cli.router.ipam.reserves import Reserves
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.ipam.unrecorded_addresses import list_isolated_endpoints
from weave_cli.router.networks.subsystem import NO_ADDRESS_SPACE, AddressSpace, NetworksSubsystem
from weave_cli.router.peers.name_history import joins_existing_mesh
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router_api.report.ipam import Reserve
from weave_cli.router_api.report.reports import Report

#: Time for the last broadcast to be sent before the client that called `leave` stops the router.
_LAST_GOSSIP_S: Final = 0.3


class NoIpam(Subsystem):
    """The stand-in for IpamSubsystem in a router without an address range."""

    address_space = NO_ADDRESS_SPACE

    def create_service(self, networks: NetworksSubsystem) -> AllocatorService | None:
        return None

    def select_informed(self, neighbours: Collection[PeerName]) -> Collection[PeerName]:
        return neighbours

    def list_watched(self) -> Collection[PeerName]:
        return ()

    def rejoin(self) -> bool:
        return False

    def restore_nicknames(self) -> None: ...
    async def start(self) -> None: ...
    def on_dialling(self) -> None: ...
    def before_commit(self) -> None: ...
    def after_commit(self) -> None: ...
    async def leave(self) -> None: ...
    def stop(self) -> None: ...


class IpamSubsystem(Subsystem):
    """The allocator and the API's service for addresses. Requires an address range in the options.

    Built in two steps, because the networks need the allocator, and the service needs the networks.
    """

    def __init__(
        self,
        context: RouterContext,
        journal: SqliteJournal,
        peers: PeersSubsystem,
        exposures: ExposureManager,
        names: NameRecordService | None,
        on_rejoined: Callable[[], None],
    ) -> None:
        options = context.options
        assert options.address_range is not None and options.default_subnet is not None
        self._context = context
        self._journal = journal
        self._is_restoring = False
        self._contacts = peers.contacts
        self._effects = LeaseEffects(context, peers, exposures, names, on_rejoined)
        setup = options.first_ring
        if joins_existing_mesh(context.store):
            setup = replace(setup, seeds=(), is_observer=True)
        self.allocator = Allocator(
            AddressPool(context.name, options.address_range.network, journal, journal.load()),
            Election(
                NodeId(context.name, context.uid),
                setup,
                list_targets=peers.targets.wanted,
                count_hosts=context.node.count_hosts,
                count_voters=lambda: self.founding.count_voters(),
            ),
            nickname=options.nickname,
            default_subnet=options.default_subnet,
            directory=context.node,
            rng=random.Random(context.uid + 2),
            refusal=peers.guard.refusal,
            build_parts=self._build_parts,
            to_unix=context.to_unix,
        )
        self.founding: Founding = Founding(
            context.node,
            self.allocator,
            context.store,
            setup=setup,
            is_ephemeral=options.lease_s > 0,
            list_targets=peers.targets.wanted,
        )
        self.channels = {
            merge_messages.CHANNEL: self.merging,  # its status must precede the ring
            messages.CHANNEL: self.allocator.exchange,
            lease_messages.CHANNEL: self.leases,
            founding.CHANNEL: self.founding,
        }
        self.stored_channels = self.channels.keys()
        self.timers = (self.founding, self.merging, self.allocator, self.leases)
        self.address_space = AddressSpace(
            list_available=self.allocator.peers.list_available,
            count_free=lambda part: self.service.count_free(part),
            find_owner=lambda address: self.allocator.ring.owner_of(address),
            list_owners=self.allocator.peers.other_owners,
            is_owner_away=self.allocator.peers.is_owner_away,
            is_reachable=self.allocator.peers.is_reachable,
            label=self.allocator.peers.name_of,
            networks_changed=lambda: self.service.networks_changed(),
        )

    def _build_parts(self, allocator: Allocator) -> tuple[Leases, Merging, Reserves]:
        context = self._context
        self.merging = Merging(context.node, allocator, context.store, random.SystemRandom())
        self._reserves = Reserves(
            context.name,
            allocator,
            is_observer=context.options.first_ring.is_observer,
            count_peers=lambda: len(context.node.map_uids()),
        )
        self.leases = Leases(
            name=context.name,
            seconds=context.options.lease_s,
            allocator=allocator,
            store=self._journal,
            uptime=context.clock,
            is_known=context.node.is_known,
            is_reachable=allocator.peers.is_reachable,
            is_refused=lambda name: bool(self._contacts.find_refusal(name)),
            listener=self._effects,
        )
        return self.leases, self.merging, self._reserves

    def create_service(self, networks: NetworksSubsystem) -> AllocatorService:
        self._networks = networks.channel
        self.service: AllocatorService = AllocatorService(
            self.allocator,
            self._context.clock,
            self._context.pump.run_for_caller,
            list_networks=lambda: networks.channel.networks.values(),
            find_hazard=networks.hazards.find,
            find_refusal=self._contacts.find_refusal,
        )
        return self.service

    def list_watched(self) -> set[PeerName]:
        """The peers that are reported while they are unreachable."""
        return self.allocator.peers.other_owners() | self.leases.hosts()

    def select_informed(self, neighbours: Collection[PeerName]) -> Collection[PeerName]:
        """The peers that can do without our ring for a while."""
        return self.allocator.peers.other_owners()

    def rejoin(self) -> bool:
        """Accept a takeover or another ring; False if there is nothing to accept."""
        return self.allocator.rejoin(self._context.clock())

    def restore_nicknames(self) -> None:
        self.allocator.peers.learn_nicknames(self._contacts.nicknames())

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        nicknames = self._contacts.nicknames()
        self.allocator.peers.learn_nicknames({name: nicknames[name] for name in names if name in nicknames})
        self.allocator.peers.forget(names)

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self.allocator.peers.silent = silent

    def add_to(self, report: Report) -> None:
        report["IPAM"] = report_addresses(self.allocator)
        add_leases(report["IPAM"], self.leases)
        if reserves := self._list_reserves():
            report["IPAM"]["Reserves"] = reserves

    def _list_reserves(self) -> list[Reserve]:
        """This host's reserves on the automatic network and on the shared ones."""
        views = self._reserves.view()
        default = self.allocator.default_subnet.subnet
        rows = [(MESH_NETWORK, str(default), default)]
        for name, network in sorted(self._networks.networks.items()):
            if not network.is_removed:
                rows.append((name, network.subnet, network.reserved_range or network.reserved))
        return [
            {
                "Network": name,
                "Subnet": subnet,
                "Free": view.free,
                "Minimum": view.minimum,
                "IsRefilling": view.is_refilling,
            }
            for name, subnet, part in rows
            if (view := views.get(part))
        ]

    async def start(self) -> None:
        is_restored = self._journal.is_restored()
        await self.service.unrecorded.start(is_new_database=self._journal.is_new, is_restored=is_restored)
        # The plugin claims these too, but a peer could be granted them before it has started.
        for cidr in await asyncio.to_thread(list_isolated_endpoints) if is_restored else ():
            with suppress(RouterError, StoreError):
                await self.service.claim(
                    format_address(cidr.address), cidr, is_in_use=True, is_container=False
                )
        self._is_restoring = is_restored

    def on_dialling(self) -> None:
        self.service.unrecorded.start_wait_timeout()

    def before_commit(self) -> None:
        self.founding.settle(self._context.clock())
        if self._is_restoring:
            self.allocator.end_wait_if_alone(self._context.clock())
            if not self.allocator.is_waiting_for_peer:
                self._is_restoring = False
                self._journal.end_restoration()
                self.allocator.pool.end_restoration()

    def after_commit(self) -> None:
        self.service.deliver()

    async def leave(self) -> None:
        self.founding.leave()
        await self.service.leave()
        await asyncio.sleep(_LAST_GOSSIP_S)

    def stop(self) -> None:
        self.service.cancel_all()
