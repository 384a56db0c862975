"""What an idle sleeve path costs, and how soon its silence is reported."""

import pytest

from tests.unit.router.datapath.sleeve.pairs import START, Pair, neighbour
from weave_cli.router.datapath.forwarder.sleeve_packets import FRAGMENTATION_TEST_LEN, HEARTBEAT_LEN
from weave_cli.router.datapath.overlay.interface import Established
from weave_cli.router.datapath.sleeve.connection import SleeveConnection


def connect(*, has_echo=True, fragments=True):
    pair = Pair()
    pair.fragments = fragments
    pair.ends = {
        us: SleeveConnection(neighbour(other), is_initiator=us == "a", is_sealed=False, has_echo=has_echo)
        for us, other in ("ab", "ba")
    }
    pair.start("b", "a")
    pair.run_until(21)
    pair.specials["a"].clear()
    return pair


def list_sent(pair):
    return [length for _, length, _ in pair.specials["a"]]


def list_silent(pair):
    return [name for name, end in pair.ends.items() if end.waits_for]


@pytest.mark.parametrize("fragments", [True, False])
def test_an_idle_hour_takes_less_than_one_full_fragmentation_test(fragments):
    pair = connect(fragments=fragments)
    pair.run_until(pair.now - START + 3600)
    assert sum(list_sent(pair)) < FRAGMENTATION_TEST_LEN
    assert pair.links["a"].fragments_pass == fragments
    assert pair.links["a"].mtu == 1438


def test_go_routers_get_only_heartbeats_and_the_full_test():
    pair = connect(has_echo=False)
    pair.run_until(pair.now - START + 3600)
    assert [length for length in list_sent(pair) if length != HEARTBEAT_LEN] == 12 * [FRAGMENTATION_TEST_LEN]


def test_the_next_test_notices_each_change_in_the_delivery_of_fragments():
    pair = connect(fragments=False)
    for pair.fragments in (True, False, True):
        pair.run_until(pair.now - START + 300)
        assert pair.links["a"].fragments_pass == pair.fragments


@pytest.mark.parametrize(
    ("has_echo", "senders", "limit_s"), [(True, "ab", 15), (True, "a", 15), (False, "ab", 31)]
)
def test_both_ends_report_silence_and_its_end_without_closing(has_echo, senders, limit_s):
    pair = connect(has_echo=has_echo)
    pair.loses = lambda now, sender, length: sender in senders
    pair.run_until(pair.now - START + limit_s)
    assert list_silent(pair) == ["a", "b"]
    pair.loses = lambda now, sender, length: False
    pair.run_until(pair.now - START + (1 if has_echo else 10))
    assert list_silent(pair) == []
    assert pair.events["a"] == [Established()]


def test_lost_heartbeats_alone_are_not_silence_and_cause_few_echoes():
    pair = connect()
    pair.loses = lambda now, sender, length: length == HEARTBEAT_LEN
    for _ in range(45):
        pair.run_until(pair.now - START + 1)
        assert list_silent(pair) == []
    assert len(list_sent(pair)) < 20
