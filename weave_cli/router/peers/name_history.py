"""Since when this host has its peer name at its address, kept in the router's database.

A copy of the host's disk says the same, but boots with another address. So it can tell that it may be one.
"""

from __future__ import annotations

import json
import random
from collections.abc import Sequence
from typing import Final

from weave_cli.base.names import PeerName, format_peer_name, parse_peer_name
from weave_cli.host.system.identity import derive_peer_name
from weave_cli.net.addresses import is_ipv6
from weave_cli.router.store.database import Store

_KEY: Final = "name_history"
_REPLACED_KEY: Final = "replaced_name"


class NameHistory:
    """`since` in Unix seconds; `former`: the addresses before the host got others."""

    def __init__(self, store: Store, addresses: Sequence[str], now: float) -> None:
        """addresses: at which others may know this host now; none while its network is not up."""
        self._store = store
        saved = json.loads(store.find_text(_KEY) or "{}")
        self.since: int = saved.get("since", int(now))
        self.former: tuple[str, ...] = tuple(saved.get("former", ()))
        before = self._addresses = saved.get("addresses", [])
        # IPv6 is often up before DHCP has answered.
        if before and (not addresses or (is_ipv6(addresses[0]) and not is_ipv6(before[0]))):
            return
        known = {*before, *self.former}
        if gone := tuple(one for one in before if one not in addresses):
            self.former = gone
        # An address that only disappeared makes no copy: a device may be late, or was taken away. Some
        # addresses may be the same on all hosts, as those behind a NAT of each virtual machine.
        if self.former and not known.issuperset(addresses):
            # later than before, whatever the clock says
            self.since = max(int(now), self.since + 1)
        self._addresses = list(addresses)
        self._save()

    def forget_former(self) -> None:
        """No router with our name answers there."""
        if self.former:
            self.former = ()
            self._save()

    def _save(self) -> None:
        saved = {"since": self.since, "former": self.former, "addresses": self._addresses}
        self._store.save_text(_KEY, json.dumps(saved))


def replace_name(store: Store, name: PeerName, rng: random.Random) -> None:
    """Choose another name for the next start. Also if this one comes from the options or the machine's ID."""
    new = derive_peer_name(rng.randbytes(32))
    store.save_text(f"{_REPLACED_KEY} {format_peer_name(name)}", format_peer_name(new))
    store.save_text(_REPLACED_KEY, "yes")
    store.save_text(_KEY, "{}")


def find_replacement(store: Store, name: PeerName) -> PeerName:
    """The name that was chosen in place of this one, or this one."""
    while new := store.find_text(f"{_REPLACED_KEY} {format_peer_name(name)}"):
        name = parse_peer_name(new)
    return name


def joins_existing_mesh(store: Store) -> bool:
    """Whether this host had another name: then there is a mesh, whose range must not be divided again."""
    return store.find_text(_REPLACED_KEY) is not None
