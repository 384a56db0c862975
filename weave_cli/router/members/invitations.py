"""The invitations of this host. No other host knows them, so each use has exactly one winner. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from hashlib import sha256
from typing import Final

from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S
from weave_cli.base.errors import RouterError
from weave_cli.net.join_messages import JoinRequest, Refusal

_MAX_INVITATIONS: Final = 1000
#: Each of these needs a socket.
_MAX_DIALLED: Final = 100
#: Join requests per second that are decrypted, from one address and in total.
_ADDRESS_RATE: Final = 10
_TOTAL_RATE: Final = 100


@dataclass(slots=True, kw_only=True)
class Invitation:
    """An invitation as its inviter stores it.

    digest: of its secret, which only the token has. used_by: the keys of the hosts that have joined.
    dial: the `host[:port]` of `weave invite --dial`, or empty.
    """

    digest: str
    expires: int
    uses: int
    used_by: list[str] = field(default_factory=list)
    dial: str = ""

    @property
    def id(self) -> str:
        return self.digest[:12]

    @property
    def uses_left(self) -> int:
        return self.uses - len(self.used_by)


class Invitations:
    """The invitations that this host has issued.

    Used invitations are kept until they expire, so that a host can repeat a join that failed later on.
    """

    def __init__(self, stored: Iterable[Invitation]) -> None:
        self.all = {invitation.digest: invitation for invitation in stored}
        self.changes = 0

    def create(self, secret: bytes, *, uses: int, expires: int, now: float, dial: str = "") -> Invitation:
        if len(self.list_open(now)) >= _MAX_INVITATIONS:
            raise RouterError(f"this host has {_MAX_INVITATIONS} open invitations; see 'weave invite ls'")
        if dial and sum(bool(other.dial) for other in self.list_open(now)) >= _MAX_DIALLED:
            raise RouterError(f"this host already dials {_MAX_DIALLED} invited hosts; see 'weave invite ls'")
        invitation = Invitation(digest=_digest(secret.hex()), expires=expires, uses=uses, dial=dial)
        self.all[invitation.digest] = invitation
        self.changes += 1
        return invitation

    def drop_expired(self, now: float) -> bool:
        """Remove expired invitations, and return whether there were any."""
        expired = [invitation.id for invitation in self.all.values() if invitation.expires <= now]
        for invitation_id in expired:
            self.remove(invitation_id)
        return bool(expired)

    def list_open(self, now: float) -> list[Invitation]:
        return [
            invitation
            for invitation in self.all.values()
            if invitation.expires > now and invitation.uses_left
        ]

    def list_dialled(self, now: float) -> list[Invitation]:
        """The invitations with an address to dial that have not expired, including used ones."""
        return [
            invitation for invitation in self.all.values() if invitation.dial and invitation.expires > now
        ]

    def find(self, request: JoinRequest) -> Invitation | None:
        return self.all.get(_digest(request.secret))

    def remove(self, invitation_id: str) -> bool:
        """Remove an invitation, and return whether it existed."""
        before = len(self.all)
        self.all = {digest: kept for digest, kept in self.all.items() if kept.id != invitation_id}
        self.changes += 1
        return len(self.all) < before

    def was_used_by(self, key: str) -> bool:
        return any(key in invitation.used_by for invitation in self.all.values())

    def use(self, request: JoinRequest, now: float) -> Refusal | None:
        """Check the request, and count it if it redeems the invitation. None means that it is granted."""
        invitation = self.find(request)
        if abs(request.clock - now) > CLOCK_SKEW_LIMIT_S:
            return Refusal.CLOCK
        if (invitation.expires if invitation else request.expires) <= now:
            return Refusal.EXPIRED
        if invitation is None:
            return Refusal.UNKNOWN
        if request.key not in invitation.used_by:
            if not invitation.uses_left:
                return Refusal.USED
            if request.redeem:
                invitation.used_by.append(request.key)
                self.changes += 1
        return None


class RequestLimit:
    """Limits the work that hosts outside the mesh can cause."""

    def __init__(self) -> None:
        self._second = 0
        self._counts: Counter[str] = Counter()

    def allows(self, address: str, now: float) -> bool:
        if int(now) != self._second:
            self._second = int(now)
            self._counts = Counter()
        if self._counts[address] >= _ADDRESS_RATE or self._counts.total() >= _TOTAL_RATE:
            return False
        self._counts[address] += 1
        return True


def _digest(secret: str) -> str:
    return sha256(secret.encode()).hexdigest()
