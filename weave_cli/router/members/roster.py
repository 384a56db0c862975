"""The members of the mesh and its current secret, derived from a set of signed records. No I/O.

Hosts that have the same records reach the same result, in whatever order the records arrived. A revocation is
never undone. The caller passes only records from hosts that `accepts` allows.

The records of an ephemeral host expire unless it renews its profile. Each host drops them by its own clock,
so no tombstones are needed, and a host that was off cannot bring them back.
"""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence, Set
from hashlib import sha256
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import HostKey, seal
from weave_cli.router.members.records import (
    MAX_NICKNAME,
    Admission,
    Generation,
    MemberRecord,
    Profile,
    Revocation,
    check_signature,
    parse_record,
    sign_record,
)

SECRET_SIZE: Final = 32
#: Beyond this many bytes no new host is recorded, so that all records fit into one message.
_MAX_SIZE: Final = 6 << 20
#: Limits the signatures that a host which is not a member can make us check.
_MAX_CHAIN: Final = 64
_RENEWAL_S: Final = 24 * 3600
#: Longer than the longest lease plus the time between renewals.
RETENTION_S: Final = 10 * 24 * 3600
#: Hosts drop records at the same moments, because they exchange all records while their digests differ.
_EXPIRY_STEP_S: Final = 3600


