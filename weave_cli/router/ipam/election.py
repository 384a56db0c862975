"""Elects the peers that first divide the range: Paxos over gossip (docs/protocol/addresses.md#election).

A proposer broadcasts all promises and acceptances that it knows, and the other peers reply with their own.
A peer that sees a quorum accept the same proposal knows the result.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.net.ipam_init import IpamInit


@dataclass(frozen=True, slots=True, order=True)
class NodeId:
    """A voter. A restarted router has another uid, as it may have forgotten its promises."""

    name: PeerName
    uid: int


@dataclass(frozen=True, slots=True, order=True)
class ProposalId:
    """Identifies a proposal in the election.

    Proposals are ordered by round, then by proposer; round 0 means none.
    """

    round: int
    proposer: NodeId


NO_PROPOSAL: Final = ProposalId(0, NodeId(UNKNOWN_PEER, 0))
#: In a long election, propose again once in this many retry intervals, on average.
_MAX_PROPOSAL_BACKOFF: Final = 8


@dataclass(frozen=True, slots=True)
class Claims:
    """What a node has promised and accepted."""

    promise: ProposalId = NO_PROPOSAL
    accepted: ProposalId = NO_PROPOSAL
    value: frozenset[PeerName] = field(default_factory=frozenset)
    #: The first proposal with the accepted value.
    origin: ProposalId = NO_PROPOSAL


class Consensus:
    """The votes known to one node."""

    def __init__(self, node: NodeId, quorum: int = 0) -> None:
        """Create one node's state in the consensus protocol.

        quorum is 0 until this node proposes. Until then it votes but decides nothing, because other nodes
        may require a larger quorum.
        """
        self._node = node
        self.quorum = quorum
        #: Whether a new value names only this node, instead of all known ones.
        self.proposes_itself = False
        self.knows: dict[NodeId, Claims] = {}

    def propose(self) -> None:
        """Start a round above all known ones."""
        highest = max(
            (max(claims.promise.round, claims.accepted.round) for claims in self.knows.values()), default=0
        )
        ours = self._ours
        promise = ProposalId(highest + 1, self._node)
        self.knows[self._node] = Claims(promise, ours.accepted, ours.value, ours.origin)
        if self.quorum == 1:
            self.think()

    def update(self, theirs: Mapping[NodeId, Claims]) -> bool:
        """Merge the claims of other nodes; True if any were new."""
        changed = False
        for node, claims in theirs.items():
            known = self.knows.get(node)
            merged = claims if known is None else _higher(known, claims)
            if merged != known:
                self.knows[node] = merged
                changed = True
        return changed

    def think(self) -> bool:
        """Update this node's claims from the known ones; True if they changed."""
        before = self.knows.get(self._node)
        ours = self._ours
        promise = max((claims.promise for claims in self.knows.values()), default=NO_PROPOSAL)
        ours = Claims(max(promise, ours.promise), ours.accepted, ours.value, ours.origin)
        self.knows[self._node] = ours
        if ours.promise.proposer == self._node and ours.accepted != ours.promise:
            ours = self._accept_own(ours)
        for claims in self.knows.values():
            if claims.accepted == ours.promise != NO_PROPOSAL and ours.accepted != ours.promise:
                ours = Claims(ours.promise, claims.accepted, claims.value, claims.origin)
        self.knows[self._node] = ours
        return ours != before

    def decision(self) -> tuple[PeerName, ...] | None:
        """The agreed names, ascending; None if there is no decision yet."""
        if not self.quorum:
            return None
        accepted = [claims for claims in self.knows.values() if claims.accepted != NO_PROPOSAL]
        votes = Counter(claims.origin for claims in accepted)
        for claims in accepted:
            # An empty decision would leave the range without owners; only a broken peer sends one.
            if votes[claims.origin] >= self.quorum and claims.value:
                return tuple(sorted(claims.value))
        return None

    @property
    def _ours(self) -> Claims:
        return self.knows.get(self._node, Claims())

    def _accept_own(self, ours: Claims) -> Claims:
        """Accept our proposal once a quorum has promised it, with the last accepted value or a new one."""
        promised = [claims for claims in self.knows.values() if claims.promise == ours.promise]
        if len(promised) < self.quorum:
            return ours
        bound = max(promised, key=lambda claims: claims.accepted)
        if bound.accepted == NO_PROPOSAL:
            nodes = [self._node] if self.proposes_itself else self.knows
            value = frozenset(node.name for node in nodes)
            origin = ours.promise
        else:
            value = bound.value
            origin = bound.origin
        return Claims(ours.promise, ours.promise, value, origin)


