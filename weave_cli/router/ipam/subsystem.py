"""Builds, starts and stops address allocation."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from weave_cli.base.names import MESH_NETWORK, PeerName
from weave_cli.net.network_definition import Definition
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.ipam.allocator import Allocator
from weave_cli.router.ipam.ephemeral import LeaseEffects
from weave_cli.router.ipam.founding import Founding
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.leases import Leases
from weave_cli.router.ipam.merging import Merging
from weave_cli.router.ipam.reserves import Reserves
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.hazards import Hazard
from weave_cli.router.peers.name_history import joins_existing_mesh
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router_api.report.ipam import Reserve


class IpamSubsystem:
    """The allocator and the API's service for addresses. Requires an address range in the options."""

    def __init__(
        self,
        context: RouterContext,
        journal: SqliteJournal,
        peers: PeersSubsystem,
        *,
        exposures: ExposureManager,
        names: NameRecordService | None,
        list_networks: Callable[[], Iterable[Definition]],
        find_hazard: Callable[[int, int], Hazard | None],
    ) -> None:
        options = context.options
        assert options.address_range is not None and options.default_subnet is not None
        self._journal = journal
        setup = options.first_ring
        if joins_existing_mesh(context.store):
            setup = replace(setup, seeds=(), is_observer=True)
        self.allocator = Allocator(
            name=context.name,
            uid=context.uid,
            nickname=options.nickname,
            whole=options.address_range.network,
            default_subnet=options.default_subnet,
            setup=setup,
            journal=journal,
            saved=journal.load(),
            directory=context.node,
            rng=random.Random(context.uid + 2),
            refusal=peers.guard.refusal,
            list_targets=peers.targets.wanted,
            count_hosts=context.node.count_hosts,
            count_voters=lambda: self.founding.count_voters(),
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
        self.merging = Merging(context.node, self.allocator, context.store, random.SystemRandom())
        self._reserves = Reserves(
            context.name,
            self.allocator,
            is_observer=options.first_ring.is_observer,
            count_peers=lambda: len(context.node.map_uids()),
        )
        self.effects = LeaseEffects(context, peers, exposures, names)
        self.leases = Leases(
            name=context.name,
            seconds=options.lease_s,
            allocator=self.allocator,
            store=journal,
            uptime=context.clock,
            is_known=context.node.is_known,
            is_reachable=self.allocator.is_reachable,
            is_refused=lambda name: bool(peers.contacts.find_refusal(name)),
            listener=self.effects,
        )
        self.allocator.merging = self.merging
        self.allocator.reserves = self._reserves
        self.allocator.lease = self.leases
        self.service = AllocatorService(
            self.allocator,
            context.clock,
            context.pump.run_for_caller,
            list_networks=list_networks,
            find_hazard=find_hazard,
            find_refusal=peers.contacts.find_refusal,
        )

    def list_watched(self) -> set[PeerName]:
        """The peers that are reported while they are unreachable."""
        return self.allocator.other_owners() | self.leases.hosts()

    def report_reserves(self, networks: Mapping[str, Definition]) -> list[Reserve]:
        """This host's reserves on the automatic network and on these ones."""
        views = self._reserves.view()
        default = self.allocator.default_subnet.subnet
        rows = [(MESH_NETWORK, str(default), default)]
        for name, network in sorted(networks.items()):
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
        await self.service.recovery.start(is_new_database=self._journal.is_new)

    def stop(self) -> None:
        self.service.cancel_all()
