"""Keeps a copy of a host out of the mesh while the original is in it.

Peers own addresses by name, so two hosts with the same peer name would allocate the same addresses. A copy is
detected in two ways: before it joins, it dials the address stored on its disk; and its neighbours notice that
another live host with that name is connected. See docs/protocol/mesh.md#name-conflicts.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.connection_failures import Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.escaping import escape_line
from weave_cli.base.host_port import join_host_port
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import time_to_tick, wait_for_event
from weave_cli.host.system.own_addresses import find_source, is_own_address, list_external_addresses
from weave_cli.router.context import Subsystem
from weave_cli.router.mesh.name_conflicts import (
    CHANNEL,
    DuplicateNameDetector,
    EarlierConnection,
    NameConflict,
    NameConflicts,
    NameHolder,
    read_since,
)
from weave_cli.router.peers.name_history import NameHistory
from weave_cli.router.wire.intro import Features
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

#: How long to wait for a former address to respond before joining the mesh.
_PROBE_TIMEOUT_S: Final = 2.0
#: How often a copy dials the original, to announce itself and to check that the original still runs.
_PROBE_INTERVAL_S: Final = 10.0

Dial = Callable[[str, Callable[[str, Failure], None]], None]


class NameGuard(Subsystem):
    """Detects hosts that share a peer name, and keeps the copy out of the mesh.

    Consulted for each new connection and before each address allocation.
    """

    def __init__(
        self, name: PeerName, uid: int, store: Store, clock: Callable[[], float], to_unix: ToUnix = same_time
    ) -> None:
        self._name = name
        self._uid = uid
        self._clock = clock
        self._history = NameHistory(store, list_external_addresses(), to_unix(clock()))
        self.conflicts = NameConflicts(name, uid, self._history.since)
        self.channels = {CHANNEL: self.conflicts}
        self._duplicates = DuplicateNameDetector()
        #: `ip:port` of hosts that may know whether the original still runs.
        self._informed_hosts: set[str] = set()
        self._pending_probes: set[str] = set()
        #: Set when all probes have succeeded or failed.
        self._probes_done = asyncio.Event()
        self._task: asyncio.Task[None] | None = None

    def features(self) -> Mapping[str, str]:
        """Our extra handshake features, which Go routers ignore."""
        return self.conflicts.features(self._clock())

    def refusal(self) -> str | None:
        """Why this host must not take part in the mesh; None if it may."""
        conflict = self.conflicts.find_own_conflict(self._clock())
        return None if conflict is None else _describe_to_copy(conflict)

    def find_original(self) -> str | None:
        """The address of the host that this one is a copy of; None if it is not a copy."""
        conflict = self.conflicts.find_own_conflict(self._clock())
        return None if conflict is None else conflict.original

    async def start(self, dial: Dial, port: int) -> None:
        """Probe our former addresses for a router with our name, and keep probing while there is one."""
        former = [join_host_port(ip, port) for ip in self._history.former if not is_own_address(ip)]
        self._informed_hosts.update(former)
        self._probe(former, dial)
        if self._pending_probes:
            await wait_for_event(self._probes_done, _PROBE_TIMEOUT_S)
        if self.refusal() is None:
            self._history.forget_former()
        self._task = supervise("name conflicts", lambda: self._probe_periodically(dial))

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
        """Raise RemoteProtocolError if the connection must be refused because of a name conflict.

        address: `ip:port`, as the connection is listed. earlier: an existing connection to a router with the
        same name but another UID.
        """
        now = self._clock()
        was_refused = self.refusal() is not None
        self.conflicts.learn_from(features.extra, now)
        if self.conflicts.current(now):
            self.conflicts.end(remote_ip, features.name, now)
            self.conflicts.end(find_source(remote_ip) or "", self._name, now)
        if is_outbound and self.refusal() is not None:
            self._informed_hosts.add(address)
        since = read_since(features.extra)
        remote = NameHolder(address=remote_ip, nickname=features.nickname, uid=features.uid, since=since)
        if features.name == self._name and features.uid != self._uid:
            self._handle_own_name(remote, own_nickname, now)
        self._finish_probe(address)
        if refusal := self.refusal():
            if not was_refused:
                log.warning("%s", refusal)
            raise PeerRejectedError(Failure(refusal, FailureCode.NAME_CONFLICT))
        if earlier is not None:
            self._check_duplicate(features.name, remote, earlier, now)

    def _handle_own_name(self, remote: NameHolder, nickname: str, now: float) -> None:
        """Decide which host is the copy when the remote router has our name."""
        own_ip = find_source(remote.address) or remote.address
        us = NameHolder(address=own_ip, nickname=nickname, uid=self._uid, since=self.conflicts.since)
        wins_tie = not self._history.former and us.address < remote.address
        if us.is_older_than(remote) or (wins_tie and not remote.is_older_than(us)):
            self._record_conflict(self._name, now, original=us, copy=remote)
        else:
            self._record_conflict(self._name, now, original=remote, copy=us)

    def _check_duplicate(
        self, name: PeerName, remote: NameHolder, earlier: EarlierConnection, now: float
    ) -> None:
        """Two routers have introduced themselves with the same name: distinguish a restart from a copy."""
        are_alive = self._duplicates.are_both_alive(name, remote.uid, earlier.silence, now)
        if are_alive is None:
            raise RemoteProtocolError(f"an earlier connection to {earlier.address} still responds")
        if not are_alive:
            return
        if remote.is_older_than(earlier):
            self._record_conflict(name, now, original=remote, copy=earlier)
            return
        self._record_conflict(name, now, original=earlier, copy=remote)
        message = f"{earlier.address} has the same peer name"
        raise PeerRejectedError(Failure(message, FailureCode.NAME_CONFLICT))

    def _record_conflict(self, name: PeerName, now: float, *, original: NameHolder, copy: NameHolder) -> None:
        conflict = NameConflict(
            name=name,
            nickname=escape_line(original.nickname),
            original=original.address,
            copy=copy.address,
            since=original.since,
            copy_uid=copy.uid,
        )
        if conflict not in self.conflicts.current(now):
            log.warning(
                "%s is a copy of %s (%s), with the same peer name: run 'weave rejoin' there",
                conflict.copy,
                conflict.nickname,
                conflict.original,
            )
        self.conflicts.note(conflict, now)

    def _probe(self, addresses: Iterable[str], dial: Dial) -> None:
        for address in addresses:
            self._pending_probes.add(address)
            dial(address, lambda target, _failure: self._finish_probe(target))

    def _finish_probe(self, address: str) -> None:
        self._pending_probes.discard(address)
        if not self._pending_probes:
            self._probes_done.set()

    async def _probe_periodically(self, dial: Dial) -> None:
        while True:
            await asyncio.sleep(time_to_tick(_PROBE_INTERVAL_S))
            if self.refusal() is not None:
                self._probe(tuple(self._informed_hosts), dial)


def _describe_to_copy(conflict: NameConflict) -> str:
    return (
        f"this host ({conflict.copy}) is a copy of {conflict.nickname} ({conflict.original}):"
        " run 'weave rejoin' here"
    )