def _higher(first: Claims, second: Claims) -> Claims:
    accepted = second if second.accepted > first.accepted else first
    return Claims(max(first.promise, second.promise), accepted.accepted, accepted.value, accepted.origin)


class Election:
    """This peer's part in the election, from the first proposal until a ring exists."""

    def __init__(
        self,
        node: NodeId,
        setup: IpamInit,
        list_targets: Callable[[], Sequence[str]],
        count_hosts: Callable[[Sequence[str]], int],
        count_voters: Callable[[], int],
    ) -> None:
        """Prepare the election without starting it.

        count_hosts: counts the other hosts among targets, which may include this host or duplicates.
        count_voters: counts the other voters that this host has met.
        """
        self._count_voters = count_voters
        self._node = node
        self._setup = setup
        self._list_targets = list_targets
        self._count_hosts = count_hosts
        self._consensus: Consensus | None = None
        #: True once this peer has started the election. Voters then propose every few seconds; observers
        #: request a ring instead.
        self.is_running = False
        self._targets: Sequence[str] = ()
        self._rounds = 0

    @property
    def is_voter(self) -> bool:
        return not self._setup.is_observer

    @property
    def seeds(self) -> Sequence[PeerName]:
        """The peers that divide the range without an election, if the operator has named them."""
        return self._setup.seeds

    @property
    def quorum(self) -> int:
        """The number of votes that a decision needs; 0 until this peer has proposed."""
        return self._consensus.quorum if self._consensus else 0

    @property
    def known_nodes(self) -> int:
        return len(self._consensus.knows) if self._consensus else 0

    def claims_to_send(self) -> Mapping[NodeId, Claims] | None:
        """The claims for a state message: possibly empty for a voter, None for an observer."""
        if not self.is_voter:
            return None
        return self._consensus.knows if self._consensus else {}

    def propose(self) -> None:
        """Start the election or another round. The caller must broadcast the result."""
        self._rounds += 1
        if self.is_voter:
            voting = self._voting()
            if not self.is_running:
                self._targets = self._list_targets()
            # Recounted in each round: a target may turn out to be this host or a duplicate.
            # The smaller quorum is still a majority of the hosts.
            voting.quorum = self._count_quorum()
            # A founder's ring is the same whether or not others have joined, so a race between the two
            # cases is harmless.
            voting.proposes_itself = not (self._setup.peer_count or self._count_hosts(self._targets))
            voting.propose()
        self.is_running = True

    def should_propose_again(self, rng: random.Random) -> bool:
        """Whether to make another proposal now.

        The backoff is random: on slow networks, peers that propose in step would outbid each other forever.
        """
        return rng.random() < 1 / max(1, min(self._rounds, _MAX_PROPOSAL_BACKOFF))

    def follow(self, theirs: Mapping[NodeId, Claims]) -> bool:
        """Merge the claims of other nodes; True if ours changed and must be sent."""
        if not self.is_voter or not theirs:
            return False
        voting = self._voting()
        if voting.quorum:  # hosts may have joined during this round
            voting.quorum = max(voting.quorum, self._count_quorum())
        return voting.update(theirs) and voting.think()

    def vote(self) -> tuple[PeerName, Mapping[NodeId, Claims]]:
        """Return the proposer that this node has promised, and this node's claims."""
        ours = self._voting().knows.get(self._node, Claims())
        return ours.promise.proposer.name, {self._node: ours}

    def decision(self) -> tuple[PeerName, ...] | None:
        """The names that divide the range, once they are agreed."""
        return self._consensus.decision() if self._consensus else None

    def end(self) -> None:
        """Stop the election because a ring exists."""
        self._consensus = None
        self.is_running = False

    def _count_quorum(self) -> int:
        hosts = self._setup.peer_count or 1 + max(self._count_hosts(self._targets), self._count_voters())
        return hosts // 2 + 1

    def _voting(self) -> Consensus:
        if self._consensus is None:
            self._consensus = Consensus(self._node)
        return self._consensus
