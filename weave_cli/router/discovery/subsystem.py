"""Connects discovery to the mesh, the store and the sockets.

Labels do not travel with the container records: those reach every host and its report, and weave 0.3.0 drops
unknown fields when it relays them. Instead, a host that serves a network subscribes to each host directly.
"""

from __future__ import annotations

import asyncio
import json
import logging
import socket
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.names import DISCOVERY_DIRECTORY, PeerName, format_peer_name
from weave_cli.daemon.tasks import cancel, supervise, time_to_tick, wait_for_event
from weave_cli.host.devices.veth import is_link_present
from weave_cli.router.context import RouterContext
from weave_cli.router.discovery.catalog import Container, merge_listings, qualify_name
from weave_cli.router.discovery.messages import Listing, Message, Subscribe, Topic, decode_message
from weave_cli.router.discovery.publisher import MAX_NETWORKS, Publisher
from weave_cli.router.discovery.subscription import Subscription
from weave_cli.router.mesh.gossip import Gossiper
from weave_cli.router.networks.definitions import check_name
from weave_cli.router_api.container_records import ContainerRecord
from weave_cli.router_api.discovery import ContainerDetails, DiscoveryStatus, parse_prefixes

log = logging.getLogger(__name__)

_KEY: Final = "discovery"
_TICK_S: Final = 0.5
#: The pause between two steps, in which a burst of changes is combined.
_DEBOUNCE_S: Final = 0.02


class Server(Protocol):
    """The socket of one network; implemented by DiscoveryServer."""

    @property
    def is_listening(self) -> bool: ...
    def update(self, containers: Mapping[str, Container]) -> None: ...
    async def start(self) -> None: ...
    async def stop(self) -> None: ...


@dataclass(slots=True)
class _Network:
    subscription: Subscription
    server: Server
    served: Mapping[PeerName, Listing] | None = None
    nicknames: dict[PeerName, str] = field(default_factory=dict)
    """The nicknames of the hosts with a listing. The mesh forgets that of a restarting router."""


