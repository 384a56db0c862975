"""Decides Docker's requests for addresses and endpoints. No I/O.

The router cannot detect a conflict between two containers of this host: Docker does not identify them, so the
second claim looks like a repetition of the first. So every request passes the same checks, wherever its
address came from: no endpoint has it, Docker is not between two calls about it, and the router agrees.

Docker may stall or die after a grant, so a grant blocks others only briefly. The final decision is made when
Docker creates the endpoint.
"""

from __future__ import annotations

import logging
import math
from collections import Counter
from dataclasses import dataclass
from functools import partial
from typing import Final

from weave_cli.addresses.messages import (
    Allocate,
    Calls,
    CheckExhausted,
    Claim,
    GrantRequest,
    Outcome,
    Probe,
    Reply,
)
from weave_cli.addresses.predecessors import Inheritance
from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressEntry, AddressTable, Key
from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.sync import RouterUnreachableError

log = logging.getLogger(__name__)

#: Other hosts respond within this time if they have free addresses.
_PEER_RESPONSE_S: Final = 1.0
#: How long an allocation waits to learn the `--ip` of containers that were just created.
_NEW_CONTAINERS_S: Final = 1.0
_STARTUP_RETRY_S: Final = 0.1


class AddressInUseError(UsageError):
    def __init__(self, address: int, container_name: str = "") -> None:
        user = f"container {container_name}" if container_name else "another container"
        super().__init__(f"address {format_address(address)} is in use by {user} of this host")
        self.address = address


def is_taken(error: object) -> bool:
    """Whether an error means that the address has another user, rather than that the router cannot decide."""
    return isinstance(error, AddressInUseError) or (
        isinstance(error, RequestRefusedError) and error.reason is not Reason.OTHER
    )


@dataclass(slots=True, eq=False)
class _Pending:
    request: GrantRequest
    cidr: Cidr | None
    """The address to check; None while the request needs one from the router."""
    not_before: float = -math.inf
    blocked_by: AddressEntry | None = None
    """The wait ends early when this entry changes."""
    unread: frozenset[str] = frozenset()
    """The wait ends early when these containers have been read."""
    last_mac: str = ""
    """Of the container that the request is for, if that is known."""
    inherited: Inheritance | None = None
    """The request's inherited address, until it turns out not to be free."""


