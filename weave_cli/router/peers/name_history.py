"""Records in the database since when this host has had its peer name at its current addresses.

A copy of the host's disk has the same record but boots with another address, which shows that it may be a
copy.
"""

from __future__ import annotations

import json
import logging
import random
from collections.abc import Sequence
from typing import Final

from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.host.system.identity import derive_peer_name
from weave_cli.net.addresses import is_ipv6
from weave_cli.store.database import Store
from weave_cli.store.formats import read_first_addresses
from weave_cli.store.schema import NAME_HISTORY_KEY

log = logging.getLogger(__name__)

_REPLACED_KEY: Final = "replaced_name"


class NameHistory:
    """The stored record of when and at which addresses this host has had its peer name.

    `since` is in Unix seconds. `former` lists the addresses that the host had before they changed.
    `first` has its earliest addresses, from which `weave reset` tells whether the host may be a copy.
    """

    def __init__(self, store: Store, addresses: Sequence[str], now: float) -> None:
        """Load the history, and update it if the host's addresses have changed.

        addresses: the host's current external addresses; empty while its network is not up.
        """
        self._store = store
        self.since, self.former, previous, first = _decode(
            store.find_text(NAME_HISTORY_KEY) or "{}", int(now)
        )
        self._first = first or tuple(addresses)
        self._addresses = previous
        # IPv6 is often up before DHCP has finished.
        if previous and (not addresses or (is_ipv6(addresses[0]) and not is_ipv6(previous[0]))):
            return
        known = {*previous, *self.former}
        if lost := tuple(address for address in previous if address not in addresses):
            self.former = lost
        # A lost address alone does not indicate a copy: a device may be late, or was removed. Some addresses
        # may be the same on all hosts, such as those behind each virtual machine's NAT.
        if self.former and not known.issuperset(addresses):
            # Must increase even if the clock is behind.
            self.since = max(int(now), self.since + 1)
        self._addresses = tuple(addresses)
        self._save()

    def forget_former(self) -> None:
        """Forget the former addresses, once no router with our name has responded there."""
        if self.former:
            self.former = ()
            self._save()

    def _save(self) -> None:
        saved = {
            "since": self.since,
            "former": self.former,
            "addresses": self._addresses,
            "first": self._first,
        }
        self._store.save_text(NAME_HISTORY_KEY, json.dumps(saved))


def _decode(text: str, now: int) -> tuple[int, tuple[str, ...], tuple[str, ...], tuple[str, ...]]:
    """Return the time, and the former, last and first addresses. An unreadable history starts again now."""
    try:
        saved = Json.parse(text)
        since = saved.get("since", now).integer()
        former, last = (saved.get(key, []).texts() for key in ("former", "addresses"))
        return since, former, last, read_first_addresses(saved)
    except JsonError as error:
        log.warning("discarding the unreadable history of this host's peer name: %s", error)
        return now, (), (), ()


def replace_name(store: Store, name: PeerName, rng: random.Random) -> None:
    """Choose a new name for the next start. It overrides a name from the options or the machine ID."""
    new = derive_peer_name(rng.randbytes(32))
    store.save_text(f"{_REPLACED_KEY} {format_peer_name(name)}", format_peer_name(new))
    store.save_text(_REPLACED_KEY, "yes")
    store.save_text(NAME_HISTORY_KEY, "{}")


def find_replacement(store: Store, name: PeerName) -> PeerName:
    """The name that replaced this one, or this name if it was not replaced."""
    while new := store.find_text(f"{_REPLACED_KEY} {format_peer_name(name)}"):
        name = parse_peer_name(new)
    return name


def joins_existing_mesh(store: Store) -> bool:
    """Whether this host was renamed. If so, a mesh exists whose range must not be divided again."""
    return store.find_text(_REPLACED_KEY) is not None
