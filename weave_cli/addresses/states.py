"""The states of an address, and all transitions between them. No I/O.

An address usually passes through the states in this order:

    (no entry) -> GRANTED -> IN_USE -> KEPT -> RELEASING -> (no entry)

    GRANTED    the router has allocated it, and it is not known to be on an interface.
    IN_USE     it is on a container's interface.
    KEPT       its container is stopped. It is granted again when that container starts.
    RELEASING  no container needs it. The entry stays until the router confirms, so a crash leaks nothing.

Docker's calls can get lost or arrive late, so observations of Docker, kernel and router also cause
transitions. TRANSITIONS lists all that are allowed; any other is a bug.

Invariant: an address that is on an interface is neither granted to another container nor released. The table
may be out of date, so the kernel is asked before both. The package's docstring has the other rules.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final


class State(Enum):
    GRANTED = auto()
    """Allocated, but not known to be on an interface."""
    IN_USE = auto()
    KEPT = auto()
    """Reserved for a stopped container."""
    RELEASING = auto()


class Origin(Enum):
    """Who requested the address."""

    DOCKER = auto()
    ATTACH = auto()
    """`weave attach` or the proxy."""


class Trigger(Enum):
    ALLOCATED = auto()
    """The router has allocated it. It goes back unless a request is granted it."""
    REQUEST_GRANTED = auto()
    ENDPOINT_CREATED = auto()
    ENDPOINT_DELETED = auto()
    RESERVED = auto()
    """It belongs to a container that does not use it yet: by `--ip`, or from an earlier run."""
    SEEN_IN_USE = auto()
    SEEN_IN_ROUTER = auto()
    """The router has a record, but no container is known for it."""
    CONTAINER_STOPPED = auto()
    CONTAINER_REMOVED = auto()
    ABANDONED = auto()
    """Docker no longer uses it, and it is no container's last address."""
    EXPIRED = auto()
    """It cannot be kept any longer: the quota is exceeded, the subnet is full, or the time is up."""
    ATTACH_FAILED = auto()
    REPLACED = auto()
    """The container was restarted, and attached with other addresses."""
    REFUSED = auto()
    """The router has given it to another owner."""
    RELEASED = auto()


class TransitionError(AssertionError):
    """The table does not allow a transition. This is a bug."""


_GRANTED = State.GRANTED
_IN_USE = State.IN_USE
_KEPT = State.KEPT
_RELEASING = State.RELEASING
_ANY: Final = (None, *State)

#: The next state by origin, trigger and current state. None: the address has no entry.
TRANSITIONS: Final[Mapping[Origin, Mapping[Trigger, Mapping[State | None, State | None]]]] = {
    Origin.DOCKER: {
        Trigger.ALLOCATED: {None: _RELEASING, _RELEASING: _RELEASING},
        # Docker's calls get lost or arrive late, so these four follow any state. The kernel is asked instead.
        Trigger.REQUEST_GRANTED: dict.fromkeys(_ANY, _GRANTED),
        Trigger.ENDPOINT_CREATED: dict.fromkeys(_ANY, _IN_USE),
        Trigger.CONTAINER_STOPPED: dict.fromkeys(_ANY, _KEPT),
        Trigger.ABANDONED: dict.fromkeys(_ANY, _RELEASING),
        Trigger.ENDPOINT_DELETED: {_GRANTED: _GRANTED, _IN_USE: _GRANTED},
        Trigger.RESERVED: {None: _KEPT, _KEPT: _KEPT, _RELEASING: _KEPT},
        Trigger.SEEN_IN_USE: {None: _IN_USE, _GRANTED: _IN_USE, _KEPT: _IN_USE, _RELEASING: _IN_USE},
        Trigger.SEEN_IN_ROUTER: {None: _GRANTED},
        Trigger.CONTAINER_REMOVED: {_KEPT: _RELEASING},
        Trigger.EXPIRED: {_KEPT: _RELEASING},
        Trigger.REFUSED: {_KEPT: None, _RELEASING: None},
        Trigger.RELEASED: {_RELEASING: None},
    },
    Origin.ATTACH: {
        # While attaching. An address from an earlier run stays kept, so a failure does not release it.
        Trigger.RESERVED: {None: _KEPT},
        Trigger.REQUEST_GRANTED: {None: _GRANTED, _GRANTED: _GRANTED, _KEPT: _KEPT},
        Trigger.ATTACH_FAILED: {None: _RELEASING, _GRANTED: _RELEASING, _KEPT: _KEPT},
        Trigger.REPLACED: {None: _RELEASING, _GRANTED: _RELEASING, _KEPT: _RELEASING},
        # Observations. Other processes change these records too.
        Trigger.SEEN_IN_USE: dict.fromkeys(_ANY, _IN_USE),
        Trigger.SEEN_IN_ROUTER: {None: _GRANTED, _IN_USE: _GRANTED, _KEPT: _GRANTED, _RELEASING: _GRANTED},
        Trigger.CONTAINER_STOPPED: {None: _KEPT, _GRANTED: _KEPT, _IN_USE: _KEPT, _RELEASING: _KEPT},
        Trigger.CONTAINER_REMOVED: dict.fromkeys(_ANY, _RELEASING),
        Trigger.EXPIRED: {_GRANTED: _RELEASING, _KEPT: _RELEASING},
        Trigger.REFUSED: {_IN_USE: None, _RELEASING: None},
        Trigger.RELEASED: dict.fromkeys(State),
    },
}


def next_state(origin: Origin, state: State | None, trigger: Trigger) -> State | None:
    """Look up a transition. Raises TransitionError."""
    try:
        return TRANSITIONS[origin][trigger][state]
    except KeyError:
        raise TransitionError(f"{trigger} is not allowed in {state} for {origin}") from None
