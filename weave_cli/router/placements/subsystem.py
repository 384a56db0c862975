"""Stores the placements of all hosts, and serves those of this one to its plugin and its commands."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable, Collection, Mapping
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.placements.channel import (
    CHANNEL,
    MAX_ENTRY_BYTES,
    Entry,
    Greeting,
    PlacementChannel,
    format_entries,
    is_too_large,
    parse_entries,
)
from weave_cli.router.placements.takeovers import list_new_cut_offs, restrict
from weave_cli.router_api.placements import (
    SYNC_TIMEOUT_S,
    HostPlacements,
    LocalPlacements,
    Placement,
    format_host,
    parse_host,
)
from weave_cli.router_api.report.reports import Report
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

_OWN_KEY: Final = "own placements"
_MESH_KEY: Final = "placements"


class PlacementSubsystem(Subsystem):
    def __init__(
        self,
        context: RouterContext,
        list_owners: Callable[[], Collection[PeerName]],
        has_containers: Callable[[str, str], bool],
    ) -> None:
        """list_owners: the hosts that own addresses; none while the ring is unknown.

        has_containers: whether this host has a project's service on a weave network.
        """
        self._context = context
        self._us = format_peer_name(context.name)
        self._list_owners = list_owners
        self._has_containers = has_containers
        self._own, entries = load_placements(context.store)
        self._channel = PlacementChannel(
            context.name,
            entries,
            has_left=self._has_left,
            on_change=self._on_change,
            on_greeting=self._on_greeting,
        )
        self._is_dirty = True
        self._greeted = {context.name}
        self._deadline: float | None = None
        self._revision = 0
        self._changed = asyncio.Event()
        self._is_closed = False
        self.channels = {CHANNEL: self._channel}
        self.timers = (self,)

    def start(self) -> None:
        """Call this when the router begins to connect to the other hosts."""
        if self._greeted.issuperset(self._list_owners()):
            self._stop_waiting()
        elif not self._channel.is_informed:
            self._deadline = self._context.clock() + SYNC_TIMEOUT_S

    def close(self) -> None:
        self._is_closed = True
        self._changed.set()

    # The API

    async def read(self, after: str) -> LocalPlacements | None:
        """Wait for a revision other than this one. Returns None if the router stops."""
        while after == self._format_revision() and not self._is_closed:
            await self._changed.wait()
        if self._is_closed:
            return None
        hosts = (self._own, *self._list_others().values())
        networks = {name for host in hosts for placement in host.placements for name in placement.networks}
        is_informed = self._channel.is_informed
        return LocalPlacements(
            self._us, self._own, tuple(sorted(networks)), is_informed, self._format_revision()
        )

    def put(self, project: str, placement: Placement | None) -> None:
        """Replace or remove a project. Raises UsageError and StoreError, and then changes nothing."""
        kept = [each for each in self._own.placements if each.project != project]
        cut_offs = [
            cut
            for cut in self._own.cut_offs
            if cut.project != project
            or (placement and cut.id not in placement.settled and cut.service in placement.here)
        ]
        own = HostPlacements((*kept, placement) if placement else tuple(kept), tuple(cut_offs))
        if is_too_large(own):
            raise UsageError(
                f"the placements of this host would exceed {MAX_ENTRY_BYTES >> 10} KiB",
                hint="Undo the placement of a project that is no longer used.",
            )
        self._context.store.commit_texts({_OWN_KEY: json.dumps(format_host(own))})
        self._own = own
        self._on_change()
        self._context.pump.run()

    def add_to(self, report: Report) -> None:
        hosts = {**self._list_others(), self._us: restrict(self._own, ())}
        if rows := {peer: format_host(host) for peer, host in hosts.items() if any(host)}:
            report["Placements"] = rows

    # The pump

    def settle(self) -> None:
        """Act on the updates from other hosts, and queue all changes for the commit."""
        self._channel.drop_departed()
        if not self._is_dirty:
            return
        listed = self._context.limit.names
        shared = restrict(self._own, listed)
        for cut in list_new_cut_offs(self._us, shared, self._list_others(), self._has_containers):
            own = self._own._replace(cut_offs=(*self._own.cut_offs, cut))
            if not is_too_large(own):
                log.warning("host %s has taken over service %s of %s", cut.host, cut.service, cut.project)
                self._own = own
        self._channel.announce(restrict(self._own, listed), self._context.unix_time())
        if self._channel.entries or any(self._own) or self._context.store.find_text(_MESH_KEY):
            save_placements(self._context.store, self._own, self._channel.entries)
        self._is_dirty = False
        self._advance()

    def next_wake(self) -> float | None:
        return self._deadline

    def on_wake(self, now: float) -> None:
        if self._deadline is not None and now >= self._deadline:
            self._stop_waiting()

    def _on_change(self) -> None:
        self._is_dirty = True

    def _on_greeting(self, greeting: Greeting) -> None:
        """A host that has just booted too may not know of a takeover either."""
        if not self._channel.is_informed:
            self._greeted.add(greeting.sender)
            if greeting.is_informed or self._greeted.issuperset(self._list_owners()):
                self._stop_waiting()

    def _stop_waiting(self) -> None:
        self._channel.is_informed = True
        self._deadline = None
        self._on_change()

    def _has_left(self, name: PeerName) -> bool:
        """A host owns no addresses after `weave reset`, `weave revoke` or `weave rmpeer`."""
        if self._context.node.is_known(name):
            return False
        owners = self._list_owners()
        return bool(owners) and name not in owners

    def _list_others(self) -> dict[str, HostPlacements]:
        return {
            format_peer_name(name): restrict(entry.host, self._context.limit.names)
            for name, entry in self._channel.entries.items()
            if name != self._context.name
        }

    def _format_revision(self) -> str:
        return f"{self._context.uid}-{self._revision}"

    def _advance(self) -> None:
        self._revision += 1
        self._changed.set()
        self._changed = asyncio.Event()


def save_placements(store: Store, own: HostPlacements, entries: Mapping[PeerName, Entry]) -> None:
    store.save_text(_OWN_KEY, json.dumps(format_host(own)))
    store.save_text(_MESH_KEY, json.dumps(format_entries(entries)))


def load_placements(store: Store) -> tuple[HostPlacements, dict[PeerName, Entry]]:
    """Return this host's placements, and the entries of all hosts."""
    try:
        own = store.find_text(_OWN_KEY)
        entries = parse_entries(Json.parse(store.find_text(_MESH_KEY) or "{}"))
        return parse_host(Json.parse(own)) if own else HostPlacements(), entries
    except (JsonError, UsageError) as error:
        log.warning("discarding the unreadable placements: %s", error)
        return HostPlacements(), {}