class DiscoverySubsystem(Gossiper):
    """Publishes this host's containers, and serves the networks for which discovery is enabled here."""

    def __init__(self, context: RouterContext, make_server: Callable[[str], Server]) -> None:
        self._context = context
        self._make_server = make_server
        interfaces = [name for _, name in socket.if_nameindex()]
        self._publisher = Publisher(interfaces, is_link_present, time.monotonic())
        self._networks: dict[str, _Network] = {}
        self._silent: frozenset[PeerName] = frozenset()
        self._saved = context.store.find_text(_KEY) or "{}"
        self._wake = asyncio.Event()
        self._lock = asyncio.Lock()
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Serve the stored networks. A failure is only logged, because containers need the router."""
        try:
            for name, row in json.loads(self._saved).items():
                topic = Topic(row["id"], parse_prefixes(row["prefixes"]))
                subscription = self._subscribe(topic, *map(PeerName, row["hosts"]))
                self._networks[name] = _Network(subscription, self._make_server(name))
        except (AttributeError, KeyError, TypeError, ValueError, UsageError) as error:
            log.error("cannot load the stored settings of discovery: %s", error)
        for network in self._networks.values():
            try:
                await network.server.start()
            except HostError as error:
                log.error("%s", error)
        self._task = supervise("discovery", self._run)

    async def stop(self) -> None:
        if self._task:
            await cancel(self._task)
        await asyncio.gather(*(network.server.stop() for network in self._networks.values()))

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self._silent = silent
        self._wake.set()

    # For the HTTP API

    def put_container(self, record: ContainerRecord, details: ContainerDetails | None) -> None:
        self._publisher.put(record, details, time.monotonic())
        self._wake.set()

    def remove_container(self, container_id: str) -> None:
        self._publisher.remove(container_id)
        self._wake.set()

    async def enable(self, name: str, topic: Topic) -> None:
        """Serve a network, or change its topic. Raises UsageError, HostError and StoreError."""
        check_name(name)
        async with self._lock:
            for other, entry in self._networks.items():
                if other != name and entry.subscription.topic.network_id == topic.network_id:
                    raise UsageError(f"discovery is already enabled for this network under the name {other}")
            if (network := self._networks.get(name)) is None:
                self._networks[name] = _Network(self._subscribe(topic), await self._start_server(name))
            elif network.subscription.topic != topic:
                network.subscription = self._subscribe(topic, *network.subscription.expected)
            self._step()
            self._wake.set()
            self._context.pump.run_for_caller()

    async def disable(self, name: str) -> None:
        async with self._lock:
            if network := self._networks.pop(name, None):
                await network.server.stop()
                self._save()
                self._context.pump.run_for_caller()

    def list_networks(self) -> list[DiscoveryStatus]:
        return [self._make_status(name, network) for name, network in sorted(self._networks.items())]

    def _make_status(self, name: str, network: _Network) -> DiscoveryStatus:
        subscription = network.subscription
        return {
            "network": name,
            "networkId": subscription.topic.network_id,
            "directory": f"{DISCOVERY_DIRECTORY}/{name}",
            "labelPrefixes": list(subscription.topic.prefixes),
            "listening": network.server.is_listening,
            "ready": subscription.is_ready,
            "containers": sum(len(listing.containers) for listing in subscription.listings.values()),
            "missingHosts": sorted(
                self._find_nickname(peer, network) for peer in subscription.list_missing()
            ),
            "omittedContainers": sorted(
                qualify_name(container, self._find_nickname(peer, network))
                for peer, listing in subscription.listings.items()
                for container in listing.omitted
            ),
        }

    async def _start_server(self, name: str) -> Server:
        if len(self._networks) >= MAX_NETWORKS:
            raise UsageError(f"discovery is limited to {MAX_NETWORKS} networks per host")
        server = self._make_server(name)
        try:
            await server.start()
        except HostError:
            await server.stop()
            raise
        return server

    def _subscribe(self, topic: Topic, *expected: PeerName) -> Subscription:
        return Subscription(topic, (self._context.name, *expected), time.monotonic())

    # The mesh

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        if (message := decode_message(data)) is not None and self._context.node.is_known(source):
            self._receive(source, message)
            self._wake.set()

    def _receive(self, source: PeerName, message: Message) -> None:
        if isinstance(message, Subscribe):
            self._publisher.subscribe(source, message, time.monotonic())
        else:
            for network in self._networks.values():
                network.subscription.receive(source, message, time.monotonic())

    def _send(self, peer: PeerName, message: Message) -> None:
        if peer == self._context.name:
            self._receive(peer, message)
        else:
            self.channel.unicast(peer, message.encode())

    async def _run(self) -> None:
        while True:
            self._wake.clear()
            if self._networks or self._publisher.has_subscribers:
                self._step()
                self._context.pump.run()
                if await wait_for_event(self._wake, time_to_tick(_TICK_S)):
                    await asyncio.sleep(_DEBOUNCE_S)
            else:
                await self._wake.wait()

    def _step(self) -> None:
        now = time.monotonic()
        uids = {peer: uid for peer, uid in self._context.node.map_uids().items() if peer not in self._silent}
        for network in self._networks.values():
            for peer, request in network.subscription.take_requests(uids, now):
                self._send(peer, request)
        for peer, message in self._publisher.take_messages(now):
            self._send(peer, message)
        for network in self._networks.values():
            network.subscription.settle(self._silent, now)
            self._serve(network)
        self._save()

    def _serve(self, network: _Network) -> None:
        listings = network.subscription.listings
        nicknames = {peer: self._find_nickname(peer, network) for peer in listings}
        if network.subscription.is_ready and (listings, nicknames) != (network.served, network.nicknames):
            network.served = dict(listings)
            network.server.update(
                merge_listings((nicknames[peer], listings[peer]) for peer in sorted(listings))
            )
        network.nicknames = nicknames

    def _find_nickname(self, peer: PeerName, network: _Network) -> str:
        current = escape_line(self._context.node.nickname_of(peer))
        return current or network.nicknames.get(peer) or format_peer_name(peer)

    def _save(self) -> None:
        """Store the networks, with the hosts that the next run must wait for. Labels are never stored."""
        rows = {}
        for name, network in self._networks.items():
            topic, hosts = network.subscription.topic, network.subscription.expected - {self._context.name}
            rows[name] = {"id": topic.network_id, "prefixes": topic.prefixes, "hosts": sorted(hosts)}
        if (text := json.dumps(rows)) != self._saved:
            self._saved = text
            self._context.store.save_text(_KEY, text)
