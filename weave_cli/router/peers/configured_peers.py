"""The peers that the operator wants to be connected to: resolved, remembered over restarts, tried again.

At a router's first start a peer whose name does not resolve is an error that the operator sees. After a
restart it is not: the resolver may be later than we are, and whoever could correct the name does not watch.

Names come to mean other addresses: those of peers that are not connected are looked up again and again.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
from collections.abc import Callable, Sequence
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.daemon.tasks import in_thread
from weave_cli.host.netlink.ip_sockets import resolve_host
from weave_cli.host.system.own_addresses import is_own_address, lacks_family
from weave_cli.net.addresses import join_host_port, split_host_port
from weave_cli.net.peer_targets import split_target
from weave_cli.router.mesh.dial_schedule import DirectTarget
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)

#: Seconds between two looks for the addresses of peers that are not connected.
RESOLVE_INTERVAL_S: Final = 10.0


class ConfiguredPeers:
    """Tells the mesh node whom to dial, and the store whom it was told."""

    def __init__(
        self,
        node: MeshNode,
        store: Store,
        clock: Callable[[], float],
        pump: Callable[[], None],
        *,
        prepare: Callable[[], None] = lambda: None,
        interval_s: float = RESOLVE_INTERVAL_S,
    ) -> None:
        """prepare: brings what names are looked up in up to date; may block."""
        self._node = node
        self._store = store
        self._clock = clock
        self._pump = pump
        self._prepare = prepare
        self._interval_s = interval_s
        self._unresolved: list[str] = []
        self._task: asyncio.Task[None] | None = None

    def expect(self, peers: Sequence[str]) -> None:
        """Want the peers of the command line before they have addresses, until `begin`.

        A request for an address now must not make the router divide the range alone.
        """
        self._unresolved = list(peers)

    async def begin(self, peers: Sequence[str]) -> None:
        """Connect to the peers of the command line; raises UsageError for those without an address."""
        found, problems = await self._look_up(peers)
        if problems:
            raise UsageError("; ".join(problems), hint="Give peers as host[:port], with names that resolve.")
        self._connect(found, replace=False)
        self._unresolved.clear()
        self._save()
        self._task = asyncio.create_task(self._look_again())

    def recall(self, peers: Sequence[str]) -> None:
        """Want those that connect and forget left, or `peers` when there never were any.

        To be called before connect and forget may be, lest they save what they know and nothing else.
        """
        saved = self._store.targets()
        self._unresolved = list(peers if saved is None else saved)

    async def resume(self) -> None:
        """Connect to those that were recalled."""
        await self._resolve()
        self._task = asyncio.create_task(self._look_again())

    async def connect(self, peers: Sequence[str], *, replace: bool) -> Sequence[str]:
        """Add peers, or put them in the place of all; the sentence why not for each that has no address."""
        found, problems = await self._look_up(peers)
        if replace:
            self._unresolved.clear()
        self._connect(found, replace=replace)
        self._save()
        self._pump()
        return problems

    def forget(self, peers: Sequence[str]) -> None:
        """Want these no more, named as they were given."""
        self._unresolved = [peer for peer in self._unresolved if peer not in peers]
        self._node.forget(peers, self._clock())
        self._save()
        self._pump()

    def wanted(self) -> list[str]:
        """All of them, also those whose address nobody knows yet, as the operator spelt them."""
        return [*self._node.direct_targets(), *self._unresolved]

    def stop(self) -> None:
        if self._task:
            self._task.cancel()

    def _connect(self, found: Sequence[DirectTarget], *, replace: bool) -> None:
        self._node.connect(found, replace=replace, now=self._clock())

    def _save(self) -> None:
        self._store.save_targets(self.wanted())

    async def _look_up(self, peers: Sequence[str]) -> tuple[list[DirectTarget], list[str]]:
        """Those that have an address, and for each of the others the sentence why not."""
        if peers:
            await in_thread(self._prepare, "resolver")
        return await resolve_targets(peers)

    async def _resolve(self) -> None:
        found, problems = await self._look_up(self._unresolved)
        resolved = {one.text for one in found}
        # Somebody may have forgotten one while the resolver was asked.
        wanted = [one for one in found if one.text in self._unresolved]
        self._unresolved = [peer for peer in self._unresolved if peer not in resolved]
        self._connect(wanted, replace=False)
        for problem in problems:
            log.warning("%s; trying again in %.0f s", problem, self._interval_s)

    async def _look_again(self) -> None:
        while True:
            await asyncio.sleep(self._interval_s)
            if self._unresolved:
                await self._resolve()
                self._pump()
            if unmet := [text for text in self._node.unconnected_targets() if has_name(text)]:
                # Who has no address any more keeps the last one: the name server may be what is missing.
                found, _ = await self._look_up(unmet)
                self._node.update_addresses(found, self._clock())
                self._pump()


def has_name(text: str) -> bool:
    """Is the target given by a name, which may come to mean another address?"""
    try:
        ipaddress.ip_address(split_host_port(text)[0])
    except ValueError:
        return True
    return False


async def resolve_target(text: str) -> DirectTarget:
    """The target with its IP addresses, and its port when one was given (docs/protocol/mesh.md).

    Raises UsageError: `invalid peer name "X", should be host[:port]`, or the resolver's reason.
    """
    host, port_text = split_target(text)
    try:
        port = _parse_port(port_text) if port_text else 0
    except (OSError, ValueError):
        raise UsageError(f'invalid peer name "{text}": unknown port {port_text}') from None
    try:
        # Not the loop's own getaddrinfo: the router would end no sooner than a resolver that does not answer.
        return await in_thread(lambda: _look_up(text, host, port), "resolver")
    except (OSError, UnicodeError) as error:
        reason = getattr(error, "strerror", None) or str(error)
        raise UsageError(f"lookup {host}: {reason}") from error


async def resolve_targets(texts: Sequence[str]) -> tuple[list[DirectTarget], list[str]]:
    """Those that have an address, and for each of the others the sentence why not."""

    async def resolve(text: str) -> DirectTarget | str:
        try:
            return await resolve_target(text)
        except UsageError as error:
            return error.message

    # All at once: a name server that does not answer takes its time for each.
    results = await asyncio.gather(*map(resolve, texts))
    found = [one for one in results if isinstance(one, DirectTarget)]
    return found, [one for one in results if isinstance(one, str)]


def _look_up(text: str, host: str, port: int) -> DirectTarget:
    """What the C library finds; may take long."""
    addresses = resolve_host(host)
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
