"""Builds, starts and stops the connections to other routers."""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Collection, Mapping, Set
from dataclasses import replace
from typing import Protocol

from weave_cli.base.host_port import join_host_port
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.tasks import run_until
from weave_cli.host.system.host_names import refresh_copies
from weave_cli.host.system.own_addresses import find_default_source, find_source
from weave_cli.net.addresses import is_in_subnets, is_ipv6
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.mesh import whereabouts
from weave_cli.router.mesh.node import OTHER_ADDRESS_FEATURE, SOURCE_ADDRESS_FEATURE
from weave_cli.router.peers import inquiry_messages
from weave_cli.router.peers.admission import AllowedSources
from weave_cli.router.peers.configured_peers import ConfiguredPeers
from weave_cli.router.peers.inquiries import InquiryService
from weave_cli.router.peers.listen_address import ListenAddress
from weave_cli.router.peers.mesh_runner import MeshRunner
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.peers.peer_contacts import PeerContacts
from weave_cli.router.peers.peer_finder import PeerFinder
from weave_cli.router.peers.peer_link import Introduction
from weave_cli.router.peers.port_change import follow_port_change
from weave_cli.router.peers.reachability_monitor import ReachabilityMonitor
from weave_cli.router.wire.intro import Features


class PeerListener(Protocol):
    """What the connections need from the rest of the router. Router implements it."""

    def list_watched(self) -> Collection[PeerName]: ...
    def is_invited(self) -> bool: ...
    def peers_forgotten(self, names: frozenset[PeerName]) -> None: ...
    def set_silent(self, silent: frozenset[PeerName]) -> None: ...


