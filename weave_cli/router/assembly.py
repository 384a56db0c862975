"""The router put together: mesh, allocator, names, data path and API, and in which order they settle things.

Everything but the DNS loop and netlink runs in the event loop's thread. After each stimulus the journal is
committed, then answers are given and messages sent, so that nobody hears of what a power cut could undo.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.daemon.tasks import unless
from weave_cli.host.system.host_names import renew_copies
from weave_cli.net.addresses import is_in_subnets
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.net.peer_targets import split_target
from weave_cli.router.datapath.datapath import DataPlane
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.mac_withdrawal import MacWithdrawal
from weave_cli.router.datapath.settings import DataPlaneSettings
from weave_cli.router.datapath.withdrawals import CHANNEL as WITHDRAWAL_CHANNEL
from weave_cli.router.dns.server.early_sockets import SENTINEL
from weave_cli.router.echo.responder import Responder
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.mesh.ipv6_notice import CHANNEL as IPV6_CHANNEL
from weave_cli.router.mesh.name_conflicts import CHANNEL as CONFLICT_CHANNEL
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.network_setup import make_networks
from weave_cli.router.networks.subnet_survey import FREE_BLOCKS, survey_blocks, tell_free_blocks
from weave_cli.router.options import Options
from weave_cli.router.peers.address_families import make_ipv6_notice, tell_other_address
from weave_cli.router.peers.address_inquiry import report_in_use
from weave_cli.router.peers.configured_peers import ConfiguredPeers
from weave_cli.router.peers.inquiries import InquiryService, tell_facts
from weave_cli.router.peers.inquiry_messages import CHANNEL as INQUIRY_CHANNEL
from weave_cli.router.peers.inquiry_messages import FACTS, RESPONDER, SEEN
from weave_cli.router.peers.mesh_runner import MeshRunner
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.peers.name_history import replace_name
from weave_cli.router.peers.neighbour_monitor import NeighbourMonitor
from weave_cli.router.peers.peer_contacts import PeerContacts
from weave_cli.router.peers.transport import Transport
from weave_cli.router.pump import Pump
from weave_cli.router.reporting import ReportSources, make_report
from weave_cli.router.services import (
    choose_name,
    make_allocator,
    make_apis,
    make_dns,
    make_introduction,
    make_registry,
    name_responder,
)
from weave_cli.router.shared_range import keep_shared_range
from weave_cli.router.store.database import Store
from weave_cli.router.wire.intro import Features
from weave_cli.router_api.rejoin_contract import Rejoined
from weave_cli.router_api.report.duplicate_addresses import IN_USE
from weave_cli.router_api.report.reports import Report

log = logging.getLogger(__name__)

#: Seconds that a broadcast takes to leave before whoever asked us to leave the mesh ends us.
_LAST_GOSSIP_S: Final = 0.3


class Router:
    """The whole router; plays the API's RouterService."""

    def __init__(self, options: Options) -> None:
        self._options = options
        introduction = make_introduction(options, self._make_features)
        self._rng = random.SystemRandom()
        self._uid = self._rng.randrange(1, 1 << 64)
        self.instance = str(self._uid)
        self.is_ready = False
        self._has_data_path = False
        self._store = Store(Path(options.state_directory) / "weave.db")
        self._options = options = keep_shared_range(options, self._store)
        self._name = choose_name(options, self._store, self._uid)
        # At once: addresses that were stored under another name are not ours.
        self._store.save_peer_name(self._name)
        self._node = MeshNode(
            name=self._name,
            nickname=options.nickname,
            uid=self._uid,
            short_id=self._rng.randrange(1 << 12),
            port=options.port,
            discovery=options.discovery,
            connection_limit=options.connection_limit,
            rng=random.Random(self._uid),
            now=_clock(),
        )
        self._guard = NameGuard(self._name, self._uid, self._store, _clock)
        self._node.open_channel(CONFLICT_CHANNEL, self._guard.conflicts)
        self._allocator = make_allocator(
            options,
            name=self._name,
            uid=self._uid,
            node=self._node,
            store=self._store,
            refusal=self._guard.refusal,
            list_targets=lambda: self._targets.wanted(),
        )
        self._registry = make_registry(options, self._name, self._node)
        self._contacts = PeerContacts(
            self._store,
            _clock,
            self._node.is_known,
            self._list_owners,
            rejections=self._node.rejections.current,
        )
        parts = (self._node, self._allocator, self._registry, self._contacts)
        self._pump = Pump([part for part in parts if part is not None], _clock, self._settle)
        self._resumes = SENTINEL.exists() or options.resumes
        self._ipv6 = make_ipv6_notice(
            options, self._store, resumes=self._resumes, on_first_use=lambda: self._dataplane.use_ipv6()
        )
        self._node.open_channel(IPV6_CHANNEL, self._ipv6)
        self._dataplane = DataPlane(
            DataPlaneSettings(
                name=self._name,
                mesh_port=options.port,
                host=options.host,
                mtu=options.mtu,
                docker_bridge=options.docker_bridge,
                control_address=options.http_address,
                wants_vxlan=options.wants_fastdp,
                clear_sources=None if options.password_file is None else options.trusted_subnets,
                uses_ipv6=self._ipv6.is_in_use,
            ),
            rng=random.Random(self._uid + 1),
        )
        self._runner = MeshRunner(
            self._node,
            self._dataplane.connections,
            _clock,
            self._pump.run,
            self._on_forgotten,
            self._trusts,
            self._guard,
            self._ipv6.announce,
        )
        self._dataplane.connections.report_to(
            on_established=self._runner.overlay_established,
            on_failed=self._runner.overlay_failed,
            send_control=self._runner.send_control,
        )
        self._monitor = NeighbourMonitor(
            self._runner.silences,
            self._node.nickname_of,
            on_silent=self._dataplane.forget_all_macs,
            on_change=self._set_silent,
            while_silent=self._runner.end_lost_connections,
        )
        self._targets = ConfiguredPeers(
            self._node,
            self._store,
            _clock,
            self._pump.run,
            prepare=renew_copies if options.follows_host_names else lambda: None,
        )
        self._contacts.recall()
        if self._allocator:
            self._allocator.learn_nicknames(self._contacts.nicknames())
        self._transport = Transport(self._runner, introduction, time.monotonic, options.port, self._contacts)
        self._runner.transport = self._transport
        self._networks, self.networks = make_networks(
            options,
            self._name,
            node=self._node,
            store=self._store,
            registry=self._registry,
            plane=self._dataplane,
            pump=self._pump,
            clock=_clock,
            survey=lambda: survey_blocks(self._inquiries, options.address_range, self._node.nickname_of),
            is_owner_away=lambda: self._allocator is not None and self._allocator.is_owner_away(),
            on_change=self._networks_changed,
        )
        self._mac_withdrawal = MacWithdrawal(self._name, self._dataplane.forget_macs, self._pump.run)
        self._node.open_channel(WITHDRAWAL_CHANNEL, self._mac_withdrawal.channel)
        self.addresses = (
            AllocatorService(
                self._allocator,
                _clock,
                self._pump.run_for_caller,
                list_networks=lambda: self._networks.networks.values(),
                find_refusal=self._contacts.find_refusal,
            )
            if self._allocator
            else None
        )
        self.ipv6_subnets = Ipv6Subnets(
            is_on=options.ipv6 or options.ipv6_subnet is not None,
            default=options.default_subnet,
            chosen=options.ipv6_subnet,
        )
        self._dns_server, self.names = make_dns(
            options,
            self._registry,
            _clock,
            self._pump.run,
            self._store,
            redirect=self._dataplane.upkeep.redirect_dns,
        )
        self.exposures = ExposureManager(
            self._store, self._dataplane.upkeep.want_exposures, self._pump.run_for_caller, self.ipv6_subnets
        )
        self._responder = Responder(
            self.addresses, self.names, name_responder(self._name, options.nickname), self.ipv6_subnets
        )
        self._inquiries = self._make_inquiries()
        self.isolated_networks = self._dataplane.isolated_networks
        self._apis = make_apis(options, self)

    # Life

    async def start(self, stopping: asyncio.Event) -> None:
        """Answer the API as soon as this host may, then make its network, then meet the others.

        Returns early when it is stopping while the resolver, which may take long, is asked for peers.
        """
        resumes = self._resumes
        log.info("our name is %s(%s)", format_peer_name(self._name), self._options.nickname)
        how = "via untrusted networks is encrypted" if self._options.password_file else "is unencrypted"
        log.info("communication between peers %s", how)
        if resumes:
            self._targets.recall(self._options.peers)
        else:
            self._targets.expect(self._options.peers)
        # Before anybody can ask for an address: a copy must not give out those of its original.
        await unless(stopping, self._guard.begin(self._transport.dial, self._options.port))
        if self.addresses:
            await self.addresses.recovery.start(is_new_database=self._store.is_new)
        for api in self._apis:
            await api.start()
        if self.names and resumes:  # containers are asking already
            await self.names.start()
        # After the API, as netlink takes a while to import.
        await self.exposures.recall()
        if self.names:
            await self.names.recall(self.exposures.addresses())
        if not resumes:
            # Before anything is changed on the host: the operator may have mistyped a peer.
            await unless(stopping, self._targets.begin(self._options.peers))
            if stopping.is_set():
                return
        await self._dataplane.prepare()
        await self._dataplane.open()
        self._mac_withdrawal.start()
        if self.names and not resumes:
            await self.names.start()
        await self._transport.listen(self._dataplane.ipv6_problem)
        self._has_data_path = True
        if resumes:
            await unless(stopping, self._targets.resume())
        with contextlib.suppress(OSError):
            SENTINEL.touch()
        self.is_ready = True
        self._pump.run()

    async def stop(self) -> None:
        """Close everything; containers go on talking to each other."""
        if self.names:
            self.names.save()
        self._targets.stop()
        self._responder.close()
        self._mac_withdrawal.stop()
        self._monitor.stop()
        self._guard.stop()
        if self.addresses:
            self.addresses.cancel_all()
        for api in reversed(self._apis):
            await api.stop()
        # Before the connections: their end must not take the entries away that containers go on using.
        await self._dataplane.close()
        await self._transport.stop()
        self._pump.stop()
        if self.names:
            await self.names.stop()
        self._store.close()

    # What the API asks

    def report(self) -> Report:
        return make_report(
            ReportSources(
                options=self._options,
                name=self._name,
                is_ready=self.is_ready,
                now=_clock(),
                node=self._node,
                targets=self._targets.wanted(),
                dataplane=self._dataplane,
                terminations=self._runner.terminations,
                is_encrypted=self._runner.is_encrypted,
                round_trip_us=self._runner.round_trip_us,
                allocator=self._allocator,
                registry=self._registry,
                dns_server=self._dns_server,
                name_conflicts=self._guard.conflicts.current(_clock()),
                unreachable=self._contacts.unreachable(),
                silent=self._contacts.list_silent(),
                refused=self._contacts.list_refused(),
                old_password_users=self._transport.old_password_users(),
                storage=self._store.find_problem(),
            )
        )

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        return await self._targets.connect(peers, replace=replace)

    def forget(self, peers: Sequence[str]) -> None:
        self._targets.forget(peers)
        for peer in peers:
            with contextlib.suppress(UsageError):
                self._dataplane.connections.expel_host(split_target(peer)[0])

    async def inquire(self, want: str, about: Sequence[str] = ()) -> list[Mapping[str, Any]]:
        answers = await self._inquiries.ask_all(want, about)
        return [
            {"name": format_peer_name(name), "nickname": self._node.nickname_of(name), "content": content}
            for name, content in answers.items()
        ]

    async def rejoin(self) -> Rejoined:
        if original := self._guard.find_original():
            # The copy of a host that was the first of its mesh knows no other one.
            await self._targets.connect([original], replace=False)
            replace_name(self._store, self._name, self._rng)
            self._pump.run_for_caller()
            return Rejoined.RENAMED
        if self._allocator is None or not self._allocator.rejoin(_clock()):
            return Rejoined.NOTHING
        self._node.retry(_clock())
        self._pump.run_for_caller()
        return Rejoined.ACCEPTED

    async def leave(self) -> None:
        if self._allocator:
            self._allocator.leave(_clock())
            self._pump.run()
            await asyncio.sleep(_LAST_GOSSIP_S)

    # What happens by itself

    def _settle(self) -> None:
        """What the node wants, the journal, then answers and messages. Raises StoreError."""
        if self._has_data_path:
            self._runner.settle()
            self._monitor.watch()
        self._contacts.settle()
        self._store.commit()
        if self.addresses:
            self.addresses.deliver()
        self._runner.send_all()

    def _on_forgotten(self, names: Iterable[PeerName]) -> None:
        forgotten = frozenset(names)
        if self._allocator:
            self._allocator.peers_forgotten(forgotten)
        if self._registry:
            self._registry.peers_forgotten(forgotten, _clock())
        self._networks.peers_forgotten(forgotten)
        self._contacts.forgotten(forgotten)

    def _set_silent(self, names: frozenset[PeerName]) -> None:
        self._contacts.set_silent(names)
        if self._registry:
            self._registry.set_silent(names)
        if self._ipv6.is_in_use:  # else a short outage could move a mesh to IPv6
            self._node.fail_over(names, _clock())
            asyncio.get_running_loop().call_soon(self._pump.run)

    def _networks_changed(self) -> None:
        if self.addresses:
            self.addresses.networks_changed()

    def _list_owners(self) -> set[PeerName]:
        return self._allocator.other_owners() if self._allocator else set()

    # What it is made of

    def _trusts(self, remote_ip: str) -> bool:
        """Is that address in one of our trusted subnets?"""
        return is_in_subnets(remote_ip, self._options.trusted_subnets)

    def _make_features(self, remote_ip: str) -> Features:
        return Features(
            name=self._name,
            nickname=self._options.nickname,
            uid=self._uid,
            conn_id=self._rng.randrange(1 << 64),
            short_id=self._node.local_peer.short_id,
            trusted=self._trusts(remote_ip),
            overlays=self._dataplane.connections.overlays,
            extra={
                **self._dataplane.features(),
                **self._node.features(),
                **self._guard.features(),
                **tell_other_address(self._options, remote_ip),
            },
        )

    def _make_inquiries(self) -> InquiryService:
        whole = self._options.address_range
        service = InquiryService(
            {
                FACTS: lambda: tell_facts([*filter(None, [whole]), *self.networks.subnets()]),
                RESPONDER: self._responder.offer,
                SEEN: self._responder.seen,
                FREE_BLOCKS: lambda: tell_free_blocks(whole),
            },
            lambda: [peer.name for peer in self._node.peers() if peer.name != self._name],
            _clock,
            self._pump.run,
            lookups={IN_USE: report_in_use},
        )
        self._node.open_channel(INQUIRY_CHANNEL, service)
        return service


def _clock() -> float:
    """Unix seconds, as gossip carries them."""
    return time.time()
