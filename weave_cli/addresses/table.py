"""The table of this host's container addresses. No I/O."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Final, NamedTuple, Protocol, TypedDict, Unpack

from weave_cli.addresses.predecessors import Inheritance, Predecessors, PredecessorStore
from weave_cli.addresses.states import Origin, State, Trigger, next_state
from weave_cli.net.addresses import Cidr, format_address

#: At most 1/16 of a subnet, and at most _MAX_SPARE addresses, are kept for containers without `--ip`.
_SPARE_DIVISOR: Final = 16
_MAX_SPARE: Final = 256


class Key(NamedTuple):
    """Identifies an entry, and the router's record for it."""

    address: int
    container: str = ""
    """The ID of a container from `weave attach` or the proxy. Empty for an address that Docker requested."""

    @property
    def owner(self) -> str:
        """The owner in the router's record. Docker's calls name no container, so the address stands in."""
        return self.container or format_address(self.address)


@dataclass(slots=True, eq=False)
class AddressEntry:
    """An address in one state. Each transition creates a new entry, so a late result can be recognized."""

    cidr: Cidr
    state: State
    container: str = ""
    """See `Key.container`."""
    is_synced: bool = False
    """The router has confirmed this state."""
    retry_at: float = -math.inf
    busy_until: float = -math.inf
    """Until then Docker may be between two calls, so a missing interface does not mean that it is free."""
    unused_since: float | None = None
    """Since when every observation has found the address unused."""
    endpoint: str = ""
    grantee: str = ""
    """The name of the container that it was granted to, which Docker 29 and later send."""
    last_mac: str = ""
    """The MAC address that the container had with this address before its restart."""
    former_owner: str = ""
    """The owner in an outdated record of the router."""
    last_error: str = ""

    @property
    def key(self) -> Key:
        return Key(self.cidr.address, self.container)

    @property
    def is_held(self) -> bool:
        """Whether a container has the address, or is about to."""
        return self.state in (State.GRANTED, State.IN_USE)


class _Details(TypedDict, total=False):
    """The fields of an AddressEntry that a transition may set."""

    is_synced: bool
    busy_until: float
    endpoint: str
    grantee: str
    last_mac: str
    former_owner: str


class ContainerAddress(NamedTuple):
    """The address that a container has or last had on a Docker network."""

    container: str
    network: str
    address: int
    prefix_len: int
    is_configured: bool
    """Docker requests it at each start, as after `docker run --ip`."""
    mac: str = ""
    yielded_to: str = ""
    """The name of this container's replacement or backup, if that one has used the address since.

    The two share the address: whichever starts while the other is stopped gets it.
    """

    @property
    def cidr(self) -> Cidr:
        return Cidr(self.address, self.prefix_len)


class Store(PredecessorStore, Protocol):
    """Persists the addresses that Docker requested; see plugin/journal.py. Methods raise StoreError."""

    def list_addresses(self) -> Iterable[tuple[Cidr, State]]: ...
    def save_address(self, cidr: Cidr, state: State) -> None: ...
    def remove_address(self, address: int) -> None: ...
    def list_container_addresses(self) -> Iterable[ContainerAddress]: ...
    def read_container_ids(self) -> dict[str, str]: ...
    def save_container(self, container: str, entries: Collection[ContainerAddress], name: str) -> None: ...


