"""The request to replace a delayed TCP connection."""

import pytest

from tests.unit.router.datapath.sleeve.pairs import Pair
from weave_cli.router.datapath.sleeve.connection import SpecialReady


def connect(*, has_echo=True):
    """`a` has dialled `b`."""
    pair = Pair(has_echo=has_echo)
    pair.start("b", "a")
    return pair


@pytest.mark.parametrize(("sender", "receiver", "is_accepted"), [("b", "a", True), ("a", "b", False)])
def test_only_the_end_that_has_dialled_accepts_it_and_only_briefly(sender, receiver, is_accepted):
    pair = connect()
    pair.ends[sender].request_redial(pair.now)
    event = pair.ends[sender].next_event()
    assert isinstance(event, SpecialReady)
    pair.ends[receiver].receive_special(event.frame, pair.addresses[sender], pair.now)
    assert pair.ends[receiver].is_redial_requested(pair.now + 1.5) == is_accepted
    assert not pair.ends[receiver].is_redial_requested(pair.now + 3)


def test_go_routers_do_not_get_it_because_they_would_take_it_for_a_test_of_the_mtu():
    pair = connect(has_echo=False)
    pair.ends["b"].request_redial(pair.now)
    assert pair.ends["b"].next_event() is None