class Roster:
    """Derives the members and the current secret from signed records.

    Methods that add records return the new ones, which the caller must pass on to other hosts.
    """

    def __init__(self, key: HostKey, random_bytes: Callable[[int], bytes], secret: bytes | None) -> None:
        """Create a roster with no records.

        secret: the last known one; None before the first revocation.
        """
        self.key = key
        self.secret = secret
        self.profiles: dict[str, Profile] = {}
        self.admissions: dict[str, list[Admission]] = {}
        self.revocations: list[Revocation] = []
        self.generation: Generation | None = None
        self.trusted: frozenset[str] = frozenset()
        """The keys that have joined legitimately, including those that were revoked later."""
        self.members: frozenset[str] = frozenset()
        self.changes = 0
        self._random_bytes = random_bytes
        self._texts: set[str] = set()
        self._size = 0
        self._cutoff = 0

    @property
    def is_member(self) -> bool:
        return self.accepts(self.key.public)

    @property
    def is_full(self) -> bool:
        return self._size > _MAX_SIZE

    def accepts(self, key: str | None) -> bool:
        """Whether a host with this key, or without one, may connect. At first the password is enough."""
        return not self.revocations or key in self.members

    def list_active(self, present: Set[PeerName] | None) -> set[str]:
        """The members, without those that have left or were removed.

        present: the peers that are in the mesh, own addresses or have a lease; None if that is unknown.
        """

        def is_active(key: str) -> bool:
            if (profile := self.profiles.get(key)) is None:
                return True
            is_removed = profile.is_ephemeral and present is not None and profile.name not in present
            return not (profile.has_left or is_removed)

        return set(filter(is_active, self.members))

    def list_names(self, present: Set[PeerName] | None) -> set[PeerName]:
        """The peer names of the active members that have ever connected."""
        return {self.profiles[key].name for key in self.list_active(present) if key in self.profiles}

    def copy(self) -> Roster:
        return copy.deepcopy(self, {id(self.key): self.key})

    def texts(self) -> list[str]:
        return sorted(self._texts)

    def digest(self) -> str:
        return _digest(self._texts)

    def merge(self, texts: Iterable[str]) -> list[str]:
        """Add records, all or none. Raises RemoteProtocolError."""
        records = [parse_record(text) for text in dict.fromkeys(texts) if text not in self._texts]
        for record in records:
            check_signature(record)
        added = [record for record in records if self._add(record)]
        if added:
            self._derive_members()
        added += (record for record in records if isinstance(record, Generation) and self._offer(record))
        added += self._ensure_secret()
        if added:
            self._drop_expired()
        new = [record.text for record in added if record.text in self._texts]
        self.changes += bool(new)
        return new

    def set_time(self, now: float) -> None:
        """Drop the records that have expired, here and in later merges."""
        cutoff = max(0, int(now - now % _EXPIRY_STEP_S) - RETENTION_S)
        if cutoff != self._cutoff:
            self._cutoff = cutoff
            self._drop_expired()
            self.changes += 1

    def introduce(self, key: str, texts: Sequence[str]) -> list[str]:
        """Add the admissions that make a member of a host that we do not know, and its profile."""
        offered: dict[str, list[Admission]] = defaultdict(list)
        profiles: list[Profile] = []
        for record in map(parse_record, texts):
            if isinstance(record, Admission):
                offered[record.key].append(record)
            elif isinstance(record, Profile) and record.signer == key:
                profiles = [record]
        chain = _find_chain(key, offered, self.trusted)
        is_known = key in self.trusted or any(key in revocation.keys for revocation in self.revocations)
        if is_known or key not in self._find_trusted(chain):
            return []
        return self.merge(record.text for record in (*chain, *profiles))

    def list_credentials(self, key: str) -> list[str]:
        """The records for a host that is not a member: why we are one, and its own revocation."""
        chain: list[MemberRecord] = [*_find_chain(self.key.public, self.admissions, frozenset())]
        if profile := self.profiles.get(self.key.public):  # without it, our admission may have expired
            chain.append(profile)
        return [record.text for record in (*chain, *(r for r in self.revocations if key in r.keys))]

    def describe_self(
        self,
        name: PeerName,
        nickname: str,
        addresses: Sequence[str],
        now: float,
        *,
        has_left: bool = False,
        is_ephemeral: bool = False,
    ) -> list[str]:
        """Add a new profile of this host unless the current one says the same and needs no renewal."""
        old = self.profiles.get(self.key.public)
        nickname = nickname[:MAX_NICKNAME]
        described = old and (old.name, old.nickname, old.addresses, old.has_left, old.is_ephemeral)
        is_due = old and old.renewed is not None and abs(now - old.renewed) >= _RENEWAL_S
        if described == (name, nickname, tuple(addresses), has_left, is_ephemeral) and not is_due:
            return []
        # A host that was off may still have a permanent profile, which only a later one keeps out.
        expires = is_ephemeral and (old is None or old.renewed is not None)
        return self._sign(
            "profile",
            serial=old.serial + 1 if old else 0,
            name=name,
            nickname=nickname,
            addresses=addresses,
            since=old.since if old else int(now),
            left=has_left,
            ephemeral=is_ephemeral,
            renewed=int(now) if expires else None,
        )

    def admit(self, key: str, nickname: str, now: float) -> list[str]:
        return self._sign("admission", key=key, nickname=nickname[:MAX_NICKNAME], time=int(now))

    def revoke(
        self, keys: Iterable[str], names: Iterable[PeerName], present: Set[PeerName] | None = None
    ) -> list[str]:
        """Sign a revocation of these keys, and return the new records.

        Also revokes the members that are not active: status omits them, but they may have their keys.
        """
        return self._sign(
            "revocation",
            keys=sorted({*keys, *(self.members - self.list_active(present))}),
            names=sorted(names),
            known=sorted(self.trusted),
            horizon=self._find_horizon(),
        )

    def _sign(self, kind: str, **fields: object) -> list[str]:
        return self.merge([sign_record(self.key, kind, **fields)])

    def _add(self, record: MemberRecord) -> bool:
        old = None
        match record:
            case Profile() if not self.is_full or record.signer in self.trusted:
                old = self.profiles.get(record.signer)
                if old and (old.serial, old.text) > (record.serial, record.text):
                    return False
                self.profiles[record.signer] = record
            case Admission() if not self.is_full:
                self.admissions.setdefault(record.key, []).append(record)
            case Revocation():
                self.revocations.append(record)
            case _:
                return False
        self._replace(old, record)
        return True

    def _replace(self, old: MemberRecord | None, new: MemberRecord | None) -> None:
        if old:
            self._texts.remove(old.text)
            self._size -= len(old.text)
        if new:
            self._texts.add(new.text)
            self._size += len(new.text)

    def _find_horizon(self) -> int:
        """Return the time for a new revocation's horizon. Only admissions from before it are dropped.

        The newest one always stays. So a host that was off for long, or whose clock is ahead, does not void
        later admissions when it revokes.
        """
        times = (admission.time for admissions in self.admissions.values() for admission in admissions)
        return min(self._cutoff, max(times, default=0))

    def _drop_expired(self) -> None:
        """Keep the hosts with a recent or permanent record, the secret's issuer, and all their inviters."""
        horizon = self._find_horizon()
        pending = [self.key.public, *([self.generation.signer] if self.generation else ())]
        pending += (k for k, p in self.profiles.items() if p.renewed is None or p.renewed >= self._cutoff)
        pending += (k for k, records in self.admissions.items() if any(r.time >= horizon for r in records))
        if self.revocations:  # these members need no admission, so only a revocation ends their membership
            pending += self.members.intersection(*(revocation.known for revocation in self.revocations))
        expired = {*self.profiles, *self.admissions}
        while pending:
            if (key := pending.pop()) in expired:
                expired.remove(key)
                pending += (admission.signer for admission in self.admissions.get(key, ()))
        for key in expired:
            for record in (self.profiles.pop(key, None), *self.admissions.pop(key, ())):
                self._replace(record, None)
        if expired:
            self._derive_members()

    def _derive_members(self) -> None:
        self.trusted = self._find_trusted(())
        self.members = self.trusted.difference(*(revocation.keys for revocation in self.revocations))
        if self.generation and not self._is_current(self.generation):
            self._replace(self.generation, None)
            self.generation = None

    def _find_trusted(self, extra: Sequence[Admission]) -> frozenset[str]:
        """Trust the keys that all revocations know, and those that trusted hosts have invited.

        An invitation by a revoked host counts only if its revocation knows the key. So a revoked host cannot
        bring in a key afterwards, neither by inviting it nor with the password. Nor does an admission count
        that a revoking host may have dropped, because its operator could not see that key.
        """
        if not self.revocations:
            return frozenset((*self.profiles, *self.admissions))
        invited = defaultdict(list)
        limits = defaultdict(list)
        for admissions in (*self.admissions.values(), extra):
            for admission in admissions:
                if all(admission.time >= r.horizon or admission.key in r.known for r in self.revocations):
                    invited[admission.signer].append(admission.key)
        for revocation in self.revocations:
            for key in revocation.keys:
                limits[key].append(revocation.known)
        trusted = set(frozenset.intersection(*(revocation.known for revocation in self.revocations)))
        pending = list(trusted)
        while pending:
            inviter = pending.pop()
            for key in invited[inviter]:
                if key not in trusted and all(key in known for known in limits[inviter]):
                    trusted.add(key)
                    pending.append(key)
        return frozenset(trusted)

    def _digest_revocations(self) -> str:
        return _digest(revocation.text for revocation in self.revocations)

    def _is_current(self, generation: Generation) -> bool:
        """Whether a generation of the secret was issued by a member and covers all revocations.

        Only a member that knew of all revocations has kept the secret from all revoked hosts.
        """
        is_issued_by_member = bool(self.revocations) and generation.signer in self.members
        return is_issued_by_member and generation.covers == self._digest_revocations()

    def _offer(self, new: Generation) -> bool:
        """Adopt the generation if it is current, and wins against ours."""
        old = self.generation
        if not self._is_current(new) or (old and (old.number, old.text) >= (new.number, new.text)):
            return False
        self._replace(old, new)
        self.generation = new
        return True

    def _ensure_secret(self) -> list[MemberRecord]:
        """Decrypt our copy of the current secret, and return any new records.

        If there is no current secret, or its issuer did not know us, issue one.
        """
        if not (self.revocations and self.is_member):
            return []
        if old := self.generation:
            if self.secret and sha256(self.secret).hexdigest() == old.check:
                return []
            secret = self.key.unseal(bytes.fromhex(old.boxes.get(self.key.public, "")))
            if secret and sha256(secret).hexdigest() == old.check:
                self.secret = secret
                return []
        self.secret = secret = self._random_bytes(SECRET_SIZE)
        text = sign_record(
            self.key,
            "secret",
            covers=self._digest_revocations(),
            number=old.number + 1 if old else 0,
            check=sha256(secret).hexdigest(),
            boxes={key: seal(key, secret).hex() for key in sorted(self.members)},
        )
        new = parse_record(text)
        assert isinstance(new, Generation)
        self._offer(new)
        return [new]


def _find_chain(key: str, admissions: dict[str, list[Admission]], ends: frozenset[str]) -> list[Admission]:
    """The admissions of the key, of its inviter and so on, up to one of the keys in `ends`."""
    chain: list[Admission] = []
    keys = [key]
    for invited in keys:
        for admission in () if invited in ends else admissions.get(invited, ()):
            if len(chain) == _MAX_CHAIN:
                return chain
            chain.append(admission)
            if admission.signer not in keys:
                keys.append(admission.signer)
    return chain


def _digest(texts: Iterable[str]) -> str:
    return sha256("\n".join(sorted(texts)).encode()).hexdigest()
