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
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path
from typing import Any

from weave_cli.base.clock import read_steady, steady_to_unix
from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.password_file import read_password_file, split_passwords
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.base.secret_files import DATABASE_FILE
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.host.system.discovery_directory import find_settings_directory
from weave_cli.net.addresses import split_target
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.backup import Backup, restore_backup
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.dns.server.sockets import RESTART_MARKER
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.echo.responder import Responder
from weave_cli.router.expose.subsystem import ExposeSubsystem
from weave_cli.router.http.discovery_server import DiscoveryServer
from weave_cli.router.http.subsystem import ApiSubsystem
from weave_cli.router.identity import choose_name, keep_shared_range
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.subsystem import IpamSubsystem, NoIpam
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.networks.subsystem import NetworksSubsystem
from weave_cli.router.peers.name_history import replace_name
from weave_cli.router.peers.subsystem import PeersSubsystem
from weave_cli.router.placements.subsystem import PlacementSubsystem
from weave_cli.router.pump import Pump
from weave_cli.router.reporting import make_report
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import RejoinResult
from weave_cli.store.database import Store

log = logging.getLogger(__name__)


class Router:
    """The router, assembled from its subsystems. Implements the API's RouterService.

    A subsystem's constructor takes the subsystems that it depends on. For calls in the other direction,
    this class implements PeerListener and MtuUsers.
    """

    def __init__(self, options: RouterOptions) -> None:
        # First, so that a bad password file is reported before the database is changed.
        file = options.password_file
        passwords = None if file is None else split_passwords(read_password_file(file))
        if backup_directory := find_settings_directory():
            restore_backup(backup_directory, Path(options.state_directory))
        store = Store(Path(options.state_directory) / DATABASE_FILE)
        journal = SqliteJournal(store)
        self._backup = Backup(backup_directory, store, journal) if backup_directory else None
        self._context = context = self._make_context(options, store, journal)
        options = context.options
        self.is_ready = False
        self._rejoins = 0

        self._datapath = datapath = DataPathSubsystem(context, self)
        self.ipv6_subnets = datapath.ipv6_subnets
        self.exposures = datapath.exposures
        self.isolated_networks = datapath.core.isolated_networks

        self._dns: DnsSubsystem | None = None
        if options.dns_listen is not None:
            self._dns = DnsSubsystem(context, options.dns_listen, redirect=datapath.core.upkeep.redirect_dns)
        self.names = self._dns.service if self._dns else None

        self._peers = peers = PeersSubsystem(context, passwords, datapath, self)
        ipam = None
        if options.address_range is not None:
            ipam = IpamSubsystem(context, journal, peers, self.exposures, self.names, self._on_rejoined)
        self._ipam: IpamSubsystem | NoIpam = ipam or NoIpam()
        self._allocator = ipam.allocator if ipam else None
        networks = NetworksSubsystem(context, datapath, self._dns, peers.inquiries, self._ipam.address_space)
        self._shared_networks = networks
        self.networks = networks.directory
        self.network_status = networks.status
        self.addresses = self._ipam.create_service(networks)

        self.members = None
        if passwords is not None:
            from weave_cli.router.members.subsystem import MembersSubsystem  # loads the cryptography library

            self.members = MembersSubsystem(context, passwords, peers, datapath, ipam)
        self.discovery = DiscoverySubsystem(context, peers.monitor, DiscoveryServer)
        self.expose = ExposeSubsystem(context, datapath, networks, self.addresses, self._dns)
        self.placements = PlacementSubsystem(context, self._list_owners, self._has_containers)
        self._responder = Responder(context, datapath, self.networks, self.addresses, self.names)
        self._api = ApiSubsystem(options, self)

        self._subsystems = self._list_subsystems()
        for subsystem in self._subsystems:
            self._register(subsystem)
        peers.contacts.restore()  # it needs the owners of addresses
        self._ipam.restore_nicknames()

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
            resumes=RESTART_MARKER.exists() or options.resumes,
            clock=read_steady,
            to_unix=steady_to_unix,
            store=store,
            node=node,
            pump=Pump([node], read_steady, self._settle),
            limit=NetworkLimit(options.only_networks),
        )

    def _list_subsystems(self) -> list[Subsystem]:
        """The subsystems that are on, in the order of their channels, timers and keys in the report.

        Two parts are listed on their own, because their channels are not next to those of their subsystems.
        """
        subsystems = (
            self._peers.guard,
            self._ipam,
            self._dns,
            self.discovery if self._dns else None,
            self.expose,
            self._responder,
            self._datapath,
            self._shared_networks,
            self._datapath.mac_withdrawal,
            self.placements,
            self.members,
            self._peers,  # after the allocator, which takes the nicknames of forgotten peers from it
        )
        return [subsystem for subsystem in subsystems if subsystem]

    def _register(self, subsystem: Subsystem) -> None:
        for name, gossiper in subsystem.channels.items():
            self._context.node.open_channel(name, gossiper)
        for source in subsystem.timers:
            self._context.pump.add_timer_source(source)
        self._peers.inquiries.handlers.update(subsystem.inquiry_topics)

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
        await self._peers.guard_ports()
        await self._datapath.start()
        if self._dns and not resumes:
            await self._dns.start()
        await self.expose.start()
        self._shared_networks.start()
        self._ipam.on_dialling()
        await self._peers.start(stopping)
        self.placements.start()
        with contextlib.suppress(OSError):
            RESTART_MARKER.touch()
        self.is_ready = True
        self._context.pump.run()

    async def stop(self) -> None:
        """Stop all subsystems, also after a failed start. Containers stay connected to each other."""
        self._shared_networks.stop()
        self.placements.close()
        await self.expose.stop()
        await self.discovery.stop()
        if self._dns:
            self._dns.save()
        self._responder.close()
        self._datapath.stop_timers()
        self._peers.stop_timers()
        if self.members:
            self.members.stop()
        self._ipam.stop()
        await self._api.stop()
        # Before the connections: closing them would remove forwarding entries that containers still use.
        await self._datapath.stop()
        if self._dns:  # it would also remove the other hosts' names
            await self._dns.stop()
        await self._peers.stop()
        self._context.pump.stop()
        if self._backup:
            self._backup.stop()
        self._context.store.close()

    # RouterService

    @property
    def instance(self) -> str:
        """Changes at each start and rejoin, so that clients register their names again."""
        return str(self._context.uid + self._rejoins)

    def _on_rejoined(self) -> None:
        self._rejoins += 1
        self._api.clients.end_registrations()

    def report(self) -> Report:
        report = make_report(self._context, self._peers, self._datapath, is_ready=self.is_ready)
        for subsystem in self._subsystems:
            subsystem.add_to(report)
        if storage := self._context.store.find_warning() or (self._backup and self._backup.find_warning()):
            report["Storage"] = storage
        return report

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        self._peers.finder.forget(peers)
        errors = await self._peers.targets.connect(peers, replace=replace)
        if not errors:
            self._context.pump.confirm()
        return errors

    def forget(self, peers: Sequence[str]) -> None:
        self._peers.finder.forget(peers)
        self._peers.targets.forget(peers)
        for peer in peers:
            with contextlib.suppress(UsageError):
                self._datapath.core.connections.expel_host(split_target(peer)[0])
        self._context.pump.confirm()

    async def inquire(self, want: str, about: Sequence[str] = ()) -> list[Mapping[str, Any]]:
        responses = await self._peers.inquiries.ask_all(want, about)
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
            context.pump.confirm()
            return RejoinResult.RENAMED
        if not self._ipam.rejoin():
            return RejoinResult.NOTHING
        context.node.retry(context.clock())
        context.pump.confirm()
        return RejoinResult.ACCEPTED

    async def leave(self) -> None:
        self._peers.finder.channel.leave()
        self._context.pump.run()
        if self.members:
            self.members.leave()
        await self._ipam.leave()

    # The pump's step

    def _settle(self) -> None:
        """Process events, commit the journal, then send responses and messages. Raises StoreError."""
        if self.members:
            self.members.settle()
        self._ipam.before_commit()
        self.placements.settle()  # before the peers, which take up the messages that it queues
        self._peers.settle()
        if self._dns and self._allocator:
            self._dns.services.drop_removed_hosts(self._allocator.ring.owners)
            self._dns.records.release_removed_hosts(self._allocator.ring.owners)
        try:
            self._context.store.commit()
        except StoreError:
            self._send_without_commit()
            raise
        finally:
            if self._backup:
                self._backup.update()
        self._ipam.after_commit()
        self._peers.runner.send_all()

    def _send_without_commit(self) -> None:
        """Keep up the routes, names and listings of running containers.

        A host that owns no addresses may lack the ring. If it saw our topology without the ring, it would
        take us for a router without an allocator, and divide the range again.
        """
        peers = self._ipam.select_informed(self._context.node.local_peer.linked)
        withheld = {name for subsystem in self._subsystems for name in subsystem.stored_channels}
        self._peers.runner.send_some(peers, withheld=withheld)

    # What the placements need from subsystems that may be off

    def _list_owners(self) -> Collection[PeerName]:
        return self._allocator.ring.owners() if self._allocator else ()

    def _has_containers(self, project: str, service: str) -> bool:
        listed = self._dns.records.table.services.by_host.get(self._context.name, ()) if self._dns else ()
        return any((each.project, each.name) == (project, service) and each.networks for each in listed)

    # PeerListener and MtuUsers

    def list_watched(self) -> Collection[PeerName]:
        return self._ipam.list_watched()

    def is_invited(self) -> bool:
        return self.members is not None and self.members.is_invited()

    def has_mtu_keeper(self) -> bool:
        return self._api.clients.has_mtu_keeper()

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        for subsystem in self._subsystems:
            subsystem.peers_forgotten(names)

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        for subsystem in self._subsystems:
            subsystem.set_silent(silent)
