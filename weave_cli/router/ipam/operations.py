"""The operations that a client can ask of the allocator, and their outcomes.

The caller identifies an operation by a request number and gets exactly one outcome, unless it cancels.
operation_queue.py keeps those that cannot be completed at once.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from enum import Enum, auto

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_address
from weave_cli.router_api.error_reasons import Reason

#: Given a free address, returns those around it that an absent host may use (networks/hazards.py), or None.
FindUnsafe = Callable[[int], Range | None]


@dataclass(frozen=True, slots=True)
class Succeeded:
    """The outcome of a successful operation.

    cidr: the allocated or claimed address; None after a wait for the ring.
    """

    request: int
    cidr: Cidr | None


@dataclass(frozen=True, slots=True)
class Refused:
    """The outcome of a failed operation.

    message: for the user. reason: for programs. owner: who has the address, if that is the reason.
    """

    request: int
    message: str
    reason: Reason = Reason.OTHER
    owner: str = ""


@dataclass(frozen=True, slots=True)
class Cancelled:
    """The operation was cancelled because this peer is leaving the mesh."""

    request: int


Outcome = Succeeded | Refused | Cancelled


class Cause(Enum):
    """Why the pending operations are retried."""

    CHANGE = auto()
    """An address was released, a ring has arrived, or a pause has ended."""
    GAIN = auto()
    """This host has gained space, so allocations may ask each peer again."""
    TIMEOUT = auto()
    """Every few seconds: all space requests that were denied or not answered are repeated."""


@dataclass(slots=True, eq=False)
class PendingAllocation:
    """A request for any address in a subnet. It may wait for a ring, or for space from other peers."""

    request: int
    ident: str
    subnet: Cidr
    _: KW_ONLY
    is_container: bool
    """The owner is a container, whose addresses are released when it dies (the API's `check-alive`)."""
    offset: int = 0
    """A subnet outside the range maps to a block in it. The container gets the block's address plus this."""
    find_unsafe: FindUnsafe | None = None
    unusable_grants: int = 0
    """How often since the last timeout this host has gained space, and had only unusable free addresses."""


@dataclass(slots=True, eq=False)
class PendingClaim:
    """A request for one particular address. It may wait for a ring, or for the peer that owns the address."""

    request: int | None
    """None once the caller has a response."""
    ident: str
    cidr: Cidr
    _: KW_ONLY
    is_container: bool
    """As in PendingAllocation. An anonymous owner has no container to watch: see `is_spare`."""
    is_in_use: bool
    """The claimant has the address already, and only the record is missing (the API's `noErrorOnUnknown`)."""
    is_local_only: bool = False
    """Fail if another peer owns the address, instead of requesting it from that peer."""
    asked: PeerName | None = None
    denied_by: PeerName | None = None
    unreachable_attempts: int = 0

    @property
    def is_spare(self) -> bool:
        """Whether the address is only kept for a stopped container. The plugin says so with `check-alive`."""
        return self.is_container and is_anonymous_owner(self.ident)

    @property
    def starts_use(self) -> bool:
        """Whether granting the claim puts the address into use."""
        return not self.is_in_use and not self.is_spare

    @property
    def is_chosen_by_user(self) -> bool:
        """As with `--ip`. The other claims record an address in use, or try a container's previous one."""
        return not self.is_in_use and not self.is_local_only


def is_anonymous_owner(owner: str) -> bool:
    """Whether an owner is named after its address instead of a container.

    Docker's IPAM requests name no container, so each such address is recorded as its own owner.
    """
    try:
        parse_address(owner)
    except UsageError:
        return False
    return True
