"""The peers that the user configured: resolved, stored across restarts, and retried.

At the router's first start, a name that does not resolve is an error that the user sees. After a restart it
is only logged: the resolver may start later than the router, and no user is there to correct the name.

A name may get a new address, so the names of unconnected peers are resolved periodically.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import logging
import math
import socket
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import host_of, join_host_port
from weave_cli.base.json_values import Json, JsonError
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import in_thread, time_to_tick
from weave_cli.host.system.own_addresses import is_own_address, lacks_family
from weave_cli.host.system.peer_lookup import resolve_peer
from weave_cli.net.addresses import split_target
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.node import MeshNode
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

#: Interval between lookups of peers that are not connected.
RESOLVE_INTERVAL_S: Final = 10.0
_INVITED_KEY: Final = "invited_targets"


class ConfiguredPeers:
    """Passes the targets to the mesh node and saves them in the store."""

    def __init__(
        self,
        node: MeshNode,
        store: Store,
        clock: Callable[[], float],
        pump: Callable[[], None],
        *,
        refresh_resolver: Callable[[], None] | None,
        interval_s: float = RESOLVE_INTERVAL_S,
    ) -> None:
        """Start with no targets.

        refresh_resolver: updates the resolver's files before a lookup, and may block; None if they need no
        updates.
        """
        self._node = node
        self._store = store
        self._clock = clock
        self._pump = pump
        self._refresh_resolver = refresh_resolver
        self._interval_s = interval_s
        self._unresolved: list[str] = []
        #: The stored order of the targets, whose lookups end in any order.
        self._positions: dict[str, int] = {}
        #: The targets that `weave invite --dial` has added, each with the key of the invited host.
        self.invited: dict[str, str] = {}
        self._recall_invited: Callable[[], Mapping[str, str]] = dict
        self._task: asyncio.Task[None] | None = None

    def recall_invited_with(self, recall: Callable[[], Mapping[str, str]]) -> None:
        """Let `restore` reconstruct `invited` with this function if it was never stored."""
        self._recall_invited = recall

    def expect(self, peers: Sequence[str]) -> None:
        """Count the peers of the command line as targets before `start` has resolved them.

        Otherwise an early request for an address would make the router divide the range alone.
        """
        self._unresolved = list(peers)

    async def start(self, peers: Sequence[str]) -> None:
        """Connect to the peers of the command line. Raises UsageError if any does not resolve."""
        targets, errors = await self.resolve(peers)
        if errors:
            raise UsageError("; ".join(errors), hint="Specify peers as host[:port], with names that resolve.")
        self._connect(targets, replace=False)
        self._unresolved.clear()
        self._save()
        self._task = supervise("lookup of peers", self._resolve_periodically)

    def restore(self, peers: Sequence[str]) -> None:
        """Load the stored targets, or use `peers` if none were ever stored.

        Must precede any `connect` or `forget`, which would overwrite the stored targets.
        """
        saved = self._store.targets()
        self._unresolved = list(peers if saved is None else saved)
        self._positions = {peer: position for position, peer in enumerate(self._unresolved)}
        if (invited := read_invited(self._store)) is not None:
            self.invited = invited
        elif recalled := {peer: key for peer, key in self._recall_invited().items() if peer not in peers}:
            self.invited = recalled
            self._save()

    async def resume(self) -> None:
        """Connect to the targets that `restore` loaded."""
        await self._look_up_each(self._unresolved)
        self._task = supervise("lookup of peers", self._resolve_periodically)

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        """Add peers or replace all of them. Returns an error message for each that does not resolve."""
        targets, errors = await self.resolve(peers)
        if errors and not targets:  # a typo must not erase the working targets
            return errors
        if replace:
            self._unresolved.clear()
            self._positions.clear()
        self.invited = {peer: key for peer, key in self.invited.items() if peer not in peers}
        self._connect(targets, replace=replace)
        self._save()
        self._pump()
        return errors

    def add_invited(self, peer: str, key: str) -> None:
        """Store an invited host's target with the next commit. It is resolved and dialled later.

        A target that the user has already given remains the user's.
        """
        if peer in self.invited or peer not in self.wanted():
            self.invited[peer] = key
        if peer not in self.wanted():
            self._unresolved.append(peer)
        self._save()

    async def retry(self, peer: str) -> None:
        """Resolve and dial this peer now, if it is a target."""
        targets, _ = await self.resolve([peer])
        if targets and peer in self.wanted():
            self._unresolved = [other for other in self._unresolved if other != peer]
            self._connect(targets, replace=False)
            self._pump()

    def forget(self, peers: Sequence[str]) -> None:
        """Remove these targets, spelled as they were given."""
        self._unresolved = [peer for peer in self._unresolved if peer not in peers]
        self._node.forget(peers, self._clock())
        self._save()
        self._pump()

    def wanted(self) -> list[str]:
        """All targets as the user spelled them, including unresolved ones."""
        resolved = sorted(self._node.direct.texts(), key=lambda peer: self._positions.get(peer, math.inf))
        return [*resolved, *self._unresolved]

    def stop(self) -> None:
        if self._task:
            self._task.cancel()

    def _connect(self, targets: Sequence[DirectTarget], *, replace: bool) -> None:
        self._node.connect(targets, replace=replace, now=self._clock())

    def _save(self) -> None:
        peers = self.wanted()
        self.invited = {peer: key for peer, key in self.invited.items() if peer in peers}
        self._store.save_targets(peers)
        save_invited(self._store, self.invited)

    async def resolve(self, peers: Sequence[str]) -> tuple[list[DirectTarget], list[str]]:
        """Return the resolved targets, and an error message for each of the others."""
        await self._prepare_lookups(peers)
        return await resolve_targets(peers)

    async def _prepare_lookups(self, peers: Sequence[str]) -> None:
        if peers and self._refresh_resolver is not None:
            await in_thread(self._refresh_resolver, "resolver")

    async def _look_up_each(self, peers: Sequence[str]) -> None:
        """Use each address as soon as it is known, so that a slow name delays no other peer."""
        await self._prepare_lookups(peers)
        await asyncio.gather(*map(self._look_up, peers))

    async def _look_up(self, peer: str) -> None:
        try:
            target = await resolve_target(peer)
        except UsageError as error:
            # A name that no longer resolves keeps its last address: the name server may be down.
            if peer in self._unresolved:
                log.warning("%s; trying again in %.0f s", error.message, self._interval_s)
            return
        if peer in self._unresolved:
            self._unresolved = [other for other in self._unresolved if other != peer]
            self._connect([target], replace=False)
        else:  # this ignores a target that was forgotten during the lookup
            self._node.update_addresses([target], self._clock())
        self._pump()

    async def _resolve_periodically(self) -> None:
        while True:
            await asyncio.sleep(time_to_tick(self._interval_s))
            unconnected = filter(has_name, self._node.direct.list_to_resolve())
            await self._look_up_each([*self._unresolved, *unconnected])


def read_invited(store: Store) -> dict[str, str] | None:
    """The stored `ConfiguredPeers.invited`; None if there is none, or if it is unreadable."""
    try:
        stored = Json.parse(store.find_text(_INVITED_KEY) or "")
        return {peer: key.text() for peer, key in stored.table().items()}
    except JsonError:
        return None


def save_invited(store: Store, invited: Mapping[str, str]) -> None:
    store.save_text(_INVITED_KEY, json.dumps(invited))


def has_name(text: str) -> bool:
    """Whether the target is a host name rather than an IP address."""
    try:
        ipaddress.ip_address(host_of(text))
    except ValueError:
        return True
    return False


async def resolve_target(text: str) -> DirectTarget:
    """Resolve `host[:port]` to its IP addresses, keeping the port if given (docs/protocol/mesh.md).

    Raises UsageError: `invalid peer name "X", should be host[:port]`, or the resolver's reason.
    """
    host, port_text = split_target(text)
    try:
        port = _parse_port(port_text) if port_text else 0
    except (OSError, ValueError):
        raise UsageError(f'invalid peer name "{text}": unknown port {port_text}') from None
    try:
        # Not loop.getaddrinfo: an unresponsive resolver would delay the router's exit.
        return await in_thread(lambda: _resolve_blocking(text, host, port), "resolver")
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise UsageError(f"lookup {host}: {reason}") from error


async def resolve_targets(texts: Sequence[str]) -> tuple[list[DirectTarget], list[str]]:
    """Return the resolved targets, and an error message for each of the others."""

    async def resolve(text: str) -> DirectTarget | str:
        try:
            return await resolve_target(text)
        except UsageError as error:
            return error.message

    # Concurrently, because an unresponsive name server delays each lookup.
    results = await asyncio.gather(*map(resolve, texts))
    targets = [result for result in results if isinstance(result, DirectTarget)]
    return targets, [result for result in results if isinstance(result, str)]


def _resolve_blocking(text: str, host: str, port: int) -> DirectTarget:
    addresses = resolve_peer(host)
    usable = [address for address in addresses if not lacks_family(address)] or addresses
    first, *others = [join_host_port(address, port) for address in usable]
    return DirectTarget(
        text=text,
        address=first,
        others=tuple(others),
        is_this_host=all(map(is_own_address, addresses)),
    )


def _parse_port(text: str) -> int:
    port = int(text) if text.isdigit() else socket.getservbyname(text, "tcp")
    if not 0 < port < 65536:
        raise ValueError(text)
    return port
