"""Which updates release the names that a container has left behind."""

import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.test_replication import THEM, Host
from weave_cli.router.dns.records import stopped_names
from weave_cli.router.dns.records.messages import RecordRequest, Stamp, Update

_NO_CONTAINERS = frozenset()


def is_reserved_later(host, name="db"):
    for now in (100, 200):
        host.records.on_wake(now)
    return bool(host.records.table.stopped.find_networks(name))


@pytest.mark.parametrize("is_listed_first", [True, False])
def test_merged_updates_mean_the_same_as_separate_ones(is_listed_first):
    contents = [({"db": None}, None), ({}, _NO_CONTAINERS)][:: -1 if is_listed_first else 1]
    first, second = (
        Update(Stamp(2, since + 1), since, changes, stopped=stopped)
        for since, (changes, stopped) in enumerate(contents, 1)
    )
    for updates in ((first, second), (first.merge(second),)):
        host = Host()
        for update in updates:
            host.receive(update)
        assert is_reserved_later(host) == is_listed_first


@pytest.mark.parametrize("stops", [True, False])
def test_lost_name_is_released_unless_the_container_was_stopping(stops):
    host = Host()
    host.receive(Update(Stamp(2, 2), 1, {"db": make_record("db")._replace(endpoints=())}))
    host.records.on_wake(1)
    assert host.records.table.stopped.find_networks("db")
    if stops:
        host.receive(Update(Stamp(2, 3), 2, {"db": None}))
    assert is_reserved_later(host) == stops


def test_snapshot_lists_the_containers_that_have_stopped_since_the_last_list():
    def request():
        host.records.on_unicast(THEM, RecordRequest(Stamp(0, 0)).encode(), 0)
        return host.sent[-1].stopped

    host = Host()
    for name in ("web", "api"):
        host.records.put(make_record(name), 0)
    assert request() is None, "the plugin has put no list yet"
    host.records.put_connected(frozenset({"web", "api", "old"}), 0)
    host.records.remove("web", 0)
    assert request() == {"web", "old"}


def test_oldest_names_are_forgotten_beyond_the_limit(monkeypatch):
    monkeypatch.setattr(stopped_names, "MAX_STOPPED_NAMES", 2)
    names = stopped_names.StoppedNames()
    for name in ("a", "b", "a", "c"):
        names.add(THEM, name, {(name, "shop")})
    assert [name for name in "abc" if names.find_networks(name)] == ["a", "c"]
