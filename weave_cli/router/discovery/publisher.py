"""Sends this host's containers to the hosts that subscribe to them. No I/O; `now` is monotonic."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from weave_cli.base.constants import HOST_LINK_PREFIX, MESH_NETWORK, host_link
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.discovery.messages import (
    MAX_LISTING_BYTES,
    ListedContainer,
    Listing,
    Message,
    Subscribe,
    Topic,
    Unchanged,
    make_listing,
)
from weave_cli.router.discovery.shared_labels import select_chosen, select_shared
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, Health
from weave_cli.router_api.discovery import MAX_SHARED_BYTES, ContainerDetails

log = logging.getLogger(__name__)

#: The limit for the networks that one host serves.
MAX_NETWORKS: Final = 32
_SUBSCRIPTION_S: Final = 15.0
#: After this time without progress, the remaining interfaces are assumed to get no record.
_RECOVERY_S: Final = 15.0
_PLUGIN_PREFIX: Final = host_link("")
_MAX_OMITTED: Final = 100
_NOT_READY: Final = (Health.STARTING, Health.UNHEALTHY)


#: A topic, and the prefixes to which its subscriber is limited.
_View = tuple[Topic, tuple[str, ...] | None]


@dataclass(slots=True)
class _Subscriber:
    topic: Topic
    is_local: bool
    have: str
    expires_at: float
    is_answered: bool = False


class Publisher:
    """Holds this host's containers and their subscribers.

    After a restart, plugin and proxy put the records again one by one. No listing is sent until each
    container interface in the kernel has its record, so subscribers keep the previous one.
    """

    def __init__(self, interfaces: Iterable[str], is_present: Callable[[str], bool], now: float) -> None:
        """Start without containers. `interfaces` are the host's; `is_present` checks if one still exists."""
        self._is_present = is_present
        self._progress_at = now
        self._has_plugin = False
        self._containers: dict[str, tuple[ContainerRecord, ContainerDetails | None]] = {}
        self._unrecorded = self.list_unrecorded(interfaces)
        #: Their records keep the health from before the stop signal.
        self._stopping: set[str] = set()
        self._is_closing = False
        #: The prefixes to which other hosts are limited; None if they may choose any.
        self.allowed: tuple[str, ...] | None = None
        self._listings: dict[_View, Listing] = {}
        #: By peer and network ID.
        self._subscribers: dict[tuple[PeerName, str], _Subscriber] = {}

    @property
    def has_subscribers(self) -> bool:
        return bool(self._subscribers)

    @property
    def has_stopping(self) -> bool:
        """Whether a container is still running after its stop signal."""
        return any(self._containers[key][0].endpoints for key in self._stopping)

    def list_subscriptions(self) -> dict[str, list[str]]:
        """The label prefixes that any host reads, by network ID."""
        prefixes: dict[str, set[str]] = {}
        for subscriber in self._subscribers.values():
            prefixes.setdefault(subscriber.topic.network_id, set()).update(subscriber.topic.prefixes)
        return {network_id: sorted(group) for network_id, group in prefixes.items()}

    def list_remote_prefixes(self) -> list[str]:
        """The label prefixes that other hosts ask for."""
        topics = (subscriber.topic for subscriber in self._subscribers.values() if not subscriber.is_local)
        return [prefix for topic in topics for prefix in topic.prefixes]

    def list_sidecars(self) -> list[ContainerRecord]:
        """The containers that only use another's network, and so have no record in weaveDNS."""
        return [
            record
            for record, details in self._containers.values()
            if details and details.network_of and not record.endpoints
        ]

    def list_unrecorded(self, interfaces: Iterable[str]) -> set[str]:
        """Those of the interfaces that belong to a container without a record."""
        recorded = {each.interface for record, _ in self._containers.values() for each in record.endpoints}
        return {name for name in interfaces if name.startswith((_PLUGIN_PREFIX, HOST_LINK_PREFIX))} - recorded

    def close(self) -> None:
        """Leave stopping containers out from now on, because this router cannot report their exit."""
        self._is_closing = True
        self._listings.clear()

    def put(self, record: ContainerRecord, details: ContainerDetails | None, now: float) -> None:
        """Add or replace a container. Details never change, so known ones are kept if none are given."""
        before, known = self._containers.get(record.id, (None, None))
        self._stopping.discard(record.id)
        if record.health is Health.STOPPING:
            self._stopping.add(record.id)
            record = record._replace(health=before.health if before else Health.NONE)
        elif record.health is Health.PAUSED and before and before.health in _NOT_READY:
            record = record._replace(health=before.health)  # subscribers assume that a paused one was serving
        self._containers[record.id] = record, details or known
        self._listings.clear()
        for endpoint in record.endpoints:
            self._has_plugin |= endpoint.interface.startswith(_PLUGIN_PREFIX)
            if endpoint.interface in self._unrecorded:
                self._unrecorded.remove(endpoint.interface)
                self._progress_at = now

    def remove(self, container_id: str) -> None:
        self._stopping.discard(container_id)
        if self._containers.pop(container_id, None):
            self._listings.clear()

    def subscribe(self, peer: PeerName, request: Subscribe, now: float, *, is_local: bool) -> None:
        key = peer, request.topic.network_id
        known = self._subscribers.get(key)
        if known is None and sum(other == peer for other, _ in self._subscribers) >= MAX_NETWORKS:
            return
        if known is None or known.topic != request.topic:
            log.info(
                "discovery: %s reads network %r with label prefixes %s",
                format_peer_name(peer),
                *request.topic,
            )
        self._subscribers[key] = _Subscriber(request.topic, is_local, request.have, now + _SUBSCRIPTION_S)

    def take_messages(self, now: float) -> Iterator[tuple[PeerName, Message]]:
        """Yield the responses to requests, and the listings that have changed."""
        self._remove_exited()
        self._subscribers = {key: entry for key, entry in self._subscribers.items() if now < entry.expires_at}
        self._listings = {
            (topic, allowed): self._listings.get((topic, allowed)) or self._make_listing(topic, allowed)
            for topic, allowed in set(map(self._find_view, self._subscribers.values()))
            if self._is_complete(topic, now)
        }
        for (peer, _), subscriber in self._subscribers.items():
            listing = self._listings.get(self._find_view(subscriber))
            if listing and (listing.digest != subscriber.have or not subscriber.is_answered):
                yield peer, Unchanged(listing.topic) if listing.digest == subscriber.have else listing
                subscriber.have = listing.digest
                subscriber.is_answered = True

    def _find_view(self, subscriber: _Subscriber) -> _View:
        return subscriber.topic, None if subscriber.is_local else self.allowed

    def _remove_exited(self) -> None:
        """Ask the kernel about stopping containers: a Docker that is shutting down may not report an exit."""
        for record, _ in [self._containers[key] for key in self._stopping]:
            interfaces = [endpoint.interface for endpoint in record.endpoints if endpoint.interface]
            if interfaces and not any(map(self._is_present, interfaces)):
                self.remove(record.id)

    def _is_complete(self, topic: Topic, now: float) -> bool:
        self._unrecorded = set(filter(self._is_present, self._unrecorded))
        needs_plugin = any(name.startswith(_PLUGIN_PREFIX) for name in self._unrecorded)
        if now >= self._progress_at + _RECOVERY_S and (self._has_plugin or not needs_plugin):
            self._unrecorded.clear()
            return True
        # `weave attach` and the proxy connect only to the automatic network.
        return not (self._unrecorded if topic.network_id == f"name:{MESH_NETWORK}" else needs_plugin)

    def _make_listing(self, topic: Topic, allowed: tuple[str, ...] | None) -> Listing:
        """List each container with all of its shared labels or not at all: one may require a password."""
        containers: list[ListedContainer] = []
        stopping: list[ListedContainer] = []
        omitted = []
        space = MAX_LISTING_BYTES
        for _, (record, details) in sorted(self._containers.items()):
            owner, _ = self._containers.get(details.network_of if details else "", (record, None))
            is_stopping = record.id in self._stopping or owner.id in self._stopping
            endpoints = tuple(
                EndpointRecord(endpoint.network_id, "", endpoint.addresses)
                for endpoint in owner.endpoints
                if endpoint.network_id == topic.network_id and endpoint.addresses and not endpoint.is_local
            )
            if not endpoints or (is_stopping and self._is_closing) or (details and details.is_hook):
                continue
            if details is not None:
                listed = record._replace(endpoints=endpoints, domain_names=None)
                chosen = ListedContainer(listed, select_chosen(details, topic.prefixes, allowed))
                container = ListedContainer(listed, select_shared(details, topic.prefixes, allowed))
                if _measure(chosen) <= MAX_SHARED_BYTES and (size := _measure(container)) <= space:
                    (stopping if is_stopping else containers).append(container)
                    space -= size
                    continue
            omitted.append(record.name)
        return make_listing(topic, tuple(containers), tuple(omitted[:_MAX_OMITTED]), tuple(stopping))


def _measure(container: ListedContainer) -> int:
    return len(json.dumps(container.as_data()))
