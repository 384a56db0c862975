"""What the core receives and what it asks for, and the calls in progress. No I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from weave_cli.addresses.predecessors import Inheritance
from weave_cli.addresses.table import AddressTable, Key
from weave_cli.net.addresses import Cidr


@dataclass(frozen=True, slots=True, eq=False, kw_only=True)
class GrantRequest:
    """Docker's RequestAddress call, or with `endpoint`, its CreateEndpoint call."""

    deadline: float
    subnet: Cidr | None = None
    """None for the router's default subnet."""
    ip_range: Cidr | None = None
    """The part of the subnet to allocate from."""
    required: Cidr | None = None
    preferred: Cidr | None = None
    """A guess of the container's last address. It is checked like a required one, so it may be wrong."""
    has_yielded: bool = False
    """The container's replacement or backup used `preferred` last, with a MAC address of its own."""
    inherited: Inheritance | None = None
    """The address of the container that this one replaces. See `AddressTable.may_inherit`."""
    is_gateway: bool = False
    container_name: str = ""
    endpoint: str = ""


class Assignment(NamedTuple):
    """What Docker reports about a container on one network."""

    network: str
    cidr: Cidr | None
    """None for a stopped container, unless the address is configured."""
    is_configured: bool
    mac: str = ""
    """Empty for a stopped container."""


class Container(NamedTuple):
    name: str
    is_running: bool
    assignments: Sequence[Assignment]


class Containers(NamedTuple):
    """The result of ReadContainers."""

    by_id: Mapping[str, Container]
    networks: Collection[str]
    """See `AddressTable.networks`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Usage:
    """The result of ReadUsage. The router is read first, so that a new address never looks unused."""

    owned: Mapping[str, Sequence[Cidr]]
    """The router's records, by owner."""
    existing: Collection[str] = ()
    running: Collection[str] = ()
    """The IDs of containers that run, that Docker is about to restart, or whose interface remains."""
    on_interfaces: Mapping[Key, Cidr] = field(default_factory=dict)
    """The addresses that containers have."""
    known_to_docker: Collection[int] = ()
    """Also gateways, starting containers and stale endpoints."""
    is_in_swarm: bool = False


# Calls. Each has exactly one result, which may be a WeaveError.


@dataclass(frozen=True, slots=True, eq=False)
class Probe:
    """Find out whether an endpoint of this host, other than `excluding`, has the address. Result: bool."""

    address: int
    excluding: str = ""


@dataclass(frozen=True, slots=True, eq=False)
class Allocate:
    """Ask the router for any address in a range or its default subnet. Result: Cidr; None if cancelled."""

    ip_range: Cidr | None


@dataclass(frozen=True, slots=True, eq=False)
class Claim:
    """Ask the router for a specific address."""

    cidr: Cidr
    owner: str
    is_local_only: bool = False
    """Do not take it from another host."""
    is_in_use: bool = False
    """A container already has it."""
    is_container: bool = False
    """For an address of Docker: its container is stopped, so a claim from any host may take it."""
    former_owner: str = ""
    """Release this owner's record of the address first."""


@dataclass(frozen=True, slots=True, eq=False)
class Release:
    """Return an address to the router.

    An attached container loses all of its addresses and names, unless it runs again by the time that its lock
    is taken.
    """

    key: Key


@dataclass(frozen=True, slots=True, eq=False)
class CheckExhausted:
    """Ask the router whether allocations wait because no address is free. Result: bool."""


@dataclass(frozen=True, slots=True, eq=False)
class Read:
    """The scope of an observation."""

    began: float
    changed: frozenset[str] = frozenset()
    """The containers for which Docker has sent events."""
    is_full: bool = False
    """All containers are read, not only those."""
    is_resync: bool = False
    """Events or the router's data may have been lost since the last observation."""


class ReadContainers(Read):
    """Read which addresses belong to which containers. Needs only Docker."""


class ReadUsage(Read):
    """Read the router's records and what is in use."""


Call = Probe | Allocate | Claim | Release | CheckExhausted | ReadContainers | ReadUsage


class Reply(NamedTuple):
    request: GrantRequest
    result: Cidr | Exception


class OwnerRestored(NamedTuple):
    """The router knows an attached container's address again, so its DNS names can be registered."""

    container: str


Action = Call | Reply | OwnerRestored


class Outcome(NamedTuple):
    """The end of a call."""

    result: Any
    changed: Set[Key]
    """The keys that changed or had a call of their own meanwhile. The result may be outdated for them."""
    now: float


class Calls:
    """The actions for the runner, and the calls that it has not finished.

    A key has one call at a time, because the router may handle concurrent ones in any order.
    """

    def __init__(self, table: AddressTable) -> None:
        self._table = table
        self._running: dict[Call, tuple[Key | None, Callable[[Outcome], None]]] = {}
        self.busy: set[Key] = set()
        self.actions: deque[Action] = deque()

    def start(self, call: Call, on_outcome: Callable[[Outcome], None], key: Key | None = None) -> None:
        if key is None:
            self._table.trackers[call] = set(self.busy)
        else:
            assert key not in self.busy
            self.busy.add(key)
            self._table.touch(key)
        self._running[call] = (key, on_outcome)
        self.actions.append(call)

    def finish(self, call: Call, result: object, now: float) -> None:
        key, on_outcome = self._running.pop(call)
        if key is not None:
            self.busy.remove(key)
        on_outcome(Outcome(result, self._table.trackers.pop(call, frozenset()), now))
