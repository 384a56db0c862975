"""Assembles the router from its subsystems, and defines the order in which they start and stop.

Everything except the DNS loop and netlink runs in the event loop's thread. After each event the journal is
committed before any response or message is sent, so a power failure cannot undo what others have seen. While
commits fail, only the messages that promise nothing about the disk are sent.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.clock import read_steady, steady_to_unix
from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.net.addresses import split_target
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.mtu.channel import CHANNEL as MTU_CHANNEL
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.datapath.withdrawals import CHANNEL as WITHDRAWAL_CHANNEL
from weave_cli.router.discovery.messages import CHANNEL as DISCOVERY_CHANNEL
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.dns.records.messages import CHANNEL as RECORD_CHANNEL
from weave_cli.router.dns.registry.registry import CHANNEL as NAME_CHANNEL
from weave_cli.router.dns.registry.registry import CHANNEL6 as NAME_CHANNEL6
from weave_cli.router.dns.server.sockets import SENTINEL
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.echo.responder import Responder, responder_label
from weave_cli.router.expose.subsystem import ExposeSubsystem
from weave_cli.router.http.discovery_server import DiscoveryServer
from weave_cli.router.http.subsystem import ApiSubsystem
from weave_cli.router.identity import choose_name, keep_shared_range
from weave_cli.router.ipam.founding import CHANNEL as FOUNDING_CHANNEL
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.lease_messages import CHANNEL as LEASE_CHANNEL
from weave_cli.router.ipam.merge_messages import CHANNEL as MERGE_CHANNEL
from weave_cli.router.ipam.messages import CHANNEL as ADDRESS_CHANNEL
from weave_cli.router.ipam.subsystem import IpamSubsystem
from weave_cli.router.mesh.ipv6_notice import CHANNEL as IPV6_CHANNEL
from weave_cli.router.mesh.name_conflicts import CHANNEL as CONFLICT_CHANNEL
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.mesh.whereabouts import CHANNEL as WHEREABOUTS_CHANNEL
from weave_cli.router.networks.channel import CHANNEL as NETWORK_CHANNEL
from weave_cli.router.networks.host_reports import CHANNEL as NETWORK_HOST_CHANNEL
from weave_cli.router.networks.status import NETWORK_STATE
from weave_cli.router.networks.subsystem import (
    FREE_BLOCKS,
    NetworksSubsystem,
    report_free_blocks,
    survey_blocks,
)
from weave_cli.router.peers.inquiries import InquiryService, report_facts, report_in_use
from weave_cli.router.peers.inquiry_messages import CHANNEL as INQUIRY_CHANNEL
from weave_cli.router.peers.inquiry_messages import FACTS, RESPONDER, RESPONDER_DONE, SEEN
from weave_cli.router.peers.name_history import replace_name
from weave_cli.router.peers.subsystem import PeersSubsystem, make_introduction
from weave_cli.router.pump import Pump
from weave_cli.router.reporting import add_leases, make_report, report_addresses, report_names
from weave_cli.router.store.database import Store
from weave_cli.router_api.exposures import EXPOSED
from weave_cli.router_api.report.duplicate_addresses import IN_USE
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import RejoinResult

if TYPE_CHECKING:
    from weave_cli.router.members.subsystem import MembersSubsystem

log = logging.getLogger(__name__)

#: Time for the last broadcast to be sent before the client that called `leave` stops the router.
_LAST_GOSSIP_S: Final = 0.3


class Router:
    """The router, assembled from its subsystems. Implements the API's RouterService.

    A subsystem's constructor takes the subsystems that it depends on. Calls in the other direction go through
    this class's callbacks, none of which runs during construction.
    """

    def __init__(self, options: RouterOptions) -> None:
        # First, so that a bad password file is reported before the database is changed.
        introduction = make_introduction(options, lambda remote_ip: self._peers.make_features(remote_ip))
        store = Store(Path(options.state_directory) / "weave.db")
        journal = SqliteJournal(store)
        self._context = context = self._make_context(options, store, journal)
        options = context.options
        self.is_ready = False
        self.ipv6_subnets = Ipv6Subnets(
            is_on=options.ipv6 or options.ipv6_subnet is not None,
            default=options.default_subnet,
            chosen=options.ipv6_subnet,
        )

        self._datapath = DataPathSubsystem(context, self.ipv6_subnets)
        datapath = self._datapath.core
        self._dns: DnsSubsystem | None = None
        if options.dns_listen is not None:
            self._dns = DnsSubsystem(context, options.dns_listen, redirect=datapath.upkeep.redirect_dns)
        self._peers: PeersSubsystem = PeersSubsystem(
            context,
            introduction,
            self._datapath,
            list_owners=lambda: self._ipam.list_watched() if self._ipam else (),
            is_invited=self._is_invited,
            on_forgotten=self._on_forgotten,
            on_silence_change=self._on_silence_change,
        )
        self._shared_networks = NetworksSubsystem(
            context,
            datapath,
            self._dns,
            survey=lambda: survey_blocks(self._inquiries, options.address_range, context.node.nickname_of),
            list_available=lambda: self._ipam.allocator.list_available() if self._ipam else [],
            ask=lambda want, about, peers: self._inquiries.ask_all(want, about, peers),
            ask_self=lambda want, about: self._inquiries.respond(want, about),
            find_owner=lambda address: self._ipam.allocator.ring.owner_of(address) if self._ipam else None,
            count_free=lambda part: self._ipam.service.count_free(part) if self._ipam else 0,
            is_owner_away=lambda: self._ipam is not None and self._ipam.allocator.is_owner_away(),
            list_owners=lambda: self._ipam.allocator.other_owners() if self._ipam else (),
            is_reachable=lambda peer: self._ipam is not None and self._ipam.allocator.is_reachable(peer),
            label=lambda peer: self._ipam.allocator.name_of(peer) if self._ipam else "",
            on_defined=self._on_network_defined,
        )
        self._ipam: IpamSubsystem | None = None
        if options.address_range is not None and options.default_subnet is not None:
            channel = self._shared_networks.channel
            self._ipam = IpamSubsystem(
                context,
                journal,
                self._peers,
                exposures=self._datapath.exposures,
                names=self._dns.service if self._dns else None,
                list_networks=lambda: channel.networks.values(),
                find_hazard=self._shared_networks.hazards.find,
            )

        #: What these channels say must hold after a power failure, so it never precedes the commit.
        self._stored_channels = {ADDRESS_CHANNEL, FOUNDING_CHANNEL, LEASE_CHANNEL, MERGE_CHANNEL}
        self.members = self._make_members()
        self.addresses = self._ipam.service if self._ipam else None
        self.names = self._dns.service if self._dns else None
        self.discovery = DiscoverySubsystem(context, DiscoveryServer)
        self.exposures = self._datapath.exposures
        self.expose = ExposeSubsystem(
            context, self._datapath, self._shared_networks.channel, self.addresses, self._dns
        )
        self.isolated_networks = datapath.isolated_networks
        self.networks = self._shared_networks.directory
        self.network_status = self._shared_networks.status
        self.expose.on_change = self._shared_networks.monitor.set_exposures

        label = responder_label(context.name, options.nickname)
        self._responder = Responder(
            self.addresses,
            self.names,
            label,
            self.ipv6_subnets,
            self.isolated_networks,
            lambda: [network.key for network in self.networks.networks()],
        )
        self._inquiries: InquiryService = self._make_inquiries()
        self._api = ApiSubsystem(options, self)
        self._link_subsystems()

    def _make_context(self, options: RouterOptions, store: Store, journal: SqliteJournal) -> RouterContext:
        rng = random.SystemRandom()
        uid = rng.randrange(1, 1 << 64)
        options = keep_shared_range(options, store, journal)
        name = choose_name(options, store, journal, uid)
        # Before the allocator loads its state: addresses stored under another name are not ours.
        journal.save_peer_name(name)
        node = MeshNode(
            name=name,
            nickname=options.nickname,
            uid=uid,
            short_id=rng.randrange(1 << 12),
            port=options.port,
            discovery=options.discovery,
            connection_limit=options.connection_limit,
            rng=random.Random(uid),
            now=read_steady(),
            to_unix=steady_to_unix,
        )
        return RouterContext(
            options=options,
            name=name,
            uid=uid,
            resumes=SENTINEL.exists() or options.resumes,
            clock=read_steady,
            to_unix=steady_to_unix,
            store=store,
            node=node,
            pump=Pump([node], read_steady, self._settle),
        )

    def _make_members(self) -> MembersSubsystem | None:
        if self._context.options.password_file is None:
            return None
        # These load the cryptography library.
        from weave_cli.router.members.channel import CHANNEL as MEMBER_CHANNEL
        from weave_cli.router.members.subsystem import MembersSubsystem

        self._stored_channels.add(MEMBER_CHANNEL)
        return MembersSubsystem(self._context, self._peers, self._datapath, self._ipam)

    def _make_inquiries(self) -> InquiryService:
        context = self._context
        whole = self._context.options.address_range
        return InquiryService(
            {
                FACTS: lambda _: report_facts([*filter(None, [whole]), *self.networks.subnets()]),
                RESPONDER: self._responder.offer,
                RESPONDER_DONE: self._responder.leave,
                SEEN: lambda _: self._responder.seen(),
                FREE_BLOCKS: lambda _: report_free_blocks(whole),
                EXPOSED: self.expose.respond,
                NETWORK_STATE: self.network_status.respond,
                IN_USE: report_in_use,
            },
            lambda: [peer.name for peer in context.node.peers() if peer.name != context.name],
            context.unix_time,
            context.pump.run,
        )

    def _link_subsystems(self) -> None:
        """Register gossip channels and timers, and restore the state that spans subsystems."""
        node = self._context.node
        pump = self._context.pump
        contacts = self._peers.contacts
        contacts.restore()
        node.open_channel(CONFLICT_CHANNEL, self._peers.guard.conflicts)
        if self._ipam:
            self._ipam.allocator.learn_nicknames(contacts.nicknames())
            node.open_channel(MERGE_CHANNEL, self._ipam.merging)  # its status must precede the ring
            node.open_channel(ADDRESS_CHANNEL, self._ipam.allocator)
            node.open_channel(LEASE_CHANNEL, self._ipam.leases)
            node.open_channel(FOUNDING_CHANNEL, self._ipam.founding)
            pump.add_timer_source(self._ipam.founding)
            pump.add_timer_source(self._ipam.merging)
            pump.add_timer_source(self._ipam.allocator)
            pump.add_timer_source(self._ipam.leases)
        if self._dns:
            node.open_channel(NAME_CHANNEL, self._dns.registry)
            node.open_channel(NAME_CHANNEL6, self._dns.registry.ipv6)
            node.open_channel(RECORD_CHANNEL, self._dns.records)
            node.open_channel(DISCOVERY_CHANNEL, self.discovery)
            self.discovery.use_monitor(self._peers.monitor)
            pump.add_timer_source(self._dns.registry)
            pump.add_timer_source(self._dns.records)
        node.open_channel(IPV6_CHANNEL, self._datapath.ipv6)
        node.open_channel(MTU_CHANNEL, self._datapath.mtu.channel)
        self._datapath.mtu.list_owners = lambda: self._ipam.list_watched() if self._ipam else ()
        self._datapath.mtu.has_proxy = self._api.clients.has_proxy
        node.open_channel(NETWORK_HOST_CHANNEL, self._shared_networks.monitor.reports)
        node.open_channel(NETWORK_CHANNEL, self._shared_networks.channel)
        node.open_channel(WITHDRAWAL_CHANNEL, self._datapath.mac_withdrawal.channel)
        node.open_channel(INQUIRY_CHANNEL, self._inquiries)
        node.open_channel(WHEREABOUTS_CHANNEL, self._peers.finder.channel)
        pump.add_timer_source(contacts)
        pump.add_timer_source(self._peers.finder)

    # Lifecycle

    async def start(self, stopping: asyncio.Event) -> None:
        """Serve the API as early as is safe, then set up the host's network, then connect to peers.

        Returns early if `stopping` is set during the lookup of the peers, which may take long.
        """
        options = self._context.options
        resumes = self._context.resumes
        log.info("our name is %s(%s)", format_peer_name(self._context.name), options.nickname)
        encryption = "via untrusted networks is encrypted" if options.password_file else "is unencrypted"
        log.info("communication between peers %s", encryption)
        # Before any client can request an address: a copy must not allocate those of its original.
        await self._peers.check_name(stopping)
        if self._ipam:
            await self._ipam.start()
        if self._dns:  # without weaveDNS, no container records are put
            await self.discovery.start()
        await self._api.start()
        if self._dns and resumes:  # containers are already sending queries
            await self._dns.start()
        # After the API, because netlink is slow to import.
        await self.expose.recall()
        await self.exposures.recall()
        if self.names:
            await self.names.recall(self.exposures.addresses())
        if not resumes:
            # Before any change to the host: the user may have mistyped a peer.
            await self._peers.resolve_targets(stopping)
            if stopping.is_set():
                return
        await self._datapath.start()
        if self._dns and not resumes:
            await self._dns.start()
        await self.expose.start()
        self._shared_networks.start()
        if self._ipam:
            self._ipam.service.recovery.limit_wait()
        await self._peers.start(stopping)
        with contextlib.suppress(OSError):
            SENTINEL.touch()
        self.is_ready = True
        self._context.pump.run()

    async def stop(self) -> None:
        """Stop all subsystems, also after a failed start. Containers stay connected to each other."""
        self._shared_networks.stop()
        await self.expose.stop()
        await self.discovery.stop()
        if self._dns:
            self._dns.save()
        self._responder.close()
        self._datapath.stop_timers()
        self._peers.stop_timers()
        if self.members:
            self.members.stop()
        if self._ipam:
            self._ipam.stop()
        await self._api.stop()
        # Before the connections: closing them would remove forwarding entries that containers still use.
        await self._datapath.stop()
        if self._dns:  # it would also remove the other hosts' names
            await self._dns.stop()
        await self._peers.stop()
        self._context.pump.stop()
        self._context.store.close()

    # RouterService

    @property
    def instance(self) -> str:
        return str(self._context.uid + (self._ipam.effects.rejoins if self._ipam else 0))

    def report(self) -> Report:
        report = make_report(self._context, self._peers, self._datapath, is_ready=self.is_ready)
        if self._ipam:
            report["IPAM"] = report_addresses(self._ipam.allocator)
            add_leases(report["IPAM"], self._ipam.leases)
            if reserves := self._ipam.report_reserves(self._shared_networks.channel.networks):
                report["IPAM"]["Reserves"] = reserves
        if self._dns:
            report["DNS"] = report_names(self._dns.registry, self._dns.server, self._dns.records.table)
        if exposures := self.expose.report():
            report["Exposures"] = exposures
        self._shared_networks.add_to(report)
        if mtu := self._datapath.mtu.report():
            report["Router"]["Mtu"] = mtu
        if storage := self._context.store.find_warning():
            report["Storage"] = storage
        if self.members:
            self.members.add_to(report)
        return report

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        self._peers.finder.forget(peers)
        return await self._peers.targets.connect(peers, replace=replace)

    def forget(self, peers: Sequence[str]) -> None:
        self._peers.finder.forget(peers)
        self._peers.targets.forget(peers)
        for peer in peers:
            with contextlib.suppress(UsageError):
                self._datapath.core.connections.expel_host(split_target(peer)[0])

    async def inquire(self, want: str, about: Sequence[str] = ()) -> list[Mapping[str, Any]]:
        responses = await self._inquiries.ask_all(want, about)
        node = self._context.node
        return [
            {"name": format_peer_name(name), "nickname": node.nickname_of(name), "content": content}
            for name, content in responses.items()
        ]

    async def rejoin(self) -> RejoinResult:
        context = self._context
        if original := self._peers.guard.find_original():
            # A copy of the mesh's first host has no other target.
            await self._peers.targets.connect([original], replace=False)
            replace_name(context.store, context.name, random.SystemRandom())
            context.pump.run_for_caller()
            return RejoinResult.RENAMED
        if self._ipam is None or not self._ipam.allocator.rejoin(context.clock()):
            return RejoinResult.NOTHING
        context.node.retry(context.clock())
        context.pump.run_for_caller()
        return RejoinResult.ACCEPTED

    async def leave(self) -> None:
        self._peers.finder.channel.leave()
        self._context.pump.run()
        if self.members:
            self.members.leave()
        if self._ipam:
            self._ipam.founding.leave()
            await self._ipam.service.leave()
            await asyncio.sleep(_LAST_GOSSIP_S)

    # Callbacks of the subsystems

    def _settle(self) -> None:
        """Process events, commit the journal, then send responses and messages. Raises StoreError."""
        if self.members:
            self.members.settle()
        if self._ipam:
            self._ipam.founding.settle(self._context.clock())
        self._peers.settle()
        if self._dns and self._ipam:
            self._dns.services.drop_removed_hosts(self._ipam.allocator.ring.owners)
        try:
            self._context.store.commit()
        except StoreError:
            self._send_without_commit()
            raise
        if self._ipam:
            self._ipam.service.deliver()
        self._peers.runner.send_all()

    def _send_without_commit(self) -> None:
        """Keep up the routes, names and listings of running containers.

        A host that owns no addresses may lack the ring. If it saw our topology without the ring, it would
        take us for a router without an allocator, and divide the range again.
        """
        peers = self._ipam.allocator.other_owners() if self._ipam else self._context.node.local_peer.linked
        self._peers.runner.send_some(peers, withheld=self._stored_channels)

    def _is_invited(self) -> bool:
        members = self.report()["Router"].get("Members", ()) if self.members else ()
        name = format_peer_name(self._context.name)
        return any(member["Name"] == name and member["InvitedBy"] for member in members)

    def _on_forgotten(self, names: Iterable[PeerName]) -> None:
        forgotten = frozenset(names)
        if self._ipam:
            nicknames = self._peers.contacts.nicknames()
            self._ipam.allocator.learn_nicknames(
                {name: nicknames[name] for name in forgotten if name in nicknames}
            )
            self._ipam.allocator.peers_forgotten(forgotten)
        if self._dns:
            self._dns.registry.peers_forgotten(forgotten, self._context.clock())
        self._shared_networks.peers_forgotten(forgotten)
        self._peers.contacts.forgotten(forgotten)

    def _on_silence_change(self, silent: frozenset[PeerName]) -> None:
        self._peers.contacts.set_silent(silent)
        self._datapath.announcer.set_silent(silent)
        self.discovery.set_silent(silent)
        if self.members:
            self.members.silent = silent
        if self._ipam:
            self._ipam.allocator.silent = silent
        if self._dns:
            self._dns.registry.set_silent(silent)
        if self._datapath.ipv6.is_in_use:  # otherwise a short outage could move an IPv4 mesh to IPv6
            self._context.node.fail_over(silent, self._context.clock())
            asyncio.get_running_loop().call_soon(self._context.pump.run)

    def _on_network_defined(self) -> None:
        self._datapath.mtu.update_soon()  # IPv6 needs a minimum
        if self._ipam:
            self._ipam.service.networks_changed()