class Grants:
    """The requests that wait for a reply."""

    def __init__(self, table: AddressTable, calls: Calls, *, busy_s: float, startup_ends_at: float) -> None:
        self._table = table
        self._calls = calls
        self._busy_s = busy_s
        self._startup_ends_at = startup_ends_at
        self._pending: list[_Pending] = []
        self._allocating: Counter[Cidr | None] = Counter()
        """Allocations in progress by range. They outlive requests, because cancelling may lose an address."""
        self._check_exhausted_at: float | None = None
        self.resynced_at = -math.inf
        self.unread: set[str] = set()
        """New containers whose configured addresses are not in the table yet, and predecessors."""

    def add(self, request: GrantRequest, now: float) -> None:
        pending = _Pending(request, request.required or request.preferred, inherited=request.inherited)
        if pending.cidr is None and self.unread:
            pending.not_before = now + _NEW_CONTAINERS_S
            pending.unread = frozenset(self.unread)
        # A container that has not been read yet may have the same `--ip`.
        is_last_user = not request.has_yielded and not (request.required and self.unread)
        if pending.cidr and not request.endpoint and is_last_user:
            is_configured = request.required is not None
            pending.last_mac = self._table.find_last_mac(pending.cidr.address, is_configured=is_configured)
        self._pending.append(pending)

    def advance(self, now: float) -> float:
        """Take the next step of each request. Returns when to call again."""
        wake_at = math.inf
        waiting: list[_Pending] = []
        for pending in list(self._pending):
            if now >= pending.request.deadline:
                self._reply(pending, TimeoutError())
                continue
            wake_at = min(wake_at, pending.request.deadline)
            if not self._is_ready(pending, now):
                wake_at = min(wake_at, pending.not_before)
                continue
            if pending.inherited:
                pending.cidr = pending.inherited.cidr
            if pending.cidr is None:
                waiting.append(pending)
            elif Key(pending.cidr.address) not in self._calls.busy:
                self._probe(pending, pending.cidr, now, is_claimed=False)
        needed = Counter(pending.request.ip_range for pending in waiting)
        for ip_range in (needed - self._allocating).elements():
            self._allocating[ip_range] += 1
            self._calls.start(Allocate(ip_range), partial(self._on_allocated, ip_range, now))
        if not needed:
            self._check_exhausted_at = None
            return wake_at
        if self._check_exhausted_at is None or now >= self._check_exhausted_at:
            if self._check_exhausted_at is not None:
                self._calls.start(CheckExhausted(), partial(self._on_exhausted, waiting))
            self._check_exhausted_at = now + _PEER_RESPONSE_S
        return min(wake_at, self._check_exhausted_at)

    def has_surplus(self, ip_range: Cidr | None) -> bool:
        """Whether more allocations in this range are in progress than requests wait for."""
        needed = sum(
            pending.cidr is None and pending.request.ip_range == ip_range for pending in self._pending
        )
        return self._allocating[ip_range] > needed

    def _is_ready(self, pending: _Pending, now: float) -> bool:
        blocker = pending.blocked_by
        has_changed = blocker is not None and self._table.get(blocker.key) is not blocker
        if has_changed or (pending.unread and self.unread.isdisjoint(pending.unread)):
            pending.not_before = now
            pending.blocked_by = None
            pending.unread = frozenset()
        return now >= pending.not_before

    def _on_allocated(self, ip_range: Cidr | None, began: float, outcome: Outcome) -> None:
        """Pass the result of an allocation to the oldest request that can use it."""
        self._allocating[ip_range] -= 1
        if outcome.result is None:  # cancelled
            return
        waiting = (
            pending
            for pending in self._pending
            if pending.cidr is None and pending.request.ip_range == ip_range
            if pending.inherited is None and self._is_ready(pending, outcome.now)
        )
        pending = next(waiting, None)
        if isinstance(outcome.result, WeaveError):
            if pending:
                self._fail(pending, outcome.result, outcome.now)
            return
        cidr: Cidr = outcome.result
        entry = self._table.get(Key(cidr.address))
        if entry and entry.state is not State.RELEASING:
            log.warning("the router had lost %s, which belongs to a container: allocating another one", cidr)
            self._table.invalidate(entry)
            return
        # It goes back to the router unless a request is granted it.
        entry = self._table.apply(Trigger.ALLOCATED, cidr)
        if pending:
            pending.cidr = Cidr(cidr.address, (pending.request.subnet or cidr).prefix_len)
            # Otherwise a release may have followed the allocation, or the router may have lost it.
            if entry.key not in outcome.changed and began >= self.resynced_at:
                self._probe(pending, pending.cidr, outcome.now, is_claimed=True)

    def _on_exhausted(self, asked_for: list[_Pending], outcome: Outcome) -> None:
        """Release spare addresses if the router has no others. A router that is merely slow keeps them."""
        ranges = [
            pending.request.ip_range.network
            for pending in asked_for
            if outcome.result is True and pending.cidr is None and pending.request.ip_range
        ]
        spare = [
            entry for entry in self._table.list_spare() if any(entry.cidr.address in part for part in ranges)
        ]
        for entry in spare:
            self._table.apply(Trigger.EXPIRED, entry.cidr)
        if spare:
            log.warning("no free addresses: released %d that were kept for stopped containers", len(spare))

    def _probe(self, pending: _Pending, cidr: Cidr, now: float, *, is_claimed: bool) -> None:
        on_probed = partial(self._on_probed, pending, cidr, began=now, is_claimed=is_claimed)
        self._calls.start(Probe(cidr.address, pending.request.endpoint), on_probed, Key(cidr.address))

    def _on_probed(
        self, pending: _Pending, cidr: Cidr, outcome: Outcome, *, began: float, is_claimed: bool
    ) -> None:
        if pending not in self._pending:
            return
        request = pending.request
        key = Key(cidr.address)
        entry = self._table.get(key)
        if outcome.result:
            error = AddressInUseError(cidr.address) if outcome.result is True else outcome.result
            self._fail(pending, error, outcome.now)
        elif pending.inherited and not self._table.may_inherit(pending.inherited):
            self._fail(pending, AddressInUseError(cidr.address), outcome.now)
        elif entry and began < entry.busy_until and _competes(request, entry):
            pending.not_before = entry.busy_until
            pending.blocked_by = entry
        elif is_claimed or (request.endpoint and entry and entry.state is State.GRANTED and entry.is_synced):
            self._grant(pending, cidr, outcome.now)
        else:
            claim = Claim(
                cidr,
                # An anonymous claim succeeds for any owner's address, so an exposed host can be the gateway.
                ANONYMOUS_OWNER if request.is_gateway else key.owner,
                is_local_only=request.required is None or bool(request.endpoint),
            )
            self._calls.start(claim, partial(self._on_claimed, pending, cidr), key)

    def _on_claimed(self, pending: _Pending, cidr: Cidr, outcome: Outcome) -> None:
        error = outcome.result
        if pending in self._pending:
            if error is None:
                return self._grant(pending, cidr, outcome.now)
            self._fail(pending, error, outcome.now)
        # Undo the claim. One without a response may also have taken effect.
        entry = self._table.get(Key(cidr.address))
        if entry is None and error is None:
            self._table.retire(cidr)
        elif entry and entry.state is State.KEPT and entry.is_synced:
            self._table.invalidate(entry)

    def _grant(self, pending: _Pending, cidr: Cidr, now: float) -> None:
        request = pending.request
        entry = self._table.get(Key(cidr.address))
        if request.endpoint and entry and entry.state is State.GRANTED and now < entry.busy_until:
            pending.last_mac = entry.last_mac  # a later endpoint may be another container's
        if not request.endpoint:
            self._table.set_heir(cidr.address, pending.inherited)
        self._table.apply(
            Trigger.ENDPOINT_CREATED if request.endpoint else Trigger.REQUEST_GRANTED,
            cidr,
            is_synced=True,
            busy_until=now + self._busy_s,
            endpoint=request.endpoint,
            grantee=request.container_name,
            last_mac=pending.last_mac,
        )
        self._reply(pending, cidr)

    def _fail(self, pending: _Pending, error: WeaveError, now: float) -> None:
        """Retry, try another address, or reply with the error."""
        if isinstance(error, RouterUnreachableError) and now < self._startup_ends_at:
            pending.not_before = now + _STARTUP_RETRY_S
        elif pending.inherited:
            log.info("container %s does not get its predecessor's address %s: %s", *pending.inherited, error)
            pending.cidr = None
            pending.inherited = None
        elif pending.cidr is not None and pending.request.required is None and is_taken(error):
            # Only if it is taken: a new address replaces the container's last one for good.
            if pending.cidr == pending.request.preferred:
                log.info("a container does not get its last address %s again: %s", pending.cidr, error)
            pending.cidr = None
            pending.last_mac = ""
        else:
            self._reply(pending, error)

    def _reply(self, pending: _Pending, result: Cidr | Exception) -> None:
        self._pending.remove(pending)
        self._calls.actions.append(Reply(pending.request, result))


def _competes(request: GrantRequest, entry: AddressEntry) -> bool:
    """Whether the request may come from another container than the one that the entry is busy with."""
    if request.endpoint:
        return entry.endpoint not in ("", request.endpoint)
    return not request.is_gateway  # networks can share one
