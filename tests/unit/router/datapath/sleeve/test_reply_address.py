"""The address from which the accepting end of a sleeve path sends."""

import pytest

from tests.unit.router.datapath.sleeve.pairs import START, Pair, neighbour
from weave_cli.router.datapath.overlay.interface import Established
from weave_cli.router.datapath.sleeve.connection import SleeveConnection

FIRST, SECOND = "10.0.0.2", "10.0.0.22"


def connect(passing):
    """`a` dials the second address of `b`, whose packets arrive only from the addresses in `passing`."""
    pair = Pair()
    pair.ends = {
        us: SleeveConnection(neighbour(other), is_initiator=us == "a", is_sealed=False, has_echo=True)
        for us, other in ("ab", "ba")
    }
    pair.local_ips = {"a": "10.0.0.1", "b": SECOND}

    def loses(now, sender, length):
        if sender == "a":
            address = pair.links["a"].address
            pair.local_ips["b"] = address[0] if has_replied else SECOND
            return not passing
        pair.addresses["b"] = (pair.links["b"].local_ip or FIRST, 6783)
        if pair.addresses["b"][0] not in passing:
            return True
        has_replied.append(now)
        return False

    has_replied = []
    pair.loses = loses
    pair.start("b", "a")
    return pair


def assert_stays_at(pair, ip):
    for _ in range(100):
        pair.run_until(pair.now - START + 1)
        assert (pair.links["b"].local_ip or FIRST, pair.links["a"].address[0]) == (ip, ip)
        assert [end.waits_for for end in pair.ends.values()] == ["", ""]
    assert pair.events == {"a": [Established()], "b": [Established()]}
    assert pair.links["a"].local_ip == ""


@pytest.mark.parametrize("passing", [{SECOND}, {FIRST, SECOND}])
def test_replies_leave_from_the_address_that_was_dialled(passing):
    assert_stays_at(connect(passing), SECOND)


def test_the_kernel_chooses_if_those_replies_get_lost():
    pair = connect({FIRST})
    pair.run_until(4)
    assert_stays_at(pair, FIRST)


def test_the_kernel_chooses_if_those_replies_get_lost_later():
    passing = {FIRST, SECOND}
    pair = connect(passing)
    pair.run_until(25)
    passing.remove(SECOND)
    pair.run_until(45)
    assert_stays_at(pair, FIRST)


@pytest.mark.parametrize("outage_s", range(10, 30))
def test_the_dialled_address_is_used_again_after_an_outage(outage_s):
    passing = {SECOND}
    pair = connect(passing)
    pair.run_until(25)
    passing.clear()
    pair.run_until(25 + outage_s)
    passing.add(SECOND)
    pair.run_until(25 + outage_s + 4)
    assert_stays_at(pair, SECOND)
