"""Decides which addresses one attempt to attach a container obtains and gives back. No I/O.

`weave attach` works without plugin and proxy, so an attempt has its own table, filled from the router's
records. It holds the container's lock from `obtain` until the interface is configured or `roll_back` ends.
The daemons take the same lock before they release a container's addresses.

Each procedure is a generator that yields calls, and receives their results or a WeaveError.
"""

from __future__ import annotations

from collections.abc import Collection, Generator, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressTable
from weave_cli.base.errors import WeaveError
from weave_cli.net.addresses import AddressSpec, Cidr, list_unused


@dataclass(frozen=True, slots=True)
class ListOwned:
    """Read the container's addresses from the router. Result: a sequence of Cidr."""


@dataclass(frozen=True, slots=True)
class Obtain:
    """Claim or allocate an address; the router returns the one that the container has. Result: Cidr."""

    spec: AddressSpec


@dataclass(frozen=True, slots=True)
class Free:
    """Release one address of the container."""

    cidr: Cidr


T = TypeVar("T")
AttachCall = ListOwned | Obtain | Free
Procedure = Generator[AttachCall, Any, T]


class AttachAttempt:
    def __init__(self, container: str) -> None:
        self.container = container
        self._table = AddressTable()
        self._has_begun = False
        self._may_roll_back = False
        """Only if it is known which addresses the container had before."""

    def obtain(self, specs: Sequence[AddressSpec]) -> Procedure[tuple[Cidr, ...]]:
        """Return an address for each spec. Raises WeaveError.

        It may also run beforehand without the lock, to wait until the router has the addresses.
        """
        if not self._has_begun:
            self._has_begun = True
            owned = yield ListOwned()
            if not isinstance(owned, WeaveError):
                for cidr in owned:
                    self._table.apply(Trigger.RESERVED, cidr, self.container)
                self._may_roll_back = True
        cidrs = []
        for spec in specs:
            result = yield Obtain(spec)
            if isinstance(result, WeaveError):
                raise result
            cidrs.append(self._table.apply(Trigger.REQUEST_GRANTED, result, self.container).cidr)
        return tuple(cidrs)

    def release_replaced(self, current: Collection[Cidr]) -> Procedure[None]:
        """Release the addresses of an earlier run. Otherwise the plugin would register names for them."""
        yield from self._release_others(current, Trigger.REPLACED)

    def roll_back(self, on_interface: Collection[Cidr]) -> Procedure[None]:
        """Release what this attempt has added, unless the kernel shows it on the container's interface.

        If the router does not respond, the daemons release it after the container has stopped.
        """
        if self._may_roll_back:
            self._may_roll_back = False
            yield from self._release_others(on_interface, Trigger.ATTACH_FAILED)

    def _release_others(self, used: Collection[Cidr], trigger: Trigger) -> Procedure[None]:
        owned = yield ListOwned()  # the response to an allocation may have been lost
        for cidr in () if isinstance(owned, WeaveError) else list_unused(owned, used):
            entry = self._table.apply(trigger, cidr, self.container)
            if entry.state is State.RELEASING:
                self._table.remove(Trigger.RELEASED, entry.key)
                yield Free(cidr)
