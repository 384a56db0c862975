"""Keeps all names of weaveDNS in the router's database while the router restarts."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from weave_cli.base.names import PeerName
from weave_cli.host.system.identity import read_boot_id

if TYPE_CHECKING:
    from weave_cli.router.dns.registry.entries import Entry, Identity
    from weave_cli.router.store.database import Store

#: In the store: the names of a router that was stopped; `running` while it runs, or after it was killed.
_KEY: Final = "former name entries"
_RUNNING: Final = "running"
#: Older names may be those of others by now.
_MAX_AGE_S: Final = 60.0
#: Writing more would hold up the end of the router.
_MAX: Final = 20_000


def take_former_names(store: Store, now: float) -> list[Identity] | None:
    """Names of the last run; none if it ended long ago, None if it did not save them.

    now: Unix time.
    """
    text = store.find_text(_KEY)
    store.save_text(_KEY, _RUNNING)
    if text is None:
        return []
    if text == _RUNNING:
        return None
    saved = json.loads(text)
    if not 0 <= now - saved["time"] <= _MAX_AGE_S:
        return []
    # After a reboot the containers have other addresses.
    if saved["boot"] != read_boot_id():
        return None
    return [
        (container, PeerName(origin), address, hostname)
        for container, origin, address, hostname in saved["names"]
    ]


def save_former_names(
    store: Store, entries: Iterable[Entry], now: float, missing: Iterable[Identity] = ()
) -> None:
    """Host names first, as reverse look-ups have them. missing: what is not back yet from the run before."""
    living = sorted((entry for entry in entries if entry.is_alive), key=lambda entry: not entry.is_hostname)
    names = [*dict.fromkeys([*(entry.identity for entry in living), *missing])]
    if len(names) <= _MAX:
        store.save_text(_KEY, json.dumps({"time": now, "boot": read_boot_id(), "names": names}))
