"""Connects discovery to the mesh, the store and the sockets.

Labels do not travel with the container records: those reach every host and its report. Instead, a host that
serves a network subscribes to each host directly.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import BRIDGE, DISCOVERY_DIRECTORY
from weave_cli.base.errors import HostError, StoreError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel, time_to_tick, wait_for_event
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.system.discovery_directory import find_settings_directory
from weave_cli.host.system.socket_handover import is_handover_served
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.discovery.catalog import Container, merge_listings, qualify_name
from weave_cli.router.discovery.consent import Consent
from weave_cli.router.discovery.messages import CHANNEL, Listing, Message, Subscribe, Topic, decode_message
from weave_cli.router.discovery.publisher import MAX_NETWORKS, Publisher
from weave_cli.router.discovery.readers import Readers
from weave_cli.router.discovery.safeguards import restrict
from weave_cli.router.discovery.shared_labels import list_refusals
from weave_cli.router.discovery.storage import Storage
from weave_cli.router.discovery.subscription import Subscription
from weave_cli.router.discovery.traefik_labels import find_conflicts
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.networks.definitions import check_name
from weave_cli.router.peers.reachability_monitor import ReachabilityMonitor
from weave_cli.router_api.container_records import ContainerRecord
from weave_cli.router_api.discovery import ContainerDetails, DiscoveryStatus
from weave_cli.router_api.discovery_settings import NetworkSettings

log = logging.getLogger(__name__)

_TICK_S: Final = 0.5
#: The pause between two steps, in which a burst of changes is combined.
_DEBOUNCE_S: Final = 0.02
#: When Docker shuts down, the plugin reports the containers' stop signals within this time of our own.
_NOTICE_S: Final = 1.0
#: How long a stopping router waits for those containers. Docker and systemd kill it after 10 s.
_LINGER_S: Final = 6.0
#: How long a Traefik that connects waits for the records of starting containers.
_RECORD_TIMEOUT_S: Final = 15.0


class Server(Protocol):
    """The socket of one network; implemented by DiscoveryServer."""

    @property
    def is_listening(self) -> bool: ...
    def update(self, containers: Mapping[str, Container]) -> None: ...
    async def start(self) -> None: ...
    async def stop(self) -> None: ...


@dataclass(slots=True)
class _Network:
    settings: NetworkSettings
    subscription: Subscription
    server: Server
    served: tuple[Mapping[PeerName, Listing], Mapping[PeerName, Listing], Set[str]] | None = None
    """The current listings, the held ones and the used labels from which `containers` was built."""
    containers: Mapping[str, Container] = field(default_factory=dict)
    nicknames: dict[PeerName, str] = field(default_factory=dict)
    """The nicknames of the hosts that sent a listing. The mesh forgets that of a stopped router."""


class DiscoverySubsystem(Subsystem, Gossiper):
    """Publishes this host's containers, and serves the networks for which discovery is enabled here."""

    def __init__(
        self,
        context: RouterContext,
        monitor: ReachabilityMonitor,
        make_server: Callable[[str, Callable[[int], Awaitable[None]]], Server],
    ) -> None:
        self._context = context
        self._monitor = monitor
        self._make_server = make_server
        self.channels = {CHANNEL: self}
        interfaces = [name for _, name in socket.if_nameindex()]
        self._publisher = Publisher(interfaces, is_link_present, read_steady())
        self._readers = Readers()
        self._has_booted = BRIDGE not in interfaces
        self._networks: dict[str, _Network] = {}
        self._absent_owners: set[PeerName] = set()
        self._storage = Storage(context.store, find_settings_directory())
        self._consent = Consent(context.store, find_settings_directory())
        self._consent.load(is_limited=bool(context.limit.names))
        self._wake = asyncio.Event()
        self._lock = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Serve the stored networks. A failure is only logged, because containers need the router."""
        for name, (settings, hosts) in self._storage.load().items():
            # After a boot, no client has routes that a partial list would remove.
            subscription = self._subscribe(settings, *(() if self._has_booted else hosts))
            self._networks[name] = _Network(settings, subscription, self._create_server(name))
        for network in self._networks.values():
            try:
                await network.server.start()
            except HostError as error:
                log.error("%s", error)
        self._task = supervise("discovery", self._run)

    async def stop(self) -> None:
        if self._task:
            await self._withdraw_stopping()
            await cancel(self._task)
        await asyncio.gather(*(network.server.stop() for network in self._networks.values()))

    async def _withdraw_stopping(self) -> None:
        """Withdraw the containers that stop together with the router, and let them finish their requests.

        They need the router for DNS and for `sleeve`.
        """
        self._publisher.close()
        if not self._publisher.has_subscribers:
            return
        self._step()
        self._context.pump.run()
        if not is_handover_served():
            deadline = read_steady() + _LINGER_S
            await asyncio.sleep(_NOTICE_S)
            while self._publisher.has_stopping and read_steady() < deadline:  # noqa: ASYNC110
                await asyncio.sleep(_DEBOUNCE_S)

    def _create_server(self, name: str) -> Server:
        return self._make_server(name, partial(self._wait_for_records, name))

    async def _wait_for_records(self, name: str, connected: int) -> None:
        """A Traefik that has just started must get no list before its own record has named its labels.

        The socket does not tell which container connects, and it may have no interface of weave. So its
        record also counts as missing while no more Traefiks are known than are already `connected`.
        """
        deadline = read_steady() + _RECORD_TIMEOUT_S
        pending = self._publisher.list_unrecorded(name for _, name in socket.if_nameindex())
        while (pending or self._readers.count_running(name) <= connected) and read_steady() < deadline:
            await asyncio.sleep(_DEBOUNCE_S)
            pending = self._publisher.list_unrecorded(filter(is_link_present, pending))
        if network := self._networks.get(name):
            self._serve(name, network)

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self._wake.set()

    # For the HTTP API

    def put_container(self, record: ContainerRecord, details: ContainerDetails | None) -> None:
        self._publisher.put(record, details, read_steady())
        self._readers.put(record.id, details)
        self._wake.set()

    def remove_container(self, container_id: str) -> None:
        self._publisher.remove(container_id)
        self._readers.remove(container_id, read_steady())
        self._wake.set()

    def list_sidecars(self) -> list[ContainerRecord]:
        return self._publisher.list_sidecars()

    def list_subscriptions(self) -> dict[str, list[str]]:
        return self._publisher.list_subscriptions()

    async def enable(self, name: str, settings: NetworkSettings) -> None:
        """Serve a network, or change its settings. Raises UsageError, HostError and StoreError."""
        check_name(name)
        async with self._lock:
            for other, entry in self._networks.items():
                if other != name and entry.settings.network_id == settings.network_id:
                    raise UsageError(f"discovery is already enabled for this network under the name {other}")
            if (network := self._networks.get(name)) is None:
                self._networks[name] = await self._add_network(name, settings)
            else:
                self._save_settings(name, settings)
                network.settings = settings
                network.served = None
                if network.subscription.topic != Topic(settings.network_id, settings.prefixes):
                    network.subscription = self._subscribe(settings, *network.subscription.expected)
            self._step()
            self._wake.set()
            self._commit()

    async def disable(self, name: str) -> None:
        async with self._lock:
            if name in self._networks:
                self._save_settings(name, None)
                await self._networks.pop(name).server.stop()
                self._save()
                self._commit()

    @property
    def shared_prefixes(self) -> tuple[str, ...] | None:
        """The label prefixes that other hosts may choose; None if they may choose any."""
        return self._consent.prefixes if self._context.limit.names else None

    def share(self, prefixes: Iterable[str]) -> None:
        """Replace `shared_prefixes`. Raises UsageError and StoreError."""
        if self.shared_prefixes is None:
            raise UsageError("only a host with --only-networks limits the labels that it shares")
        self._consent.replace(prefixes)
        self._wake.set()
        self._commit()

    def _commit(self) -> None:
        if self._storage.has_file:  # the database only has a copy
            self._context.pump.run()
        else:
            self._context.pump.confirm()

    def list_networks(self) -> list[DiscoveryStatus]:
        return [self._make_status(name, network) for name, network in sorted(self._networks.items())]

    def _make_status(self, name: str, network: _Network) -> DiscoveryStatus:
        subscription = network.subscription
        containers = network.containers.values()
        return {
            "network": name,
            "networkId": subscription.topic.network_id,
            "directory": f"{DISCOVERY_DIRECTORY}/{name}",
            "labelPrefixes": list(subscription.topic.prefixes),
            "listening": network.server.is_listening,
            "ready": subscription.is_ready,
            "containers": len(network.containers),
            "missingHosts": sorted(
                self._find_nickname(peer, network) for peer in subscription.list_missing()
            ),
            "omittedContainers": sorted(
                qualify_name(container, self._find_nickname(peer, network))
                for peer, listing in subscription.listings.items()
                for container in listing.omitted
            ),
            "realNames": network.settings.has_real_names,
            "stoppedHosts": sorted(self._find_nickname(peer, network) for peer in subscription.stopped),
            "conflicts": find_conflicts(
                (qualify_name(entry.record.name, entry.host), entry.name, entry.details.labels)
                for entry in containers
                if entry.health.is_serving
            ),
            "withheldLabels": sorted(
                {label for entry in containers for label in entry.details.withheld or ()}
            ),
            "usedLabels": sorted(self._readers.list_used_labels(name, read_steady())),
            "olderHosts": sorted({entry.host for entry in containers if entry.details.withheld is None}),
            "refusedPrefixes": list_refusals(
                subscription.topic.prefixes, ((entry.host, entry.details) for entry in containers)
            ),
        }

    async def _add_network(self, name: str, settings: NetworkSettings) -> _Network:
        if len(self._networks) >= MAX_NETWORKS:
            raise UsageError(f"discovery is limited to {MAX_NETWORKS} networks per host")
        server = self._create_server(name)
        try:
            await server.start()
            self._save_settings(name, settings)
        except (HostError, StoreError):
            await server.stop()
            raise
        return _Network(settings, self._subscribe(settings), server)

    def _subscribe(self, settings: NetworkSettings, *expected: PeerName) -> Subscription:
        topic = Topic(settings.network_id, settings.prefixes)
        return Subscription(topic, (self._context.name, *expected), read_steady())

    # The mesh

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        if (message := decode_message(data)) is not None and self._context.node.is_known(source):
            self._receive(source, message)
            self._wake.set()

    def _receive(self, source: PeerName, message: Message) -> None:
        if isinstance(message, Subscribe):
            self._publisher.subscribe(source, message, read_steady(), is_local=source == self._context.name)
        else:
            for network in self._networks.values():
                network.subscription.receive(source, message, read_steady())

    def _send(self, peer: PeerName, message: Message) -> None:
        if peer == self._context.name:
            self._receive(peer, message)
        else:
            self.channel.unicast(peer, message.encode())

    async def _run(self) -> None:
        while True:
            self._wake.clear()
            if self._networks or self._publisher.has_subscribers or self._consent.is_adopting:
                self._step()
                self._context.pump.run()
                if await wait_for_event(self._wake, time_to_tick(_TICK_S)):
                    await asyncio.sleep(_DEBOUNCE_S)
            else:
                await self._wake.wait()

    def _step(self) -> None:
        now = read_steady()
        silent = self._monitor.silent
        uids = {peer: uid for peer, uid in self._context.node.map_uids().items() if peer not in silent}
        for network in self._networks.values():
            for peer, request in network.subscription.take_requests(uids, now):
                self._send(peer, request)
        if self._consent.is_adopting and uids.keys() - {self._context.name}:
            self._consent.adopt(self._publisher.list_remote_prefixes(), now)
        self._publisher.allowed = self.shared_prefixes
        for peer, message in self._publisher.take_messages(now):
            self._send(peer, message)
        self._forget_removed(uids.keys())
        for name, network in self._networks.items():
            network.subscription.settle(silent, now)
            self._serve(name, network)
        self._follow_hosts()
        self._save()

    def _forget_removed(self, responsive: Set[PeerName]) -> None:
        """Drop the listings of absent hosts that were revoked, or whose addresses were taken over."""
        subscriptions = [network.subscription for network in self._networks.values()]
        absent = {peer for entry in subscriptions for peer in (*entry.listings, *entry.held)} - responsive
        owners = set(self._monitor.list_owners()) if absent else set()
        removed = absent & ((self._absent_owners - owners) | self._monitor.revoked)
        self._absent_owners = absent & owners
        for subscription in subscriptions:
            subscription.forget(removed)

    def _follow_hosts(self) -> None:
        """Have the hosts with containers watched, and forget stopped ones that have left for good."""
        subscriptions = [network.subscription for network in self._networks.values()]
        self._monitor.followed = {peer for entry in subscriptions for peer in entry.expected}
        for subscription in subscriptions:
            if subscription.stopped:
                subscription.stopped &= {*subscription.listings, *self._monitor.list_owners()}

    def _serve(self, name: str, network: _Network) -> None:
        subscription = network.subscription
        listings = subscription.listings
        held = subscription.held
        nicknames = {
            peer: self._find_nickname(peer, network) for peer in {*listings, *held, *subscription.stopped}
        }
        used = self._readers.list_used_labels(name, read_steady())
        has_changed = (listings, held, used) != network.served or nicknames != network.nicknames
        if subscription.is_ready and has_changed:
            network.served = dict(listings), dict(held), used
            merged = merge_listings(
                [(nicknames[peer], listings[peer]) for peer in sorted(listings)],
                [(nicknames[peer], held[peer]) for peer in sorted(held)],
                has_real_names=network.settings.has_real_names,
                used_labels=used,
            )
            network.containers = {key: restrict(container, used) for key, container in merged.items()}
            network.server.update(network.containers)
        network.nicknames = nicknames

    def _find_nickname(self, peer: PeerName, network: _Network) -> str:
        current = escape_line(self._context.node.nickname_of(peer))
        return current or network.nicknames.get(peer) or format_peer_name(peer)

    def _save_settings(self, name: str, settings: NetworkSettings | None) -> None:
        """Store a change before it takes effect; None removes the network. Raises StoreError."""
        others = {other: network.settings for other, network in self._networks.items() if other != name}
        self._storage.save_settings({**others, name: settings} if settings else others)

    def _save(self) -> None:
        self._storage.save_state(
            {
                name: (network.settings, network.subscription.expected - {self._context.name})
                for name, network in self._networks.items()
            }
        )
