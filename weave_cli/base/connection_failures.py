"""Why a connection between two routers failed or ended: a code for programs and a message for people."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final, NamedTuple, Self

from weave_cli.base.errors import RemoteProtocolError

#: With a larger difference, routers reject each other's DNS entries and close the connection.
CLOCK_SKEW_LIMIT_S: Final = 900
#: The oldest release that may be in the mesh, and one that connects to this release and to all older ones.
MIN_RELEASE: Final = "0.8.0"
INTERMEDIATE_RELEASE: Final = "0.10.3"


class FailureCode(StrEnum):
    """Why a connection failed or ended.

    The values appear in the router's report and on the gossip channel `rejections`.
    """

    OTHER = "other"
    LOOKUP_FAILED = "lookup-failed"

    # No TCP connection was made.
    CONNECTION_REFUSED = "connection-refused"
    UNREACHABLE = "unreachable"
    DIAL_TIMEOUT = "dial-timeout"
    NO_IPV4 = "no-ipv4"
    NO_IPV6 = "no-ipv6"
    DIAL_FAILED = "dial-failed"

    # The handshake showed that the passwords differ.
    PEER_HAS_NO_PASSWORD = "peer-has-no-password"
    PEER_REQUIRES_PASSWORD = "peer-requires-password"
    WRONG_PASSWORD = "wrong-password"
    # The peer closed the connection at a stage that suggests a password problem.
    SUSPECTED_MISSING_PASSWORD = "suspected-missing-password"
    SUSPECTED_WRONG_PASSWORD = "suspected-wrong-password"
    #: A message after the handshake, or any message if a Go router reports it.
    DECRYPTION_FAILED = "decryption-failed"

    # After a revocation, the password is not enough.
    NOT_ADMITTED = "not-admitted"
    PEER_NOT_ADMITTED = "peer-not-admitted"

    #: The peer has no password, and this host's address is neither private nor known to it.
    UNKNOWN_ADDRESS = "unknown-address"

    #: The peer is one of our routers, from before MIN_RELEASE.
    OLD_RELEASE = "old-release"

    SELF_CONNECTION = "self-connection"
    NAME_CONFLICT = "name-conflict"
    #: An address that was only a candidate belongs to another router.
    UNEXPECTED_PEER = "unexpected-peer"

    # The peer was dropped at its first gossip.
    CLOCK_SKEW = "clock-skew"
    RANGE_MISMATCH = "range-mismatch"
    SEED_MISMATCH = "seed-mismatch"
    ADDRESS_CONFLICT = "address-conflict"
    #: The other end of ADDRESS_CONFLICT, as the peer reports it.
    PEER_MUST_REJOIN = "peer-must-rejoin"

    #: An open TCP connection timed out.
    TIMEOUT = "timeout"
    #: TCP works, but no overlay does.
    NO_OVERLAY = "no-overlay"

    @classmethod
    def _missing_(cls, value: object) -> FailureCode:
        """Map unknown codes, which a newer router may send, to OTHER."""
        return cls.OTHER


DIAL_FAILURES: Final = frozenset(
    {
        FailureCode.CONNECTION_REFUSED,
        FailureCode.UNREACHABLE,
        FailureCode.DIAL_TIMEOUT,
        FailureCode.NO_IPV4,
        FailureCode.NO_IPV6,
        FailureCode.DIAL_FAILED,
    }
)
#: The peer is known not to have our password.
PASSWORD_MISMATCHES: Final = frozenset(
    {FailureCode.PEER_HAS_NO_PASSWORD, FailureCode.PEER_REQUIRES_PASSWORD, FailureCode.WRONG_PASSWORD}
)
PASSWORD_FAILURES: Final = PASSWORD_MISMATCHES | {
    FailureCode.SUSPECTED_MISSING_PASSWORD,
    FailureCode.SUSPECTED_WRONG_PASSWORD,
}
#: The peer is running, and every further connection to it will end the same way.
INCOMPATIBILITIES: Final = frozenset(
    {
        FailureCode.CLOCK_SKEW,
        FailureCode.RANGE_MISMATCH,
        FailureCode.SEED_MISMATCH,
        FailureCode.ADDRESS_CONFLICT,
        FailureCode.PEER_MUST_REJOIN,
        FailureCode.OLD_RELEASE,
    }
)

_RANGES: Final = r"\(received: ([0-9./]{9,18}), ours: ([0-9./]{9,18})\)"


class MergeObstacle(StrEnum):
    """Why a mesh cannot adopt another one's division of the range. The values appear in the report."""

    NONE = ""
    OTHER = "other"
    IN_USE = "in-use"
    OWNER_AWAY = "owner-away"
    OLDER_ROUTER = "older-router"

    @classmethod
    def _missing_(cls, value: object) -> MergeObstacle:
        return cls.OTHER


class MeshSide(NamedTuple):
    """One of two meshes that have divided the range separately. addresses: how many are in use."""

    addresses: int
    obstacle: MergeObstacle


class MeshSides(NamedTuple):
    """This host's mesh and the peer's. is_ours_smaller: it is the one to reset if they cannot merge."""

    ours: MeshSide
    theirs: MeshSide
    is_ours_smaller: bool


@dataclass(frozen=True, slots=True)
class Failure:
    """The reason for a failed or ended connection; `str()` gives the message."""

    message: str
    code: FailureCode = FailureCode.OTHER
    #: With CLOCK_SKEW: the peer's clock minus ours, in seconds.
    skew_s: int | None = None
    #: With SEED_MISMATCH, if both meshes have described themselves.
    sides: MeshSides | None = None

    def __str__(self) -> str:
        return self.message

    @property
    def is_merging(self) -> bool:
        """Whether the peer is in another mesh, and one of the two is about to join the other."""
        return self.sides is not None and not (self.sides.ours.obstacle and self.sides.theirs.obstacle)

    @property
    def ranges(self) -> tuple[str, str] | None:
        """The peer's address range and ours, if the failure is RANGE_MISMATCH.

        They are read from the message, which is the Go router's in all routers.
        """
        match = re.search(_RANGES, self.message)
        return (match[1], match[2]) if match else None

    @classmethod
    def clock_skew(cls, skew_s: int) -> Self:
        """Create the failure for a clock skew, with the message that Go routers use."""
        message = f"host clock skew of {skew_s}s exceeds {CLOCK_SKEW_LIMIT_S}s limit"
        return cls(message, FailureCode.CLOCK_SKEW, skew_s)

    @classmethod
    def from_error(cls, error: RemoteProtocolError) -> Failure:
        return error.failure if isinstance(error, PeerRejectedError) else cls(error.message)


SELF_CONNECTION: Final = Failure("cannot connect to ourself", FailureCode.SELF_CONNECTION)


class PeerRejectedError(RemoteProtocolError):
    """A RemoteProtocolError whose cause has a FailureCode."""

    def __init__(self, failure: Failure) -> None:
        super().__init__(failure.message)
        self.failure = replace(failure, message=self.message)  # the message is redacted
