"""Addresses at which a peer may be, but which may also belong to another machine, or to none.

A candidate is dialled like a discovered address, but the router there must identify itself first, and
failures are not reported (docs/protocol/mesh.md#candidates).
"""

from __future__ import annotations

from collections.abc import Mapping, Set
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from weave_cli.base.connection_failures import PASSWORD_MISMATCHES, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.name_conflicts import read_since
from weave_cli.router.wire.intro import Features

#: The router at a candidate is not one of ours, so it is left alone.
FOREIGN_ROUTER: Final = PASSWORD_MISMATCHES | {FailureCode.UNEXPECTED_PEER, FailureCode.PEER_NOT_ADMITTED}


class Candidate(NamedTuple):
    """The peer that is expected at an address.

    uid: 0 while it is not in the mesh. name_since: its feature `NameSince`, which changes with a reset; None
    accepts any.
    """

    name: PeerName
    uid: int = 0
    name_since: int | None = None

    def matches(self, features: Features) -> bool:
        return features.name == self.name and self.name_since in (None, read_since(features.extra))


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidates:
    """The candidate addresses to dial.

    addresses: by `ip:port`. behind_nat: peers whose discovered addresses are only candidates.
    deferred: IP addresses that are tried after the others.
    """

    addresses: Mapping[str, Candidate] = field(default_factory=dict)
    behind_nat: frozenset[PeerName] = frozenset()
    deferred: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberAddresses:
    """Where the other members of an encrypted mesh say that they listen.

    An invited host has only its inviter as a target, which may be gone when the host starts again.

    names: the members at each `ip:port`. A reinstalled host shares its address with its predecessor.
    awaited: the members to look for even while this host has a connection.
    alternatives: the further addresses of members that were last connected at another of theirs.
    """

    names: Mapping[str, Set[PeerName]] = field(default_factory=dict)
    awaited: Set[PeerName] = frozenset()
    alternatives: Set[str] = frozenset()

    def list_sought(self, present: Set[PeerName], *, is_alone: bool) -> list[str]:
        """The addresses to dial. One that a host in the mesh has would only lead to a second connection."""
        return [
            address
            for address, names in self.names.items()
            if names.isdisjoint(present)
            if is_alone or not names.isdisjoint(self.awaited)
        ]
