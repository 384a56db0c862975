"""All peers that decide reach the same decision, whichever messages are lost, delayed or duplicated."""

from __future__ import annotations

from hypothesis import given, settings
from hypothesis import strategies as st

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.election import Claims, Consensus, NodeId, ProposalId
from weave_cli.router.ipam.messages import State, decode_state, encode_state
from weave_cli.router.ipam.ring import Entry, Ring

VOTERS = 5
QUORUM = VOTERS // 2 + 1

#: Receiver, sender and age of a message. If receiver and sender are the same, that node proposes.
STEPS = st.lists(
    st.tuples(st.integers(0, VOTERS - 1), st.integers(0, VOTERS - 1), st.integers(0, 3)), max_size=80
)
NAMES = st.integers(0, (1 << 48) - 1).map(PeerName)
NODES = st.builds(NodeId, NAMES, st.integers(0, (1 << 64) - 1))
PROPOSALS = st.builds(ProposalId, st.integers(0, (1 << 63) - 1), NODES)
CLAIMS = st.builds(Claims, PROPOSALS, PROPOSALS, st.frozensets(NAMES, max_size=4), PROPOSALS)
SMALL = st.integers(0, (1 << 32) - 1)
ENTRIES = st.builds(Entry, token=SMALL, peer=NAMES, version=SMALL, free=SMALL)
RANGES = st.builds(
    lambda start, size: Range(start, min(start + size, 1 << 32)), SMALL, st.integers(1, 1 << 20)
)
RINGS = st.builds(Ring, RANGES, st.lists(ENTRIES, max_size=5), st.lists(NAMES, max_size=4))


class Election:
    """The voters, and every state that each has had."""

    def __init__(self, passive: int) -> None:
        """passive: how many voters never propose, and therefore never decide."""
        self.voters = [
            Consensus(NodeId(PeerName(number + 1), 7), 0 if number < passive else QUORUM)
            for number in range(VOTERS)
        ]
        self.history: list[list[dict[NodeId, Claims]]] = [[{}] for _ in self.voters]
        self.decisions: set[tuple[PeerName, ...]] = set()

    def step(self, receiver: int, sender: int, age: int) -> None:
        voter = self.voters[receiver]
        if receiver == sender:
            if voter.quorum:
                voter.propose()
        elif voter.update(self.history[sender][-1 - min(age, len(self.history[sender]) - 1)]):
            voter.think()
        self.history[receiver].append(dict(voter.knows))
        decided = voter.decision()
        if decided is not None:
            self.decisions.add(decided)


@settings(max_examples=300)
@given(steps=STEPS, passive=st.integers(0, 2))
def test_all_decisions_are_equal(steps: list[tuple[int, int, int]], passive: int) -> None:
    election = Election(passive)
    for step in steps:
        election.step(*step)
    assert len(election.decisions) <= 1
    # With full connectivity and a single proposer there is a decision, and it equals any earlier one.
    for _ in range(VOTERS + 1):
        election.step(VOTERS - 1, VOTERS - 1, 0)
        for _ in range(3):
            for receiver in range(VOTERS):
                for sender in range(VOTERS):
                    if receiver != sender:
                        election.step(receiver, sender, 0)
    assert len(election.decisions) == 1
    (names,) = election.decisions
    assert QUORUM <= len(names) <= VOTERS


@settings(max_examples=200)
@given(steps=STEPS)
def test_update_is_idempotent_and_independent_of_order(steps: list[tuple[int, int, int]]) -> None:
    election = Election(0)
    for step in steps:
        election.step(*step)
    states = [state for history in election.history for state in history]
    forwards, backwards = Consensus(NodeId(PeerName(99), 1)), Consensus(NodeId(PeerName(99), 1))
    for state in states:
        forwards.update(state)
    for state in reversed(states):
        backwards.update(state)
    assert forwards.knows == backwards.knows
    assert not any(forwards.update(state) for state in states)


@settings(max_examples=200)
@given(
    state=st.builds(
        State,
        now=st.integers(-(1 << 63), (1 << 63) - 1),
        sender=NAMES,
        nicknames=st.dictionaries(NAMES, st.text(max_size=8), max_size=4),
        paxos=st.none() | st.dictionaries(NODES, CLAIMS, max_size=4),
        ring=st.none() | RINGS,
    )
)
def test_state_round_trip(state: State) -> None:
    received = decode_state(encode_state(state))
    assert (received.now, received.nicknames) == (state.now, state.nicknames)
    assert received.paxos == state.paxos, "absent and empty are kept apart"
    assert received.ring == state.ring
    assert received.sender == (state.sender if state.ring is not None else 0)
