"""Updates the table from observations of Docker, kernel and router. No I/O.

This repairs whatever lost calls, missed events, crashes and lost databases leave behind.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator, Set
from typing import Final

from weave_cli.addresses.messages import Container, Containers, Read, Usage
from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressEntry, AddressTable, ContainerAddress, Key
from weave_cli.diagnosis.address_use import RECOVERED_OWNER
from weave_cli.engine.container_values import CONTAINER_ID
from weave_cli.net.addresses import Cidr, format_address

log = logging.getLogger(__name__)

#: Docker shows an address within this time of requesting it: its calls take at most ten seconds each, and
#: after a restart of the plugin it repeats them within eight.
DOCKER_GRACE_S: Final = 20.0
#: An attached container that restarts within this time keeps its addresses.
RESTART_GRACE_S: Final = 30.0


def compare_containers(table: AddressTable, read: Read, seen: Containers) -> None:
    """Record the containers' addresses, reserve configured ones, and release those of removed containers."""
    table.networks = seen.networks
    known = table.containers if read.is_full else ()
    for container_id in {*read.changed, *known} - seen.by_id.keys():
        table.set_container(container_id, (), "")
    recorded = set()
    for container_id, container in seen.by_id.items():
        before = table.containers.get(container_id, frozenset())
        recorded |= {(container_id, last.address) for last in before if not last.is_configured}
        addresses = list(_merge(container_id, container, before))
        table.set_container(container_id, addresses, container.name)
        if container.is_running:
            table.forget_former_names(container_id)
        for last in addresses:
            entry = table.get(Key(last.address))
            if last.is_configured and not container.is_running and not (entry and entry.is_held):
                # Not periodically: if stopped containers of two hosts have the same `--ip`, each claim takes
                # it from the other.
                may_retry = read.is_resync or container_id in read.changed
                if last not in before or (may_retry and not (entry and entry.state is State.KEPT)):
                    table.apply(Trigger.RESERVED, last.cidr)
    _update_former_users(table, seen, recorded)
    wanted = {last.address for last in table.list_container_addresses()}
    for entry in table:
        if entry.state is State.KEPT and not entry.container:
            if entry.cidr.address not in wanted:
                table.apply(Trigger.CONTAINER_REMOVED, entry.cidr)
            elif read.is_resync:
                table.invalidate(entry)


def _merge(
    container_id: str, container: Container, before: Set[ContainerAddress]
) -> Iterator[ContainerAddress]:
    """Yield the addresses to record. Docker forgets those of a stopped container, so they carry over."""
    # A container can list a network twice, by name and by ID. The store takes one address for each network.
    with_address_last = sorted(container.assignments, key=lambda assignment: assignment.cidr is not None)
    by_network = {assignment.network: assignment for assignment in with_address_last}
    for network, cidr, is_configured, seen_mac in by_network.values():
        if cidr is not None:
            mac = seen_mac or next((last.mac for last in before if last.cidr == cidr), "")
            yield ContainerAddress(container_id, network, cidr.address, cidr.prefix_len, is_configured, mac)
        else:
            yield from (last._replace(is_configured=False) for last in before if last.network == network)


def _update_former_users(table: AddressTable, seen: Containers, recorded: Set[tuple[str, int]]) -> None:
    """Let only a container's replacement or backup take its address back when it stops.

    recorded: the container IDs and dynamic addresses that the table had before this observation.
    """
    users = {
        assignment.cidr.address: (container_id, container.name, assignment.is_configured)
        for container_id, container in seen.by_id.items()
        for assignment in container.assignments
        if container.is_running and assignment.cidr
    }
    for last in table.list_container_addresses():
        if last.address not in users or last.is_configured:
            continue
        user, name, is_fixed = users[last.address]
        if user == last.container:
            continue
        remaining = table.containers[last.container] - {last}
        heir = table.find_heir(last)
        if not is_fixed and (heir or (user, last.address) in recorded or table.is_replaced_by(last, name)):
            remaining |= {last._replace(mac="", yielded_to=last.yielded_to or heir or name)}
        table.set_container(last.container, remaining, table.names.get(last.container, ""))


