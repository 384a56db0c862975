"""The controller of this host's container addresses. No I/O.

Docker's requests (grants.py) and observations (comparison.py) change the table. The core then makes the
router agree with it. Docker's events only cause an observation, so a missed one merely delays its effect.
"""

from __future__ import annotations

import logging
import math
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Final

from weave_cli.addresses.comparison import UsageComparison, compare_containers
from weave_cli.addresses.grants import Grants, is_taken
from weave_cli.addresses.messages import (
    Action,
    Allocate,
    Call,
    Calls,
    Claim,
    GrantRequest,
    Outcome,
    OwnerRestored,
    Probe,
    Read,
    ReadContainers,
    ReadUsage,
    Release,
)
from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressEntry, AddressTable, Key
from weave_cli.base.errors import WeaveError
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

#: Docker's events after which a container may have other addresses, or another name.
_ASSIGNMENT_EVENTS: Final = ("create", "start", "connect", "disconnect", "rename", "destroy")
#: `docker run --rm` removes a container within this time of its exit, so one observation covers both.
_EXIT_DELAY_S: Final = 1.0
_RETRY_S: Final = 5.0
#: After a restart of the router, hundreds of claims at once would delay the containers that are starting.
_MAX_SPARE_CLAIMS: Final = 4


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    interval_s: float = 60.0
    """Between full observations. Docker 28 sends no event when a stopped container leaves a network."""
    busy_s: float = 3.0
    """Docker normally makes its next call about an address within this time."""
    startup_s: float = 60.0
    """For this long after our start, requests wait for the router, which may also be starting."""


