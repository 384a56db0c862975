"""Remembers where other hosts were, since when they cannot be reached, and why they were refused.

Addresses and times are stored, so that a restart of this router does not make a host that restarts, too, look
as if it were gone for good.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.escaping import escape_line
from weave_cli.base.names import PeerName, format_peer_name, parse_peer_name
from weave_cli.router.mesh.failure_detector import SILENCE_LIMIT_S
from weave_cli.router.mesh.rate_limit import RateLimiter
from weave_cli.router.mesh.rejections import Rejection
from weave_cli.router.store.database import Store
from weave_cli.router_api.report.other_hosts import RefusedHost, SilentPeer

_KEY: Final = "peer_contacts"
#: Seconds that a refusal counts: hosts try again every minute or so.
_REFUSAL_S: Final = 180.0
#: Only for so many IP addresses, as anybody may connect.
_MAX_REFUSALS: Final = 200
#: Seconds for which a host that fell silent is listed. Later it is missed only if it owns addresses.
_SILENCE_S: Final = 3600.0
#: Seconds by which a clock is set, not adjusted.
_SET_S: Final = 2.0
#: While a mesh forms, new contacts are written together, as each write waits for the disk.
_SAVE_GAP_PER_HOST_S: Final = 0.05


@dataclass(frozen=True, slots=True, kw_only=True)
class UnreachablePeer:
    """A peer that owns addresses, but is not in the mesh.

    nickname, and address of its host: empty if unknown. seconds: for how long. refusal: why it cannot connect
    although it runs, or an empty string.
    """

    name: PeerName
    nickname: str
    address: str
    seconds: int
    refusal: str


@dataclass(slots=True)
class _Contact:
    nickname: str = ""
    address: str = ""
    since: float | None = None
    #: Whether `since` was read from the clock in this run of the router.
    is_recent: bool = False


@dataclass(frozen=True, slots=True)
class _Silence:
    contact: _Contact
    since: float
    was_owner: bool


@dataclass(frozen=True, slots=True)
class _Refusal:
    reason: str
    first_at: float
    last_at: float


@dataclass(slots=True)
class PeerContacts:
    """is_known: whether a peer is in the mesh; owners: the peers that own addresses."""

    store: Store
    clock: Callable[[], float]
    is_known: Callable[[PeerName], bool]
    owners: Callable[[], Iterable[PeerName]]
    monotonic: Callable[[], float] = time.monotonic
    rejections: Callable[[float], Mapping[PeerName, Rejection]] = lambda now: {}
    """Peers that were rejected after their introduction, here or by other hosts."""
    _contacts: dict[PeerName, _Contact] = field(default_factory=dict)
    _away: set[PeerName] = field(default_factory=set)
    _refusals: dict[str, _Refusal] = field(default_factory=dict)
    _silent_neighbours: frozenset[PeerName] = frozenset()
    _silences: dict[PeerName, _Silence] = field(default_factory=dict)
    """Of these, and of those that have left the mesh since."""
    _clock_lead_s: float = 0.0
    _saves: RateLimiter = field(default_factory=lambda: RateLimiter(0))

    def recall(self) -> None:
        """At the start, when nobody is connected yet."""
        self._clock_lead_s = self.clock() - self.monotonic()
        for name, (nickname, address, since) in json.loads(self.store.find_text(_KEY) or "{}").items():
            self._contacts[parse_peer_name(name)] = _Contact(nickname, address, since)
        self.forgotten({*self._contacts, *self.owners()})

    def nicknames(self) -> dict[PeerName, str]:
        return {name: one.nickname for name, one in self._contacts.items() if one.nickname}

    def introduced(self, name: PeerName, nickname: str, ip: str) -> None:
        """A connection with this peer has begun, and was not refused."""
        self._refusals.pop(ip, None)
        # Also under another name: a host that was installed anew.
        self._silences = {
            other: one
            for other, one in self._silences.items()
            if other != name and (one.contact.nickname, one.contact.address) != (nickname, ip)
        }
        contact = self._contacts.setdefault(name, _Contact())
        if (contact.nickname, contact.address) != (nickname, ip):
            contact.nickname, contact.address = nickname, ip
            self._saves.gap_s = _SAVE_GAP_PER_HOST_S * len(self._contacts)
            self._saves.request(self.clock())
            self.on_wake(self.clock())

    def refused(self, ip: str, reason: str) -> None:
        """A router runs at this address, but does not have our password."""
        now, before = self.monotonic(), self._find_recent_refusal(ip)
        self._refusals.pop(ip, None)
        self._refusals[ip] = _Refusal(reason, before.first_at if before else now, now)
        if len(self._refusals) > _MAX_REFUSALS:
            del self._refusals[next(iter(self._refusals))]

    def set_silent(self, names: frozenset[PeerName]) -> None:
        """Exactly these neighbours do not respond."""
        owners, since = set(self.owners()), self.monotonic() - SILENCE_LIMIT_S
        for name in names - self._silent_neighbours:
            self._silences[name] = _Silence(self._contacts.get(name, _Contact()), since, name in owners)
        self._silent_neighbours = names
        self._end_silences()

    def forgotten(self, names: Iterable[PeerName]) -> None:
        """These peers are not in the mesh any more."""
        owners = set(self.owners())
        for name in names:
            if name not in owners:
                # Nothing of it is missed.
                self._contacts.pop(name, None)
                self._away.discard(name)
                continue
            contact = self._contacts.setdefault(name, _Contact())
            if contact.since is None:
                contact.since, contact.is_recent = self.clock(), True
            self._away.add(name)
        self._save()

    def settle(self) -> None:
        """To be called after each event: notices peers that are back."""
        self._follow_clock()
        self._end_silences()
        back = [name for name in self._away if self.is_known(name)]
        for name in back:
            self._away.discard(name)
            self._contacts[name].since = None
        if back:
            self._save()

    def next_wake(self) -> float | None:
        return self._saves.due

    def on_wake(self, now: float) -> None:
        if self._saves.take(now):
            self._save()

    def set_back(self, by_s: float) -> None:
        self._saves.set_back(by_s)

    def find_refusal(self, name: PeerName) -> str:
        """Why a connection with the peer's host was refused in the last minutes; empty if none was."""
        contact = self._contacts.get(name)
        refusal = self._find_recent_refusal(contact.address if contact else "") or self.rejections(
            self.clock()
        ).get(name)
        return refusal.reason if refusal else ""

    def list_refused(self) -> list[RefusedHost]:
        now = self.clock()
        refused = {
            rejection.ip: (rejection.reason, now - rejection.first_at)
            for rejection in self.rejections(now).values()
            if rejection.ip
        }
        for name, contact in self._contacts.items():
            if self.is_known(name):  # the host may have been reset, and have joined under another name
                refused.pop(contact.address, None)
        for ip in self._refusals:
            if refusal := self._find_recent_refusal(ip):
                refused[ip] = (refusal.reason, self.monotonic() - refusal.first_at)
        return [
            {"Address": ip, "Refusal": escape_line(reason), "Seconds": int(seconds)}
            for ip, (reason, seconds) in refused.items()
        ]

    def list_silent(self) -> list[SilentPeer]:
        owners = set(self.owners())
        return [
            {
                "Name": format_peer_name(name),
                "NickName": escape_line(one.contact.nickname),
                "Address": one.contact.address,
                "Seconds": int(self.monotonic() - one.since),
            }
            for name, one in self._silences.items()
            if name in owners or not one.was_owner or self.is_known(name)  # else: `weave rmpeer`
        ]

    def unreachable(self) -> list[UnreachablePeer]:
        now = self.clock()
        rejections = self.rejections(now)
        found = []
        for name in sorted(set(self.owners())):
            if self.is_known(name):
                continue
            contact = self._contacts.get(name, _Contact())
            since = now if contact.since is None else contact.since
            if name in rejections:  # each of its attempts counts as a return
                since = min(since, rejections[name].first_at)
            found.append(
                UnreachablePeer(
                    name=name,
                    nickname=contact.nickname,
                    address=contact.address,
                    seconds=max(0, int(now - since)),
                    refusal=self.find_refusal(name),
                )
            )
        return found

    def _find_recent_refusal(self, ip: str) -> _Refusal | None:
        found = self._refusals.get(ip)
        return found if found and self.monotonic() - found.last_at < _REFUSAL_S else None

    def _end_silences(self) -> None:
        for name in self._silences.keys() - self._silent_neighbours:
            if self.is_known(name) or self.monotonic() - self._silences[name].since > _SILENCE_S:
                del self._silences[name]

    def _follow_clock(self) -> None:
        """A host may learn the time only after its start: that must not make others look long gone."""
        lead_s = self.clock() - self.monotonic()
        set_by_s, self._clock_lead_s = lead_s - self._clock_lead_s, lead_s
        if abs(set_by_s) < _SET_S:
            return
        for contact in self._contacts.values():
            if contact.since is not None and contact.is_recent:
                contact.since += set_by_s
        self._save()

    def _save(self) -> None:
        contacts = {
            format_peer_name(name): (one.nickname, one.address, one.since)
            for name, one in self._contacts.items()
        }
        self.store.save_text(_KEY, json.dumps(contacts))
