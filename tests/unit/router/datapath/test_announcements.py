"""Announcements are paced, and repeated only for peers that may have missed them."""

from collections import defaultdict

from weave_cli.router.datapath.announcements import AnnouncementSchedule


def drain(schedule, now):
    """Return all remaining announcements with their times."""
    sent = []
    while (wake := schedule.next_wake()) is not None:
        now = max(now, wake)
        sent.append((now, schedule.take(now)))
    return sent


def test_a_returning_peer_gets_only_what_it_may_have_missed():
    schedule = AnnouncementSchedule()
    schedule.set_reachable({1}, 0)
    schedule.set_bindings({"old"}, 0)
    drain(schedule, 0)
    schedule.set_bindings({"old", "just before"}, 990)
    schedule.set_reachable(set(), 1000)
    schedule.set_bindings({"old", "just before", "meanwhile"}, 1010)
    drain(schedule, 1010)
    schedule.set_reachable({1}, 2000)
    assert {binding for _, binding in drain(schedule, 2000)} == {"just before", "meanwhile"}
    schedule.set_reachable({1, 2}, 3000)
    assert {binding for _, binding in drain(schedule, 3000)} == {"old", "just before", "meanwhile"}


def test_many_addresses_are_paced_and_do_not_delay_a_new_one():
    schedule = AnnouncementSchedule()
    schedule.set_reachable(set(range(9)), 0)
    schedule.set_bindings(set(range(200)), 0)
    schedule.set_bindings({*range(200), "new"}, 1)
    sent = drain(schedule, 1)
    assert {binding for _, binding in sent} == {*range(200), "new"}
    assert sum(time < 10.95 for time, _ in sent) == 100
    assert sum(time < 6.5 and binding == "new" for time, binding in sent) == 6


def run_on_50_hosts(starts, until):
    """Start a router that finds 100 addresses, and add one at each time in `starts`.

    Returns the times of the announcements, by address. A new address is named after its time, as text.
    """
    schedule = AnnouncementSchedule()
    bindings = set(range(100))
    schedule.set_bindings(bindings, 0)
    schedule.set_reachable(set(range(49)), 0)
    sent = defaultdict(list)
    for now in (tick / 2 for tick in range(2 * until)):
        if now in starts:
            bindings = bindings | {str(now)}
            schedule.set_bindings(bindings, now)
        if (binding := schedule.take(now)) is not None:
            sent[binding].append(now)
    return sent


def test_each_address_is_announced_in_the_first_round():
    assert run_on_50_hosts((), until=51).keys() == set(range(100))


def test_new_addresses_take_turns_ahead_of_the_old_ones():
    starts = (5.0, 5.5, 6.0)
    sent = run_on_50_hosts(starts, until=15)
    assert min(len(sent[str(start)]) for start in starts) >= 4


def test_constant_starts_starve_neither_old_nor_new_addresses():
    starts = range(1, 200, 2)
    sent = run_on_50_hosts(starts, until=210)
    assert sent.keys() >= set(range(100))
    assert all(sent[str(float(start))][1] <= start + 5 for start in starts)