class AddressController:
    """Takes requests, events and the results of calls; returns replies and calls from `next_event`."""

    def __init__(self, table: AddressTable, timing: Timing, *, serves_docker: bool, now: float) -> None:
        """Create a core, which observes nothing until the first event or `resync`.

        serves_docker: this process is Docker's IPAM driver. Otherwise it only follows attached containers.
        """
        self._table = table
        self._timing = timing
        self._serves_docker = serves_docker
        self._calls = Calls(table)
        self._grants = Grants(
            table, self._calls, busy_s=timing.busy_s, startup_ends_at=now + timing.startup_s
        )
        # Separate, because Docker forgets the address of a container that stops while the router is slow.
        self._containers = _Watch(ReadContainers, self._on_containers, self._calls, timing.interval_s)
        self._usage = _Watch(ReadUsage, self._on_usage, self._calls, timing.interval_s)
        self._wake_at = now
        self._foreign: set[str] = set()
        """The containers that were on none of our networks when last observed. Most events skip them.

        Each complete comparison replaces the set."""
        self._removed: set[str] = set()
        """The containers that have not been observed since their removal."""

    # Docker's calls

    def request(self, request: GrantRequest, now: float) -> None:
        """Handle RequestAddress or CreateEndpoint. Exactly one Reply follows, by the request's deadline."""
        if request.inherited:
            # The predecessor may have been removed or renamed a moment ago, or disconnected without an event.
            for last in self._table.list_users(request.inherited.cidr.address):
                if not last.is_configured:
                    self._containers.add(last.container, now)
                    self._grants.unread.add(last.container)
        self._grants.add(request, now)
        self.on_wake(now)

    def delete_endpoint(self, address: int, endpoint: str, now: float) -> None:
        """Handle DeleteEndpoint. Docker still holds the address, and releases it next."""
        entry = self._table.get(Key(address))
        if entry and entry.is_held and entry.endpoint in ("", endpoint):
            self._table.apply(Trigger.ENDPOINT_DELETED, entry.cidr, busy_until=now + self._timing.busy_s)
        self.on_wake(now)

    def release(self, cidr: Cidr, now: float) -> None:
        """Handle ReleaseAddress. It may be for a container that has lost the address to another one."""
        entry = self._table.get(Key(cidr.address))
        if not (entry and entry.endpoint and now < entry.busy_until):
            self._table.retire(cidr)
        self.on_wake(now)

    # Other inputs

    def on_event(self, action: str, container: str, now: float, *, follows_connect: bool = False) -> None:
        """Schedule an observation of the container that one of Docker's events is about.

        follows_connect: a `connect` event was left out, so that one observation covers both.
        """
        if follows_connect or action in (
            "connect",
            "rename",
        ):  # connecting a stopped container causes no event
            self._foreign.discard(container)
        if self._serves_docker and action in _ASSIGNMENT_EVENTS and container not in self._foreign:
            self._containers.add(container, now)
            if action == "create":
                self._grants.unread.add(container)
        if action == "start":  # it may run too briefly to be observed
            self._table.forget_former_names(container)
        if action in ("start", "die", "destroy"):
            attached = [entry for entry in self._table if entry.container == container]
            for entry in attached:  # it may have run too briefly to be observed
                entry.unused_since = None
                self._table.touch(entry.key)
            if action == "destroy":
                self._removed.add(container)
                self._usage.add(container, now)
            elif attached or action == "die":
                self._usage.add(container, now + _EXIT_DELAY_S)
        self.on_wake(now)

    def resync(self, now: float) -> None:
        """Check everything, because Docker or the router has returned and events or data may be lost."""
        for entry in self._table:
            entry.unused_since = None
            if not entry.container:
                entry.retry_at = now
        self._grants.resynced_at = now
        self._usage.resync(now)
        if self._serves_docker:
            self._containers.resync(now)
        self.on_wake(now)

    def on_result(self, call: Call, result: object, now: float) -> None:
        self._calls.finish(call, result, now)
        self.on_wake(now)

    def on_wake(self, now: float) -> None:
        # Requests come first: they may want an address that would otherwise be released.
        self._wake_at = min(
            self._grants.advance(now),
            self._sync(now),
            self._containers.advance(now),
            self._usage.advance(now),
        )

    # Outputs

    def next_event(self) -> Action | None:
        """Return the next action. Save the table before performing it."""
        return self._calls.actions.popleft() if self._calls.actions else None

    def is_needed(self, call: Allocate) -> bool:
        """Whether a request would be left without an allocation if this one were cancelled."""
        return not self._grants.has_surplus(call.ip_range)

    def next_wake(self) -> float | None:
        return None if self._wake_at == math.inf else self._wake_at

    # Observations

    def _on_containers(self, read: Read, outcome: Outcome) -> None:
        self._grants.unread -= read.changed - self._containers.changed
        if not isinstance(outcome.result, WeaveError):
            compare_containers(self._table, read, outcome.result)
            foreign = {key for key, container in outcome.result.by_id.items() if not container.assignments}
            if read.is_full:
                self._foreign = set()
            self._foreign |= foreign - self._containers.changed

    def _on_usage(self, read: Read, outcome: Outcome) -> None:
        removed = (self._removed & read.changed) - self._usage.changed
        self._removed -= removed
        if isinstance(outcome.result, WeaveError):
            for entry in self._table:
                entry.unused_since = None
            return
        comparison = UsageComparison(
            self._table, read, outcome.result, now=outcome.now, max_grace_s=self._timing.interval_s
        )
        comparison.apply(includes_docker=self._serves_docker, outdated=outcome.changed)
        self._usage.read_all_by(min(comparison.deadlines, default=math.inf))
        # The kernel may delete a container's interface only a moment after Docker has reported the removal.
        for container in removed.intersection(outcome.result.running):
            self._usage.add(container, outcome.now + _EXIT_DELAY_S)
        self._calls.actions.extend(map(OwnerRestored, comparison.restored))

    # Making the router agree with the table

    def _sync(self, now: float) -> float:
        """Start a call for each entry that the router has not confirmed. Returns when to call again."""
        entries = [entry for entry in self._table if not entry.is_synced and entry.state is not State.GRANTED]
        due = [entry for entry in entries if entry.retry_at <= now]
        spare = {entry.key for entry in self._table.list_spare()} if due else set()
        busy = self._calls.busy
        for entry in due:
            if entry.key in busy or (entry.key in spare and len(busy & spare) >= _MAX_SPARE_CLAIMS):
                continue
            if entry.container or entry.state is State.IN_USE:
                self._send(entry)
            else:
                # A release may be another container's, and the journal may be an old copy.
                self._calls.start(Probe(entry.cidr.address), partial(self._on_probed, entry), entry.key)
        return min((entry.retry_at for entry in entries if entry.retry_at > now), default=math.inf)

    def _on_probed(self, entry: AddressEntry, outcome: Outcome) -> None:
        if self._table.get(entry.key) is not entry:
            return
        if isinstance(outcome.result, WeaveError):
            self._on_synced(entry, outcome)
        elif outcome.result:
            log.info("not giving up %s: a container uses it", format_address(entry.cidr.address))
            self._table.apply(Trigger.SEEN_IN_USE, entry.cidr)
        else:
            self._send(entry)

    def _send(self, entry: AddressEntry) -> None:
        key = entry.key
        call: Call
        if entry.state is State.RELEASING:
            call = Release(key)
        elif entry.state is State.KEPT:
            is_spare = key.address not in self._table.list_configured()
            call = Claim(entry.cidr, key.owner, is_container=True, is_local_only=is_spare)
        else:
            call = Claim(
                entry.cidr,
                key.owner,
                is_in_use=True,
                is_container=bool(key.container),
                former_owner=entry.former_owner,
            )
        self._calls.start(call, partial(self._on_synced, entry), key)

    def _on_synced(self, entry: AddressEntry, outcome: Outcome) -> None:
        if self._table.get(entry.key) is not entry:
            return
        error = outcome.result
        is_refused = is_taken(error) or isinstance(error, NoAllocatorError)
        if error is not None and str(error) != entry.last_error:
            entry.last_error = str(error)
            _log_failure(entry, error)
        if is_refused and (entry.container or not entry.is_held):
            self._table.remove(Trigger.REFUSED, entry.key)
        elif entry.container:
            # Commands change these records without our knowledge, so only an observation may cause a retry.
            entry.retry_at = math.inf
            if error is not None or entry.state is State.IN_USE:  # a claim may still wait for another host
                self._usage.read_all_by(outcome.now + _RETRY_S)
            if error is None and entry.state is State.IN_USE:
                self._calls.actions.append(OwnerRestored(entry.container))
        elif error is not None and not is_refused:
            entry.retry_at = outcome.now + _RETRY_S
        elif entry.state is State.RELEASING:
            self._table.remove(Trigger.RELEASED, entry.key)
        else:
            entry.is_synced = True  # a refused claim is repeated at the next full observation


