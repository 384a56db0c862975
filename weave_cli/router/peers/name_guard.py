"""Keeps a copy of a host out of the mesh while the original is in it (docs/protocol/mesh.md#name-conflicts).

Peers own addresses by name, so two hosts with one name would give out the same ones. A copy finds out in two
ways: it asks at the address that its disk remembers, before it joins; and its neighbours notice that another
host with that name is connected, and alive.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.escaping import escape_line
from weave_cli.base.names import PeerName
from weave_cli.host.system.own_addresses import find_source, is_own_address, list_outer_addresses
from weave_cli.net.addresses import join_host_port
from weave_cli.router.mesh.name_conflicts import (
    DuplicateNameDetector,
    EarlierConnection,
    NameConflict,
    NameConflicts,
    has_had_name_longer,
    read_since,
)
from weave_cli.router.peers.name_history import NameHistory
from weave_cli.router.store.database import Store
from weave_cli.router.wire.intro import Features

log = logging.getLogger(__name__)

#: How long a former address may take to answer before this host joins the mesh.
_PATIENCE_S: Final = 2.0
#: How often a copy shows itself to the original, and sees whether that is still there.
_REPEAT_S: Final = 10.0

Dial = Callable[[str, Callable[[str, str], None]], None]


class NameGuard:
    """Asked for each new connection, and before addresses are given out."""

    def __init__(self, name: PeerName, uid: int, store: Store, clock: Callable[[], float]) -> None:
        self._name = name
        self._uid = uid
        self._clock = clock
        self._history = NameHistory(store, list_outer_addresses(), clock())
        self.conflicts = NameConflicts(name, uid, self._history.since)
        self._duplicates = DuplicateNameDetector()
        #: `ip:port` of hosts that may know whether the original is still there.
        self._informed_hosts: set[str] = set()
        self._asked: set[str] = set()
        #: Set when all whom we asked have answered, or cannot.
        self._answered = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def features(self) -> Mapping[str, str]:
        """What Go routers ignore of our introduction."""
        return self.conflicts.features(self._clock())

    def refusal(self) -> str | None:
        """Why this host must not take part in the mesh; None if it may."""
        conflict = self.conflicts.against_us(self._clock())
        return None if conflict is None else _describe_to_copy(conflict)

    def find_original(self) -> str | None:
        """The address of the host that this one is a copy of; None if it is none."""
        conflict = self.conflicts.against_us(self._clock())
        return None if conflict is None else conflict.original

    async def begin(self, dial: Dial, port: int) -> None:
        """Ask at our former addresses whether a router there has our name; then repeat it while one does."""
        former = [join_host_port(ip, port) for ip in self._history.former if not is_own_address(ip)]
        self._informed_hosts.update(former)
        self._ask(former, dial)
        if self._asked:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._answered.wait(), _PATIENCE_S)
        if self.refusal() is None:
            self._history.forget_former()
        self._task = asyncio.create_task(self._repeat(dial))

    def stop(self) -> None:
        if self._task:
            self._task.cancel()

    def check(
        self,
        features: Features,
        *,
        address: str,
        remote_ip: str,
        is_outbound: bool,
        earlier: EarlierConnection | None,
        own_nickname: str,
    ) -> None:
        """Raise RemoteProtocolError if a connection has to be refused for its name.

        address: `ip:port`, as the connection is listed. earlier: an earlier connection to that name, from a
        router with another uid.
        """
        now = self._clock()
        was_refused = self.refusal() is not None
        self.conflicts.learn_from(features.extra, now)
        if self.conflicts.current(now):
            self.conflicts.end(remote_ip, features.name, now)
            self.conflicts.end(find_source(remote_ip) or "", self._name, now)
        if is_outbound and self.refusal() is not None:
            self._informed_hosts.add(address)
        if features.name == self._name and features.uid != self._uid:
            self._note_same_name(features, remote_ip, own_nickname, now)
        self._heard_of(address)
        if refusal := self.refusal():
            if not was_refused:
                log.warning("%s", refusal)
            raise RemoteProtocolError(refusal)
        if earlier is not None:
            self._compare(features, remote_ip, earlier, now)

    def _note_same_name(self, features: Features, remote_ip: str, own_nickname: str, now: float) -> None:
        """The router at the other end has our name."""
        ours, theirs = self.conflicts.since, read_since(features.extra)
        own_ip = find_source(remote_ip) or remote_ip
        keeps = has_had_name_longer(ours, theirs)
        if keeps is None:
            keeps = not self._history.former and own_ip < remote_ip
        self._note(
            features.name,
            own_nickname if keeps else features.nickname,
            original=own_ip if keeps else remote_ip,
            copy=remote_ip if keeps else own_ip,
            since=ours if keeps else theirs,
            copy_uid=features.uid if keeps else self._uid,
            now=now,
        )

    def _compare(self, features: Features, remote_ip: str, earlier: EarlierConnection, now: float) -> None:
        """Two routers introduced themselves by one name: is it one that restarted?"""
        are_alive = self._duplicates.are_both_alive(features.name, features.uid, earlier.silence, now)
        if are_alive is None:
            raise RemoteProtocolError(f"an earlier connection to {earlier.address} still responds")
        if not are_alive:
            return
        since = read_since(features.extra)
        is_original = since is not None and has_had_name_longer(since, earlier.since) is True
        original, copy = (remote_ip, earlier.address) if is_original else (earlier.address, remote_ip)
        self._note(
            features.name,
            features.nickname if is_original else earlier.nickname,
            original=original,
            copy=copy,
            since=since if is_original else earlier.since,
            copy_uid=earlier.uid if is_original else features.uid,
            now=now,
        )
        if not is_original:
            raise RemoteProtocolError(f"{original} has the same peer name")

    def _note(
        self,
        name: PeerName,
        nickname: str,
        *,
        original: str,
        copy: str,
        since: int | None,
        copy_uid: int,
        now: float,
    ) -> None:
        conflict = NameConflict(
            name=name,
            nickname=escape_line(nickname),
            original=original,
            copy=copy,
            since=since,
            copy_uid=copy_uid,
        )
        if conflict not in self.conflicts.current(now):
            log.warning(
                "%s is a copy of %s (%s), with the same peer name: run 'weave rejoin' there",
                copy,
                conflict.nickname,
                original,
            )
        self.conflicts.note(conflict, now)

    def _ask(self, addresses: Iterable[str], dial: Dial) -> None:
        for address in addresses:
            self._asked.add(address)
            dial(address, lambda target, _reason: self._heard_of(target))

    def _heard_of(self, address: str) -> None:
        self._asked.discard(address)
        if not self._asked:
            self._answered.set()

    async def _repeat(self, dial: Dial) -> None:
        while True:
            await asyncio.sleep(_REPEAT_S)
            if self.refusal() is not None:
                self._ask(tuple(self._informed_hosts), dial)


def _describe_to_copy(conflict: NameConflict) -> str:
    return (
        f"this host ({conflict.copy}) is a copy of {conflict.nickname} ({conflict.original}):"
        " run 'weave rejoin' here"
    )
