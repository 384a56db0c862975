"""The election, compared step by step with recordings of Go routers."""

from __future__ import annotations

from typing import Any

import pytest

from tests.vectors.load import load
from weave_cli.base.peer_names import PeerName, parse_peer_name
from weave_cli.router.ipam.election import Claims, Consensus, NodeId, ProposalId


def node(raw: dict[str, Any]) -> NodeId:
    return NodeId(parse_peer_name(raw["Name"]), raw["UID"])


def proposal(raw: dict[str, Any]) -> ProposalId:
    return ProposalId(raw["Round"], node(raw["Proposer"]))


def claims(raw: dict[str, Any]) -> Claims:
    return Claims(
        proposal(raw["Promise"]),
        proposal(raw["Accepted"]),
        frozenset(map(parse_peer_name, raw["AcceptedVal"]["Value"])),
        proposal(raw["AcceptedVal"]["Origin"]),
    )


@pytest.mark.parametrize("vector", load("paxos")["vectors"], ids=lambda vector: vector["name"])
def test_election_matches_go_routers(vector: dict[str, Any]) -> None:
    nodes: dict[int, Consensus] = {}
    for number, quorum in enumerate(vector["quorums"], 1):
        mine = next(
            node(known["NodeID"])
            for step in vector["steps"]
            for known in step["knows"]
            if known["NodeID"]["Name"].endswith(f"{number:02x}")
        )
        nodes[number] = Consensus(mine, quorum)
    for step in vector["steps"]:
        consensus = nodes[step["node"]]
        if step["op"] == "propose":
            consensus.propose()
        elif step["op"] == "deliver":
            changed = consensus.update(nodes[step["from"]].knows)
            assert changed == step["update_changed"]
            changed_by_think = consensus.think() if changed else False
            assert changed_by_think == step.get("think_changed", False)
        else:
            pytest.fail(f"unknown step {step['op']}")
        assert consensus.knows == {node(raw["NodeID"]): claims(raw) for raw in step["knows"]}
        decided = consensus.decision()
        assert (decided is not None) == step["consensus"]
        if decided is not None:
            assert list(decided) == [parse_peer_name(name) for name in step["consensus_value_sorted_unique"]]


@pytest.mark.parametrize(
    "vector", load("consensus-normalize")["vectors"], ids=lambda vector: str(len(vector["in"]))
)
def test_agreed_names_are_ascending_and_unique(vector: dict[str, Any]) -> None:
    us = NodeId(PeerName(1), 1)
    agreed = ProposalId(1, us)
    consensus = Consensus(us, 1)
    consensus.knows[us] = Claims(agreed, agreed, frozenset(map(parse_peer_name, vector["in"])), agreed)
    # An empty list is not a decision, because no ring can be built from it.
    assert consensus.decision() == (tuple(map(parse_peer_name, vector["out"])) or None)
