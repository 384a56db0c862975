"""Leaves out addresses that may lead to another container than the one with the name. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Sequence
from typing import Final

from weave_cli.base.names import PeerName
from weave_cli.router.dns.registry.entries import Entry

_CONTAINER_ID: Final = re.compile(r"[0-9a-f]{64}")


def without_ambiguous(
    entries: Sequence[Entry],
    find_address: Callable[[int], Sequence[Entry]],
    us: PeerName,
    silent: Collection[PeerName],
) -> Sequence[Entry]:
    """Drop entries of other hosts whose address a container without this name has on yet another host.

    entries: all of one name. find_address: all entries with an address.
    silent: peers that do not respond; their containers may have been replaced.
    """

    def is_ambiguous(entry: Entry) -> bool:
        return entry.origin != us and any(
            other.origin != entry.origin
            and other.origin not in silent
            and _CONTAINER_ID.fullmatch(other.container_id)
            and _CONTAINER_ID.fullmatch(entry.container_id)
            and all(other.container_id != named.container_id for named in entries)
            for other in find_address(entry.address)
        )

    return [entry for entry in entries if not is_ambiguous(entry)]
