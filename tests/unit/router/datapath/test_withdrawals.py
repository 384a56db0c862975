from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.withdrawals import MacsByVni, Withdrawal, WithdrawalChannel, decode_withdrawal
from weave_cli.router.mesh.gossip import GossipData

NOW = 1000.0
PEER = PeerName(0x7A0000000001)
ONE, TWO = bytes.fromhex("0a200a200007"), bytes.fromhex("0a200a200008")

MACS = st.frozensets(st.binary(min_size=6, max_size=6), min_size=1, max_size=4)
WITHDRAWALS = st.dictionaries(st.integers(0, 2**24 - 1), MACS, max_size=4).map(Withdrawal)


class Broadcasts:
    """A fake gossip channel."""

    def __init__(self) -> None:
        self.sent: list[bytes] = []

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        raise AssertionError("withdrawals are broadcast")

    def broadcast(self, data: GossipData) -> None:
        self.sent.append(data.encode(NOW))

    def gossip(self, data: GossipData) -> None:
        raise AssertionError("withdrawals are broadcast")


def test_withdrawal_is_delivered_and_relayed() -> None:
    withdrawn: list[tuple[PeerName, MacsByVni]] = []
    sender, receiver = (
        WithdrawalChannel(lambda *_: None),
        WithdrawalChannel(lambda *args: withdrawn.append(args)),
    )
    broadcasts = Broadcasts()
    sender.channel = broadcasts
    sender.withdraw({0x776576: frozenset((ONE, TWO))})
    assert broadcasts.sent == [b'{"macs":{"776576":["0a200a200007","0a200a200008"]}}']
    relayed = receiver.on_broadcast(PEER, broadcasts.sent[0], NOW)
    assert withdrawn == [(PEER, {0x776576: frozenset((ONE, TWO))})]
    assert relayed.encode(NOW) == broadcasts.sent[0]


@given(WITHDRAWALS, WITHDRAWALS)
def test_merged_withdrawals_have_the_addresses_of_both(first: Withdrawal, second: Withdrawal) -> None:
    merged = first.merge(second)
    assert merged == second.merge(first)
    assert decode_withdrawal(merged.encode(NOW)) == merged
    for vni in first.macs.keys() | second.macs.keys():
        assert merged.macs[vni] == first.macs.get(vni, frozenset()) | second.macs.get(vni, frozenset())


def test_large_withdrawals_are_split_into_messages_that_peers_accept() -> None:
    macs = frozenset(number.to_bytes(6, "big") for number in range(150_000))
    parts = Withdrawal({7: macs, 8: frozenset((ONE,))}).split()
    received = [decode_withdrawal(part.encode(NOW)).macs for part in parts]
    assert frozenset().union(*(part.get(7, frozenset()) for part in received)) == macs
    assert [part[8] for part in received if 8 in part] == [{ONE}]


def test_unknown_keys_are_ignored() -> None:
    assert decode_withdrawal(b'{"macs":{},"later":[1]}') == decode_withdrawal(b"{}") == Withdrawal({})


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "[" * 100_000,
        '{"macs":[]}',
        '{"macs":{"77657":[]}}',
        '{"macs":{"776576":"0a200a200007"}}',
        '{"macs":{"776576":["0A200A200007"]}}',
        '{"macs":{"776576":["0a:20:0a:20:00:07"]}}',
        '{"macs":{"776576":[7]}}',
        json.dumps({"macs": {}, "filler": "x" * (2 << 20)}),
    ],
)
def test_malformed_withdrawals_are_rejected(text: str) -> None:
    with pytest.raises(RemoteProtocolError, match="MAC withdrawal"):
        decode_withdrawal(text.encode())