def _log_failure(entry: AddressEntry, error: WeaveError) -> None:
    messages = {
        State.IN_USE: "cannot claim %s for the container that uses it: %s",
        State.KEPT: "cannot reserve %s for a stopped container: %s",
        State.RELEASING: "cannot release %s yet: %s",
    }
    level = logging.INFO if isinstance(error, RouterUnreachableError | NoAllocatorError) else logging.WARNING
    log.log(level, messages[entry.state], format_address(entry.cidr.address), error)


class _Watch:
    """Schedules one kind of observation, one at a time: of changed containers, and periodically of all."""

    def __init__(
        self,
        kind: type[ReadContainers | ReadUsage],
        on_outcome: Callable[[Read, Outcome], None],
        calls: Calls,
        interval_s: float,
    ) -> None:
        self._kind = kind
        self._on_outcome = on_outcome
        self._calls = calls
        self._interval_s = interval_s
        self.changed: set[str] = set()
        """The containers for the next observation."""
        self._read_changed_at = math.inf
        self._read_all_at = math.inf
        self._needs_resync = False
        self._is_reading = False
        self._last_error = ""

    def add(self, container: str, deadline: float) -> None:
        self.changed.add(container)
        self._read_changed_at = min(self._read_changed_at, deadline)

    def read_all_by(self, deadline: float) -> None:
        self._read_all_at = min(self._read_all_at, deadline)

    def resync(self, deadline: float) -> None:
        self._needs_resync = True
        self.read_all_by(deadline)

    def advance(self, now: float) -> float:
        """Start an observation if one is due. Returns when to call again."""
        if self._is_reading:
            return math.inf
        if now < (due_at := min(self._read_changed_at, self._read_all_at)):
            return due_at
        is_full = now >= self._read_all_at
        read = self._kind(now, frozenset(self.changed), is_full, is_resync=is_full and self._needs_resync)
        self.changed = set()
        self._read_changed_at = math.inf
        self._is_reading = True
        if is_full:
            self._read_all_at = now + self._interval_s
            self._needs_resync = False
        self._calls.start(read, partial(self._finish, read))
        return math.inf

    def _finish(self, read: Read, outcome: Outcome) -> None:
        self._is_reading = False
        error = str(outcome.result) if isinstance(outcome.result, WeaveError) else ""
        if error:
            self.resync(outcome.now + _RETRY_S)
            if error != self._last_error:
                log.info("cannot check the addresses of containers, will retry: %s", error)
        self._last_error = error
        self._on_outcome(read, outcome)