class UsageComparison:
    """Compares the table with one observation of what the router has recorded and what is in use."""

    def __init__(
        self, table: AddressTable, read: Read, usage: Usage, *, now: float, max_grace_s: float
    ) -> None:
        self._table = table
        self._read = read
        self._usage = usage
        self._now = now
        self._max_grace_s = max_grace_s
        self._recorded: dict[Key, Cidr] = {}
        self._owners: dict[int, str] = {}
        for owner, cidrs in usage.owned.items():
            for cidr in cidrs:
                key = Key(cidr.address, owner if CONTAINER_ID.fullmatch(owner) else "")
                if key.owner == owner:  # others belong to the host or to scripts
                    self._recorded[key] = cidr
                if owner != RECOVERED_OWNER:
                    self._owners[cidr.address] = owner
        self.deadlines: list[float] = []
        """When full observations are needed, such as at the end of a grace period."""
        self.restored: list[str] = []
        """Attached containers whose pending claims the router has completed."""

    def apply(self, *, includes_docker: bool, outdated: Set[Key] = frozenset()) -> None:
        """Update all entries in the scope of the observation, except for the `outdated` ones."""
        keys = {*self._recorded, *self._usage.on_interfaces, *(entry.key for entry in self._table)}
        for key in sorted(keys - outdated):
            if not (self._read.is_full or key.container in self._read.changed):
                continue
            if key.container:
                self._compare_attached(key, self._table.get(key))
            elif includes_docker:
                self._compare_docker(key, self._table.get(key))

    def _compare_docker(self, key: Key, entry: AddressEntry | None) -> None:
        table = self._table
        usage = self._usage
        is_recorded = key.address in self._owners
        if key in usage.on_interfaces and not (entry and entry.is_held):
            # If it was kept, the router has it, but would give it to another host.
            table.apply(Trigger.SEEN_IN_USE, usage.on_interfaces[key], is_synced=is_recorded and not entry)
            return
        # A swarm's leader also allocates addresses for the containers of other hosts.
        if entry is None and not usage.is_in_swarm:
            entry = table.apply(Trigger.SEEN_IN_ROUTER, self._recorded[key])
        if entry is None or not entry.is_held:
            return
        if key in usage.on_interfaces or key.address in usage.known_to_docker:
            entry.unused_since = None
            if entry.state is State.GRANTED:
                table.apply(
                    Trigger.SEEN_IN_USE, entry.cidr, is_synced=is_recorded, busy_until=entry.busy_until
                )
            elif not is_recorded:
                table.invalidate(entry)
        elif self._has_expired(entry, DOCKER_GRACE_S):
            table.removed_leaks += 1
            if table.retire(entry.cidr).state is State.RELEASING:
                log.warning("releasing %s, which Docker no longer uses", format_address(key.address))

    def _compare_attached(self, key: Key, entry: AddressEntry | None) -> None:
        table = self._table
        usage = self._usage
        container = key.container
        cidr = self._recorded.get(key)
        if cidr is None:
            # An unknown address was added by the container itself, unless the router may have missed it.
            if key in usage.on_interfaces and (entry or self._read.is_resync):
                owner = self._owners.get(key.address, "")
                table.apply(Trigger.SEEN_IN_USE, usage.on_interfaces[key], container, former_owner=owner)
            elif entry and self._read.is_full:
                table.remove(Trigger.RELEASED, key)
            elif entry and container in usage.running:  # it may have started during the release
                self.deadlines.append(self._now)
        elif container in usage.running:
            if entry and entry.state is State.IN_USE and not entry.is_synced:
                self.restored.append(container)
            table.apply(Trigger.SEEN_IN_USE, cidr, container, is_synced=True)
        elif container not in usage.existing and (container in self._read.changed or self._read.is_resync):
            table.apply(Trigger.CONTAINER_REMOVED, cidr, container)
        else:
            exists = container in usage.existing
            if entry is None or entry.state is not (State.KEPT if exists else State.GRANTED):
                trigger = Trigger.CONTAINER_STOPPED if exists else Trigger.SEEN_IN_ROUTER
                entry = table.apply(trigger, cidr, container, is_synced=True)
            if self._has_expired(entry, RESTART_GRACE_S):
                table.removed_leaks += entry.is_held
                table.apply(Trigger.EXPIRED, cidr, container)

    def _has_expired(self, entry: AddressEntry, grace_s: float) -> bool:
        """Note that an address is unused, and return whether it has been for its whole grace period."""
        if entry.unused_since is None:
            entry.unused_since = self._now
        deadline = entry.unused_since + min(grace_s, self._max_grace_s)
        if self._read.began < deadline:
            self.deadlines.append(deadline)
        return self._read.began >= deadline
