"""Records the addresses of other hosts, since when they have been unreachable, and why they were refused.

Addresses and times are stored, so that after a restart of this router, a host that is also restarting does
not appear to be gone for good.
"""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.connection_failures import Failure
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.diagnosis.connections import format_failure
from weave_cli.router.mesh.failure_detector import SILENCE_LIMIT_S
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.mesh.rejections import Rejection
from weave_cli.router_api.report.mesh import RefusedHost, SilentPeer
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

_KEY: Final = "peer_contacts"
#: Refused hosts retry about once a minute.
_REFUSAL_LIFETIME_S: Final = 180.0
#: Limited because any client can connect.
_MAX_REFUSALS: Final = 200
#: How long a silent host is listed. After that, it is reported only if it owns addresses.
_SILENCE_LIFETIME_S: Final = 3600.0
#: How long after a restart the neighbours are expected back. Go routers wait up to nine minutes to dial.
_RETURN_S: Final = 600.0
#: A larger change of the system time is a step, not a gradual adjustment.
_CLOCK_STEP_S: Final = 2.0
#: While a mesh forms, new contacts are written in batches, because each write waits for the disk.
_SAVE_GAP_PER_PAIR_S: Final = 0.02
_MAX_SAVE_GAP_S: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreachablePeer:
    """A peer that owns addresses but is not in the mesh.

    nickname and address are empty if unknown. seconds: how long it has been unreachable. failure: why it
    cannot connect although it is running.
    """

    name: PeerName
    nickname: str
    address: str
    seconds: int
    failure: Failure | None


@dataclass(slots=True)
class _Contact:
    nickname: str = ""
    address: str = ""
    since: float | None = None
    """Unix time, as stored."""
    lost_at: float | None = None
    """The same moment on the steady clock, if it was during this run of the router."""

    def measure_absence(self, now: float, to_unix: ToUnix) -> float:
        if self.lost_at is not None:
            return now - self.lost_at
        return 0 if self.since is None else to_unix(now) - self.since


@dataclass(frozen=True, slots=True)
class _Silence:
    contact: _Contact
    since: float
    was_owner: bool


@dataclass(frozen=True, slots=True)
class _Refusal:
    failure: Failure
    first_at: float
    last_at: float


