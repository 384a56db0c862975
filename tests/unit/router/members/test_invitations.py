"""Which join requests an inviter grants, and how many it looks at."""

from dataclasses import replace

import pytest

from weave_cli.base.connection_failures import CLOCK_SKEW_LIMIT_S
from weave_cli.base.errors import RouterError
from weave_cli.net.join_messages import JoinRequest, Refusal
from weave_cli.router.members import invitations as module
from weave_cli.router.members.invitations import Invitations, RequestLimit

_EXPIRES = 100
_REQUEST = JoinRequest(secret=b"one".hex(), key="new", nickname="", clock=0, expires=_EXPIRES, redeem=True)


@pytest.fixture
def invitations():
    issued = Invitations([])
    issued.create(b"one", uses=1, expires=_EXPIRES, now=0)
    return issued


@pytest.mark.parametrize(
    ("fields", "now", "refusal"),
    [
        ({}, _EXPIRES - 1, None),
        ({}, _EXPIRES, Refusal.EXPIRED),
        ({"expires": 10 * _EXPIRES}, _EXPIRES, Refusal.EXPIRED),
        ({"secret": "00"}, 0, Refusal.UNKNOWN),
        ({"secret": "00"}, _EXPIRES, Refusal.EXPIRED),
        ({"clock": CLOCK_SKEW_LIMIT_S + 50}, 50, None),
        ({"clock": CLOCK_SKEW_LIMIT_S + 1}, 0, Refusal.CLOCK),
        ({"clock": -CLOCK_SKEW_LIMIT_S - 1}, 0, Refusal.CLOCK),
    ],
)
def test_a_request_needs_the_secret_in_time_and_a_similar_clock(invitations, fields, now, refusal):
    assert invitations.use(replace(_REQUEST, **fields), now) == refusal
    assert invitations.was_used_by("new") == (refusal is None)


def test_only_the_host_that_has_used_up_an_invitation_can_repeat_its_request(invitations):
    assert invitations.use(_REQUEST, 0) is None
    assert invitations.use(replace(_REQUEST, key="other"), 0) is Refusal.USED
    assert invitations.use(_REQUEST, 0) is None
    assert invitations.list_open(0) == []


def test_each_change_is_counted_so_that_it_is_stored(invitations):
    counts = [Invitations([]).changes, invitations.changes]
    invitations.use(_REQUEST, 0)
    counts.append(invitations.changes)
    invitations.remove(next(iter(invitations.all.values())).id)
    assert [*counts, invitations.changes] == [0, 1, 2, 3]


def test_a_removal_affects_one_invitation(invitations):
    second = invitations.create(b"two", uses=1, expires=_EXPIRES, now=0)
    assert invitations.remove(second.id)
    assert not invitations.remove(second.id)
    assert invitations.use(_REQUEST, 0) is None


def test_expired_invitations_make_room_for_new_ones(invitations, monkeypatch):
    monkeypatch.setattr(module, "_MAX_INVITATIONS", 1)
    with pytest.raises(RouterError, match="open invitations"):
        invitations.create(b"two", uses=1, expires=2 * _EXPIRES, now=_EXPIRES - 1)
    assert invitations.list_open(_EXPIRES) == []
    second = invitations.create(b"two", uses=1, expires=2 * _EXPIRES, now=_EXPIRES)
    assert invitations.drop_expired(_EXPIRES) and not invitations.drop_expired(_EXPIRES)
    assert list(invitations.all.values()) == [second]


@pytest.mark.guarantees("send 10 join requests per second")
def test_requests_are_limited_per_second_for_each_address_and_in_total():
    limit = RequestLimit()
    allowed = [sum(limit.allows(f"192.0.2.{host}", 5.5) for _ in range(11)) for host in range(11)]
    assert allowed == [10] * 10 + [0]
    assert not limit.allows("192.0.2.0", 5.9)
    assert limit.allows("192.0.2.0", 6.0)
