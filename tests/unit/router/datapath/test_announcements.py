"""Announcements are paced, and repeated only for peers that may have missed them."""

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