@dataclass(slots=True)
class PeerContacts:
    """Remembers where peers were last seen, and since when they have been unreachable.

    is_known: whether a peer is in the mesh. owners: the peers that own addresses.
    """

    store: Store
    clock: Callable[[], float]
    is_known: Callable[[PeerName], bool]
    owners: Callable[[], Iterable[PeerName]]
    rejections: Callable[[float], Mapping[PeerName, Rejection]]
    """Peers that this or another host rejected after their introduction."""
    to_unix: ToUnix = same_time
    revoked: Set[PeerName] = frozenset()
    """The hosts that are no longer members, so that their silence is expected."""
    _contacts: dict[PeerName, _Contact] = field(default_factory=dict)
    _unreachable: set[PeerName] = field(default_factory=set)
    _refusals: dict[str, _Refusal] = field(default_factory=dict)
    _silent_neighbours: frozenset[PeerName] = frozenset()
    _silences: dict[PeerName, _Silence] = field(default_factory=dict)
    """The silent neighbours, including those that have since left the mesh."""
    _saves: RateLimiter = field(default_factory=lambda: RateLimiter(0))
    _expected: dict[PeerName, str] = field(default_factory=dict)
    """The addresses of the last run's neighbours that own no addresses, and have not connected again."""
    _expected_until: float = 0.0

    def restore(self) -> None:
        """Load the stored contacts. Call this at startup, before any peer is connected."""
        self._contacts = _decode_contacts(self.store.find_text(_KEY) or "{}")
        owners = set(self.owners())
        self._expected = {name: entry.address for name, entry in self._contacts.items() if name not in owners}
        self._expected_until = self.clock() + _RETURN_S
        self.forgotten({*self._contacts, *owners})

    def nicknames(self) -> dict[PeerName, str]:
        return {name: contact.nickname for name, contact in self._contacts.items() if contact.nickname}

    def find_address(self, name: PeerName) -> str:
        """The IP address of the last connection with this peer; empty if unknown."""
        contact = self._contacts.get(name)
        return contact.address if contact else ""

    def list_remembered(self) -> set[tuple[PeerName, str]]:
        """The peers that are in the mesh, are expected back, or own addresses, and their last IP address."""
        owners = set(self.owners())
        contacts = self._contacts.items()
        peers = {
            (name, contact.address) for name, contact in contacts if name in owners or self.is_known(name)
        }
        return peers.union(self._expected.items() if self.clock() < self._expected_until else ())

    def introduced(self, name: PeerName, nickname: str, ip: str) -> None:
        """Record an accepted connection with this peer."""
        self._refusals.pop(ip, None)
        self._expected.pop(name, None)
        # A reinstalled host returns under another name.
        self._silences = {
            other: silence
            for other, silence in self._silences.items()
            if other != name and (silence.contact.nickname, silence.contact.address) != (nickname, ip)
        }
        contact = self._contacts.setdefault(name, _Contact())
        if (contact.nickname, contact.address) != (nickname, ip):
            contact.nickname = nickname
            contact.address = ip
            self._saves.gap_s = min(_SAVE_GAP_PER_PAIR_S * len(self._contacts) ** 2 / 2, _MAX_SAVE_GAP_S)
            self._saves.request(self.clock())
            self.on_wake(self.clock())

    def refused(self, ip: str, failure: Failure) -> None:
        """Record that the router at this address does not have our password."""
        now = self.clock()
        previous = self._find_recent_refusal(ip)
        self._refusals.pop(ip, None)
        self._refusals[ip] = _Refusal(failure, previous.first_at if previous else now, now)
        if len(self._refusals) > _MAX_REFUSALS:
            del self._refusals[next(iter(self._refusals))]

    def set_silent(self, names: frozenset[PeerName]) -> None:
        """Replace the set of neighbours that do not respond."""
        owners = set(self.owners())
        since = self.clock() - SILENCE_LIMIT_S
        for name in names - self._silent_neighbours:
            self._silences[name] = _Silence(self._contacts.get(name, _Contact()), since, name in owners)
        self._silent_neighbours = names
        self._end_silences()

    def forgotten(self, names: Iterable[PeerName]) -> None:
        """Record that these peers have left the mesh."""
        owners = set(self.owners())
        for name in names:
            if name not in owners:
                # Only peers that own addresses are reported as unreachable.
                self._contacts.pop(name, None)
                self._unreachable.discard(name)
                continue
            contact = self._contacts.setdefault(name, _Contact())
            if contact.since is None:
                contact.lost_at = self.clock()
                contact.since = self.to_unix(contact.lost_at)
            self._unreachable.add(name)
        self._save()

    def settle(self) -> None:
        """Detect peers that have returned. Call this after each event."""
        self._correct_stored_times()
        self._end_silences()
        returned = [name for name in self._unreachable if self.is_known(name)]
        for name in returned:
            self._unreachable.discard(name)
            self._contacts[name].since = None
            self._contacts[name].lost_at = None
        if returned:
            self._save()

    def next_wake(self) -> float | None:
        return self._saves.due

    def on_wake(self, now: float) -> None:
        if self._saves.take(now):
            self._save()

    def find_refusal(self, name: PeerName) -> str:
        """Why the peer's host was refused in the last few minutes; empty if it was not."""
        failure = self._find_failure(name)
        return failure.message if failure else ""

    def list_refused(self) -> list[RefusedHost]:
        now = self.clock()
        refused = {
            rejection.ip: (rejection.failure, now - rejection.first_at)
            for rejection in self.rejections(now).values()
            if rejection.ip
        }
        for name, contact in self._contacts.items():
            if self.is_known(name):  # the host may have been reset and rejoined under another name
                refused.pop(contact.address, None)
        for ip in self._refusals:
            if refusal := self._find_recent_refusal(ip):
                refused[ip] = (refusal.failure, self.clock() - refusal.first_at)
        return [
            {
                "Address": ip,
                "Refusal": escape_line(failure.message),
                "Seconds": int(seconds),
                **format_failure(failure),
            }
            for ip, (failure, seconds) in refused.items()
        ]

    def list_silent(self) -> list[SilentPeer]:
        owners = set(self.owners())
        return [
            {
                "Name": format_peer_name(name),
                "NickName": escape_line(silence.contact.nickname),
                "Address": silence.contact.address,
                "Seconds": int(self.clock() - silence.since),
            }
            for name, silence in self._silences.items()
            # An owner that no longer owns anything was removed with `weave rmpeer`.
            if name in owners or not silence.was_owner or self.is_known(name)
            if name not in self.revoked
        ]

    def unreachable(self) -> list[UnreachablePeer]:
        now = self.clock()
        rejections = self.rejections(now)
        peers = []
        for name in sorted(set(self.owners())):
            if self.is_known(name):
                continue
            contact = self._contacts.get(name, _Contact())
            seconds = contact.measure_absence(now, self.to_unix)
            if name in rejections:  # each of its attempts resets `since`
                seconds = max(seconds, now - rejections[name].first_at)
            peers.append(
                UnreachablePeer(
                    name=name,
                    nickname=contact.nickname,
                    address=contact.address,
                    seconds=max(0, int(seconds)),
                    failure=self._find_failure(name),
                )
            )
        return peers

    def _find_failure(self, name: PeerName) -> Failure | None:
        contact = self._contacts.get(name)
        if refusal := self._find_recent_refusal(contact.address if contact else ""):
            return refusal.failure
        rejection = self.rejections(self.clock()).get(name)
        return rejection.failure if rejection else None

    def _find_recent_refusal(self, ip: str) -> _Refusal | None:
        refusal = self._refusals.get(ip)
        return refusal if refusal and self.clock() - refusal.last_at < _REFUSAL_LIFETIME_S else None

    def _end_silences(self) -> None:
        for name in self._silences.keys() - self._silent_neighbours:
            if self.is_known(name) or self.clock() - self._silences[name].since > _SILENCE_LIFETIME_S:
                del self._silences[name]

    def _correct_stored_times(self) -> None:
        """Store the times again after the system time was set, for the next run of the router."""
        for name in self._unreachable:
            contact = self._contacts[name]
            if contact.lost_at is None or contact.since is None:
                continue
            if abs(self.to_unix(contact.lost_at) - contact.since) >= _CLOCK_STEP_S:
                contact.since = self.to_unix(contact.lost_at)
                self._save()

    def _save(self) -> None:
        contacts = {
            format_peer_name(name): (contact.nickname, contact.address, contact.since)
            for name, contact in self._contacts.items()
        }
        self.store.save_text(_KEY, json.dumps(contacts))


def _decode_contacts(text: str) -> dict[PeerName, _Contact]:
    """Decode the stored contacts. Unreadable data is discarded, because the router must start anyway."""
    contacts = {}
    try:
        for name, row in Json.parse(text).table().items():
            nickname, address, since = row.row(3)
            contacts[parse_peer_name(name)] = _Contact(
                nickname.text(), address.text(), None if since.is_null else since.number()
            )
    except (JsonError, UsageError) as error:
        log.warning("discarding unreadable addresses of other hosts: %s", error)
        return {}
    return contacts
