"""A sleeve path after its timeout, while another overlay keeps the connection open."""

from copy import deepcopy

import pytest

from tests.unit.router.datapath.sleeve.pairs import ADDRESSES, START, UID, Pair
from weave_cli.router.datapath.forwarder.sleeve_packets import HEARTBEAT_LEN, encode_heartbeat
from weave_cli.router.datapath.overlay.interface import Established, Held
from weave_cli.router.datapath.sleeve.connection import SUB_TAG_ESTABLISHED


def connect(*, blocked=""):
    pair = Pair(has_echo=True)
    block(pair, blocked)
    pair.start("b", "a")
    return pair


def block(pair, senders):
    """Drop the packets of these ends, and those that `b` sends to an expired NAT mapping."""
    pair.loses = lambda now, sender, length: (
        sender in senders or (sender == "b" and pair.links["b"].address != pair.addresses["a"])
    )


def wait(pair, seconds):
    pair.run_until(pair.now - START + seconds)


def time_out():
    pair = connect()
    block(pair, "ab")
    wait(pair, 66)
    return pair


def assert_recovers(pair, within_s, mtu=1438):
    wait(pair, within_s)
    for name, end in pair.ends.items():
        assert end.is_working and not end.waits_for
        assert (end.link.mtu, end.link.fragments_pass) == (mtu, True)
        assert pair.events[name][-1] == Established()
    events = deepcopy(pair.events)
    wait(pair, 1000)
    assert pair.events == events


@pytest.mark.parametrize("senders", ["a", "b", "ab"])
@pytest.mark.parametrize("outage_s", [66, 115, 1000])
@pytest.mark.parametrize("has_worked", [True, False])
def test_the_path_recovers_from_each_outage(senders, outage_s, has_worked):
    pair = connect(blocked="" if has_worked else senders)
    for _ in range(2):
        block(pair, senders)
        wait(pair, outage_s)
        block(pair, "")
        assert_recovers(pair, 10)


def test_a_new_nat_mapping_and_a_lower_mtu_are_found():
    pair = time_out()
    pair.addresses["a"] = ("10.0.0.9", 40000)
    pair.link_mtu = 1400
    block(pair, "")
    assert_recovers(pair, 10, mtu=1338)


@pytest.mark.parametrize("passing", ["", "10.0.0.22"])
def test_both_reply_addresses_are_tried(passing):
    pair = time_out()
    pair.local_ips["b"] = "10.0.0.22"
    pair.loses = lambda now, sender, length: sender == "b" and pair.links["b"].local_ip != passing
    wait(pair, 70)
    assert all(end.is_working for end in pair.ends.values())


@pytest.mark.parametrize("senders", ["a", "b", "ab"])
def test_both_ends_stay_off_a_path_that_is_blocked_in_any_direction(senders):
    pair = connect()
    block(pair, senders)
    wait(pair, 3600)
    for name, end in pair.ends.items():
        assert [type(event) for event in pair.events[name]] == [Established, Held]
        assert (end.is_working, end.waits_for, end.echo_age_s(pair.now)) == (False, "", None)


@pytest.mark.parametrize("slowdown", [1, 10])
def test_a_blocked_path_costs_one_echo_per_heartbeat_interval(slowdown):
    pair = time_out()
    for end in pair.ends.values():
        end.slow_down(slowdown, pair.now)
    pair.specials["a"].clear()
    wait(pair, 1000)
    assert [length for _, length, _ in pair.specials["a"]] == 100 // slowdown * [HEARTBEAT_LEN + 1]
    block(pair, "")
    assert_recovers(pair, 10 * slowdown)


def test_only_an_echo_reply_of_this_connection_resumes_the_path():
    pair = time_out()
    end = pair.ends["a"]
    end.receive_control(SUB_TAG_ESTABLISHED, b"", pair.now)
    for kind in (b"", b"?", b"x"):
        end.receive_special(encode_heartbeat(UID) + kind, ADDRESSES["b"], pair.now)
    end.receive_special(encode_heartbeat(UID + 1) + b"!", ("10.0.0.9", 1), pair.now)
    assert (end.is_working, end.link.address) == (False, ADDRESSES["b"])
    end.receive_special(encode_heartbeat(UID) + b"!", ADDRESSES["b"], pair.now)
    assert end.is_working