class PeersSubsystem(Subsystem):
    """Builds, starts and stops the connections to other routers.

    Starts in steps, between which the router starts other subsystems: `check_name`, `resolve_targets`,
    `guard_ports` and `start`.
    """

    def __init__(
        self,
        context: RouterContext,
        passwords: tuple[bytes, bytes | None] | None,
        datapath: DataPathSubsystem,
        router: PeerListener,
    ) -> None:
        """passwords: the new one, and the old one during a change; None without encryption."""
        options = context.options
        node = context.node
        store = context.store
        clock = context.clock
        self._context = context
        self._datapath = datapath
        self._rng = random.SystemRandom()
        self.is_listening = False
        self._is_stopping = False
        follow_port_change(store, options)
        self.guard = NameGuard(context.name, context.uid, store, clock, context.to_unix)
        self.contacts = PeerContacts(
            store, clock, node.is_known, router.list_watched, node.rejections.current, context.to_unix
        )
        self.listen_address = ListenAddress(options.host, self._dial_again)
        self.targets = ConfiguredPeers(
            node,
            store,
            clock,
            context.pump.run,
            refresh_resolver=refresh_copies if options.follows_host_names else None,
        )
        self.finder = PeerFinder(context, self.targets, router.is_invited)
        #: None with a password, which admits a host at any address.
        self._admission: AllowedSources | None = None
        if passwords is None:
            self._admission = AllowedSources(
                context,
                lambda: self.contacts.list_remembered() | self.finder.list_remembered(),
                datapath.core,
            )
        self.runner = MeshRunner(
            node,
            datapath.core.connections,
            introduction=self._make_introduction(passwords),
            port=options.port,
            guard=self.guard,
            contacts=self.contacts,
            clock=clock,
            pump=context.pump.run,
            trusts=self.trusts,
            on_forgotten=router.peers_forgotten,
            on_ipv6=datapath.ipv6.announce,
        )
        datapath.core.connections.report_to(
            on_established=self.runner.overlay_established,
            on_failed=self.runner.overlay_failed,
            send_control=self.runner.send_control,
        )
        self.monitor = ReachabilityMonitor(
            context, self.runner, datapath.core, list_owners=router.list_watched, on_change=router.set_silent
        )
        self.inquiries = InquiryService(context)
        self.channels = {inquiry_messages.CHANNEL: self.inquiries, whereabouts.CHANNEL: self.finder.channel}
        self.timers = (self.contacts, self.finder)

    async def check_name(self, stopping: asyncio.Event) -> None:
        """Load the targets, and find out whether this host is a copy of another one."""
        options = self._context.options
        await run_until(stopping, self.listen_address.wait_for_interface())
        if self._context.resumes:
            self.targets.restore(options.peers)
        else:
            self.targets.expect(options.peers)
        await run_until(stopping, self.guard.start(self.runner.transport.dial, options.port))

    async def resolve_targets(self, stopping: asyncio.Event) -> None:
        """Resolve the peers given at a first launch. Raises UsageError if a name does not resolve."""
        await run_until(stopping, self.targets.start(self._context.options.peers))

    async def guard_ports(self) -> None:
        """Keep strangers from the UDP ports. Must precede the start of the data path, which opens them."""
        if self._admission:
            await self._admission.start()

    async def start(self, stopping: asyncio.Event) -> None:
        """Accept and dial peers. Requires a running data path."""
        await self.runner.transport.listen(self._datapath.core.ipv6_error)
        self.is_listening = True
        self.listen_address.start()
        if self._context.resumes:
            await run_until(stopping, self.targets.resume())

    def stop_timers(self) -> None:
        self._is_stopping = True
        self.listen_address.stop()
        self.targets.stop()
        self.finder.stop()
        self.monitor.stop()
        self.guard.stop()
        if self._admission:
            self._admission.stop()

    async def stop(self) -> None:
        await self.runner.transport.stop()

    def settle(self) -> None:
        """Process pending events. Sends nothing, because the journal is not committed yet."""
        if self.is_listening:
            self.finder.settle()
            self.runner.settle()
            self.monitor.watch()
        self.contacts.settle()
        if self._admission:
            self._admission.settle()

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        if not self._is_stopping:  # the next run expects the neighbours that this host is leaving
            self.contacts.forgotten(names)

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self.contacts.set_silent(silent)
        if self._datapath.ipv6.is_in_use:  # otherwise a short outage could move an IPv4 mesh to IPv6
            self._context.node.fail_over(silent, self._context.clock())
            asyncio.get_running_loop().call_soon(self._context.pump.run)

    def set_revoked(self, names: Set[PeerName]) -> None:
        """Stop expecting these hosts to return."""
        self.monitor.revoked = names
        self.contacts.revoked = names
        self.finder.set_revoked(names)

    def find_udp_source(self, conn_id: int) -> str:
        """The second address from which a neighbour sends UDP, if only its sleeve is admitted from there."""
        return self._admission.udp_sources.find_address(conn_id) if self._admission else ""

    def trusts(self, remote_ip: str) -> bool:
        return is_in_subnets(remote_ip, self._context.options.trusted_subnets)

    def _make_introduction(self, passwords: tuple[bytes, bytes | None] | None) -> Introduction:
        """With a password, each connection gets its own key pair."""
        options = self._context.options
        plain = Introduction(
            features=self._make_features,
            admits=lambda ip: self._admission is None or self._admission.admits(ip),
            list_expected=lambda ip: self._admission.list_expected(ip) if self._admission else (),
            host=options.host,
            lowest_version=options.lowest_protocol_version,
        )
        if passwords is None:
            return plain
        from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

        password, old_password = passwords
        return replace(
            plain,
            make_secret=lambda: Secret(password, os.urandom(KEY_SIZE), old_password),
            has_old_password=old_password is not None,
        )

    def _make_features(self, remote_ip: str) -> Features:
        """Our introduction for a new connection."""
        context = self._context
        datapath = self._datapath.core
        return Features(
            name=context.name,
            nickname=context.options.nickname,
            uid=context.uid,
            conn_id=self._rng.randrange(1 << 64),
            short_id=context.node.local_peer.short_id,
            trusted=self.trusts(remote_ip),
            overlays=datapath.connections.overlays,
            extra={
                **datapath.features(),
                **context.node.features(),
                **self.guard.features(),
                **self._other_address_feature(remote_ip),
                **self._source_address_feature(remote_ip),
            },
        )

    def _dial_again(self) -> None:
        self._context.node.retry(self._context.clock())
        self._context.pump.run()

    def _other_address_feature(self, remote_ip: str) -> Mapping[str, str]:
        """Our address in the other IP family, for the neighbour to dial if this family fails."""
        options = self._context.options
        other = find_default_source(ipv6=not is_ipv6(remote_ip)) if options.host in (None, "::") else None
        return {} if other is None else {OTHER_ADDRESS_FEATURE: join_host_port(other, options.port)}

    def _source_address_feature(self, remote_ip: str) -> Mapping[str, str]:
        """For the neighbour to admit our VXLAN packets, if it has dialled another of our addresses."""
        source = find_source(remote_ip) if self._admission else None
        port = self._context.options.port
        return {} if source is None else {SOURCE_ADDRESS_FEATURE: join_host_port(source, port)}