class AddressTable:
    """The entries in the order of their last transitions, and the containers that they are kept for."""

    def __init__(self) -> None:
        self._entries: dict[Key, AddressEntry] = {}
        self.containers: dict[str, frozenset[ContainerAddress]] = {}
        self.names: dict[str, str] = {}
        """Docker's names of `containers`, by ID."""
        self.networks: Collection[str] = ()
        """The IDs of the Docker networks that are known to get their addresses from this host's router."""
        self._predecessors = Predecessors()
        self._former_names: dict[str, set[str]] = {}
        """The names that each stopped container has given up since it stopped, by ID. They are not saved."""
        self._former_partners: dict[str, set[Inheritance]] = {}
        """The names of removed or renamed containers that shared a container's address, by ID. Not saved."""
        self._heirs: dict[int, str] = {}
        """The name under which each address was inherited, until it is granted again. Not saved."""
        self.removed_leaks = 0
        self.trackers: dict[object, set[Key]] = {}
        """Each set collects the keys that change while it is listed here."""
        self._unsaved_addresses: list[int] = []
        self._unsaved_containers: set[str] = set()

    def load(self, store: Store) -> None:
        for cidr, state in store.list_addresses():
            # Kept addresses are claimed again once Docker has confirmed that their containers exist.
            self._entries[Key(cidr.address)] = AddressEntry(cidr, state, is_synced=state is State.KEPT)
        for last in store.list_container_addresses():
            self.containers[last.container] = self.containers.get(last.container, frozenset()) | {last}
        self.names = {container: name for name, container in store.read_container_ids().items()}
        self._predecessors.load(store)

    def save(self, store: Store) -> None:
        """Write the changes. After a StoreError, the next call writes the rest."""
        for address in list(self._unsaved_addresses):
            if entry := self.get(Key(address)):
                store.save_address(entry.cidr, entry.state)
            else:
                store.remove_address(address)
            self._unsaved_addresses.remove(address)
        self._predecessors.save(store)
        for container in sorted(self._unsaved_containers):
            store.save_container(container, self.containers.get(container, ()), self.names.get(container, ""))
            self._unsaved_containers.remove(container)

    # Queries

    def __iter__(self) -> Iterator[AddressEntry]:
        """Iterate over a snapshot of the entries."""
        return iter(list(self._entries.values()))

    def get(self, key: Key) -> AddressEntry | None:
        return self._entries.get(key)

    def is_allocated(self, address: int, network: str) -> bool:
        """Whether an endpoint's address comes from the router, rather than from another IPAM driver."""
        return Key(address) in self._entries or network in self.networks

    def find_grant(self, container_name: str) -> int | None:
        """Return the address of the endpoint that Docker is about to create for the container."""
        grants = [entry.cidr.address for entry in self if container_name and entry.grantee == container_name]
        return grants[-1] if grants else None

    def find_last_mac(self, address: int, *, is_configured: bool) -> str:
        """Return the MAC address of the container that requests its address again; empty if in doubt.

        A container that was created from the settings of another one has the same MAC address.
        """
        known = self.list_container_addresses()
        match self.list_users(address):
            case [last] if last.is_configured == is_configured:
                return last.mac if sum(other.mac == last.mac for other in known) == 1 else ""
        return ""

    def find_inherited(self, name: str, subnet: Cidr) -> Cidr | None:
        """Return the address that the last container of this name had, unless a container has it now.

        It may still be kept for that container, which may be renamed, or whose removal is not observed yet.
        """
        current = [
            last.cidr
            for container, known_name in self.names.items()
            if known_name == name
            for last in self.containers.get(container, ())
            if not last.is_configured
        ]
        for cidr in (*current, *self._predecessors.get(name)):
            if cidr.subnet == subnet:
                entry = self.get(Key(cidr.address))
                return None if entry and entry.is_held else cidr
        return None

    def list_users(self, address: int) -> list[ContainerAddress]:
        """Return the records of the containers that have this address, had it last, or have it as `--ip`."""
        known = self.list_container_addresses()
        return [last for last in known if last.address == address and not last.yielded_to]

    def is_replaced_by(self, last: ContainerAddress, name: str) -> bool:
        """Whether the container of this name has taken the place of the stopped one that had the address."""
        if name == last.yielded_to or name in self._former_names.get(last.container, ()):
            return True
        return self._is_partner_name(last, name)

    def find_heir(self, last: ContainerAddress) -> str:
        """Return the name under which a replacement has just been granted this container's address, if any.

        Either container may have another name by the time that the replacement is seen running.
        """
        heir = self._heirs.get(last.address, "")
        return heir if not last.yielded_to or self.is_replaced_by(last, heir) else ""

    def _is_partner_name(self, last: ContainerAddress, name: str) -> bool:
        """Whether a container of this name has shared the address, as a version that was rolled back does."""
        if Inheritance(name, last.cidr) in self._former_partners.get(last.container, ()):
            return True
        # Its removal may not have been observed yet.
        return any(
            other.cidr == last.cidr and self.names.get(other.container) == name
            for other in filter(self._was_rolled_back, self.list_container_addresses())
        )

    def _was_rolled_back(self, last: ContainerAddress) -> bool:
        """Whether a container has yielded its address, and was not renamed as a backup is."""
        return bool(last.yielded_to) and not self._former_names.get(last.container)

    def may_inherit(self, inheritance: Inheritance) -> bool:
        """Whether the address is free, or is kept only for a stopped container that has given up the name.

        That container yields only when the new one is seen running, so a failed start moves nothing.
        """
        name, cidr = inheritance
        entry = self.get(Key(cidr.address))
        if entry and entry.is_held:
            return False
        if any(last.address == cidr.address for last in self.list_container_addresses()):
            users = self.list_users(cidr.address)
            return all(not last.is_configured and self.is_replaced_by(last, name) for last in users)
        return entry is None or entry.state is State.RELEASING

    def list_container_addresses(self) -> list[ContainerAddress]:
        return [last for addresses in self.containers.values() for last in addresses]

    def list_configured(self) -> set[int]:
        return {last.address for last in self.list_container_addresses() if last.is_configured}

    def list_spare(self) -> list[AddressEntry]:
        """Return the entries that are kept for Docker's containers without `--ip`, oldest first."""
        configured = self.list_configured()
        return [
            entry
            for entry in self
            if entry.state is State.KEPT and not entry.container and entry.cidr.address not in configured
        ]

    def count_suspected_leaks(self) -> int:
        return sum(entry.is_held and entry.unused_since is not None for entry in self)

    # Changes

    def apply(
        self, trigger: Trigger, cidr: Cidr, container: str = "", **details: Unpack[_Details]
    ) -> AddressEntry:
        """Make a transition, and return the new entry."""
        state = self._next_state(trigger, Key(cidr.address, container))
        assert state is not None
        entry = AddressEntry(cidr, state, container, **details)
        before = self._entries.pop(entry.key, None)
        self._entries[entry.key] = entry
        self.touch(entry.key)
        if not (before and before.is_held and entry.is_held and before.cidr == entry.cidr):
            self._mark_unsaved(entry.key)
        return entry

    def remove(self, trigger: Trigger, key: Key) -> None:
        """Make a transition that ends an entry."""
        state = self._next_state(trigger, key)
        assert state is None
        del self._entries[key]
        self._heirs.pop(key.address, None)
        self.touch(key)
        self._mark_unsaved(key)

    def touch(self, key: Key) -> None:
        """Note that what is being read about this key may be outdated when it arrives."""
        for changed in self.trackers.values():
            changed.add(key)

    def invalidate(self, entry: AddressEntry) -> None:
        """Note that the router's record may differ from the entry."""
        self._entries[entry.key] = replace(entry, is_synced=False, retry_at=-math.inf)

    def retire(self, cidr: Cidr) -> AddressEntry:
        """Keep an address that Docker no longer uses if its container exists; otherwise release it."""
        last = next((last for last in self.list_container_addresses() if last.address == cidr.address), None)
        if last is None:
            return self.apply(Trigger.ABANDONED, cidr)
        kept = self.apply(Trigger.CONTAINER_STOPPED, last.cidr)
        subnet = last.cidr.subnet
        spare = [entry for entry in self.list_spare() if entry.cidr.subnet == subnet]
        quota = min(_MAX_SPARE, subnet.network.size // _SPARE_DIVISOR)
        for entry in spare[: max(0, len(spare) - quota)]:
            self.apply(Trigger.EXPIRED, entry.cidr)
        return kept

    def set_container(self, container: str, addresses: Iterable[ContainerAddress], name: str) -> None:
        """Replace a container's addresses and name. Without addresses, it is forgotten."""
        addresses = frozenset(addresses)
        self._record_predecessor(container, addresses, name)
        old_name = self.names.get(container, "")
        if not addresses:
            self.forget_former_names(container)
            self._former_partners.pop(container, None)
        elif old_name not in ("", name):
            self._former_names[container] = {old_name, *self._former_names.get(container, ())} - {name}
        before = self.containers.pop(container, None), self.names.pop(container, None)
        if addresses:
            self.containers[container] = addresses
            self.names[container] = name
        if before != (self.containers.get(container), self.names.get(container)):
            self._unsaved_containers.add(container)

    def set_heir(self, address: int, inheritance: Inheritance | None) -> None:
        """Note whether the container that is being granted an address inherits it."""
        if inheritance:
            self._heirs[address] = inheritance.name
        else:
            self._heirs.pop(address, None)

    def forget_former_names(self, container: str) -> None:
        """Note that a container is in use under its present name, so its addresses stay its own."""
        self._former_names.pop(container, None)

    def _record_predecessor(self, container: str, addresses: Iterable[ContainerAddress], name: str) -> None:
        """Remember the addresses that a name loses as its container is removed, renamed or disconnected."""
        old_name = self.names.get(container, "")
        remaining = {last.cidr for last in addresses} if name == old_name else set()
        for last in self.containers.get(container, ()):
            if last.cidr in remaining:
                continue
            if last.is_configured:  # it stays free for the next `--ip`
                self._predecessors.discard(last.cidr)
            elif old_name:
                self._predecessors.add(old_name, last.cidr)
            if self._was_rolled_back(last) and name != old_name:
                for user in self.list_users(last.address):
                    partners = self._former_partners.setdefault(user.container, set())
                    partners.add(Inheritance(old_name, last.cidr))

    def _next_state(self, trigger: Trigger, key: Key) -> State | None:
        entry = self.get(key)
        origin = Origin.ATTACH if key.container else Origin.DOCKER
        return next_state(origin, entry.state if entry else None, trigger)

    def _mark_unsaved(self, key: Key) -> None:
        if not key.container and key.address not in self._unsaved_addresses:
            self._unsaved_addresses.append(key.address)
