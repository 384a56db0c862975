"""Merges a received ring into ours by the rules of Weave Net 2.6 and later.

At each token the higher version wins, unless this host would lose addresses that are in use. The errors have
the Go routers' messages. See docs/protocol/addresses.md#merging-rings.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable
from dataclasses import dataclass, replace

from weave_cli.base.connection_failures import Failure, FailureCode, PeerRejectedError
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.net.addresses import Range, format_address
from weave_cli.router.ipam.ring import Entry, Ring, as_cidr, later_version


@dataclass(frozen=True, slots=True)
class MergedRing:
    """The merged ring. updated: an entry of the received ring was adopted."""

    ring: Ring
    updated: bool


def merge_rings(
    ours: Ring,
    theirs: Ring,
    us: PeerName,
    has_allocations: Callable[[Range], bool],
    *,
    accepts_loss: bool = False,
) -> MergedRing:
    """Return the merged ring without changing either one. Raises RemoteProtocolError.

    has_allocations: whether any address in one of our ranges is in use. With accepts_loss, another peer may
    take parts of our ranges, and the caller checks whether addresses in use were lost.
    """
    _check_compatible(ours, theirs)
    entries = {entry.token: entry for entry in ours.entries}
    tokens = list(entries)
    last_adopted = -1
    for received in theirs.entries:
        index = bisect_right(tokens, received.token) - 1
        lies_in_our_range = index >= 0 and ours.entries[index].peer == us and tokens[index] > last_adopted
        if lies_in_our_range and received.peer != us:
            _check_loss(ours, index, received, has_allocations, accepts_loss=accepts_loss)
        own = entries.get(received.token)
        if own is not None and own.peer == received.peer == us and received.version > own.version:
            # Our own entry from an earlier run, with a newer version than the journal has.
            entries[own.token] = replace(own, version=later_version(received.version))
        elif own is None or _supersedes(received, own):
            entries[received.token] = received
            last_adopted = received.token
    ring = Ring(ours.whole, (entries[token] for token in sorted(entries)), ours.seeds or theirs.seeds)
    for index, entry in enumerate(ring.entries):
        # A host that was removed while it ran may have split a range that its heir has counted as a whole.
        if (entry.peer == us or accepts_loss) and entry.free > (size := ring.size_of(index)):
            ring.entries[index] = replace(entry, free=size)
    try:
        ring.check()
    except RemoteProtocolError as error:
        raise RemoteProtocolError(f"Merge of incoming data causes: {error}") from error
    return MergedRing(ring, updated=last_adopted >= 0)


def _supersedes(received: Entry, own: Entry) -> bool:
    """Whether an entry wins at its token. Of two owners with one version, that with more free space does."""
    if received.version == own.version:
        return received.peer != own.peer and received.free > own.free
    return received.version > own.version


def _check_loss(
    ours: Ring, index: int, received: Entry, has_allocations: Callable[[Range], bool], *, accepts_loss: bool
) -> None:
    """Raise if another peer's entry, which begins within ours at this index, takes addresses that are in use.

    Go routers check everything up to our next token, even if only the beginning is lost.
    """
    own = ours.entries[index]
    is_last = index == len(ours.entries) - 1
    lost = Range(received.token, ours.whole.end if is_last else ours.entries[index + 1].token)
    token = format_address(received.token)
    rival = format_peer_name(received.peer)
    if received.token != own.token:
        if not accepts_loss and (is_last or has_allocations(lost)):
            raise address_conflict(
                f"Peer {rival} says it owns the IP range from {token}, which I think I own"
            )
    elif received.version == own.version and has_allocations(lost):
        raise RemoteProtocolError(
            f"Inconsistent entries for {token}: owned by {format_peer_name(own.peer)} "
            f"but incoming message says {rival}"
        )
    elif received.version > own.version and not accepts_loss and has_allocations(lost):
        raise address_conflict(
            f"Received update for IP range I own at {token} v{own.version}: "
            f"incoming message says owner {rival} v{received.version}"
        )


def _check_compatible(ours: Ring, theirs: Ring) -> None:
    if ours.whole != theirs.whole:
        received_range = as_cidr(theirs.whole)
        our_range = as_cidr(ours.whole)
        message = f"Incompatible IP allocation ranges (received: {received_range}, ours: {our_range})"
        raise PeerRejectedError(Failure(message, FailureCode.RANGE_MISMATCH))
    theirs.check()
    if ours.is_rival(theirs):
        raise PeerRejectedError(seed_mismatch(ours, theirs))


def seed_mismatch(ours: Ring, theirs: Ring) -> Failure:
    received, own = (" ".join(map(format_peer_name, ring.seeds)) for ring in (theirs, ours))
    message = f"IP allocation was seeded by different peers (received: [{received}], ours: [{own}])"
    return Failure(message, FailureCode.SEED_MISMATCH)


def address_conflict(message: str) -> PeerRejectedError:
    """The error for a received ring that assigns addresses in use here to another peer."""
    return PeerRejectedError(Failure(message, FailureCode.ADDRESS_CONFLICT))
