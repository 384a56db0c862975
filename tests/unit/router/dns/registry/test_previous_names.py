"""Right after a router restart, former names are served and unknown ones do not get NXDOMAIN."""

from __future__ import annotations

import threading
import time
from pathlib import Path

import dns.message
import dns.query
import dns.rcode
import pytest

from tests.unit.router.dns.registry_harness import NOW, OTHER, US, entry, make_harness
from weave_cli.net.addresses import Cidr, parse_address
from weave_cli.net.ipv6 import derive_address6, derive_subnet6
from weave_cli.router.dns.records.resolver import NameResolver
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router.dns.registry.previous_names import RECOVERY_S, RecoveringNames
from weave_cli.router.dns.registry.stored_names import save_name_snapshot, take_name_snapshot
from weave_cli.router.dns.server import upstream
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.store.database import Store

ADDRESS = parse_address("10.32.0.5")


def _lookup(names: RecoveringNames, name: str) -> list[int]:
    return [entry.address for entry in names.find(name)]


def test_former_names_are_answered_until_all_are_back() -> None:
    registry, now = make_harness().registry, [0.0]
    former = [entry("host").identity, entry("alias").identity, entry("far", address=2).identity]
    names = RecoveringNames(registry, former, lambda: now[0])
    assert not names.is_complete()
    assert (_lookup(names, "HOST.weave.local."), names.reverse(1)) == ([1], "host.weave.local.")
    registry.add("host.weave.local.", "c1", 3, NOW)
    assert _lookup(names, "host.weave.local.") == [3], "the registry takes precedence"
    registry.add("host.weave.local.", "c1", 1, NOW)
    registry.add("alias.weave.local.", "c1", 1, NOW)
    assert not names.is_complete() and _lookup(names, "far.weave.local.") == [2]
    registry.remove(hostname="host.weave.local.", address=1, now=NOW)
    registry.remove(hostname="host.weave.local.", address=3, now=NOW)
    assert _lookup(names, "host.weave.local.") == [], "removed after it returned"
    registry.add("far.weave.local.", "c1", 2, NOW)
    assert names.is_complete()


def test_name_that_does_not_return_expires() -> None:
    now = [0.0]
    names = RecoveringNames(make_harness().registry, [entry("dead").identity], lambda: now[0])
    lost = RecoveringNames(make_harness().registry, None, lambda: now[0])
    assert _lookup(names, "dead.weave.local.") == [1] and not lost.is_complete()
    now[0] = RECOVERY_S
    assert _lookup(names, "dead.weave.local.") == [] and lost.is_complete()
    assert RecoveringNames(make_harness().registry, [], lambda: 0).is_complete(), "there never were any"


def test_container_that_exits_before_it_is_registered_again_is_forgotten() -> None:
    names = RecoveringNames(make_harness().registry, [entry("a").identity, entry("b").identity], lambda: 0.0)
    names.remove("A.weave.local.", None, None)
    assert (_lookup(names, "a.weave.local."), names.reverse(1)) == ([], "b.weave.local.")
    names.remove(None, "c1", None)
    assert names.is_complete() and _lookup(names, "b.weave.local.") == []


def test_removing_an_ipv4_address_also_forgets_the_derived_ipv6_address() -> None:
    address6 = derive_address6(derive_subnet6(Cidr(ADDRESS, 12)), ADDRESS).address
    former = [entry("a", address=address).identity for address in (ADDRESS, address6, 2)]
    names = RecoveringNames(make_harness().registry, former, lambda: 0.0)
    names.remove(None, "c1", ADDRESS)
    assert _lookup(names, "a.weave.local.") == [2]


def test_snapshot_survives_a_restart_and_expires(tmp_path: Path) -> None:
    alias, far = entry("a"), entry("far", origin=OTHER, address=2)
    own = entry("own").revived(is_hostname=True)
    dead = entry("dead", origin=US).tombstoned(NOW)
    missing = entry("missing").identity
    expected = [own.identity, alias.identity, far.identity, missing]
    store = Store(tmp_path / "weave.db")
    assert take_name_snapshot(store, NOW) == []
    for age_s, taken in ((2.0, expected), (3600.0, [])):
        save_name_snapshot(store, [alias, dead, far, own], NOW, [missing, own.identity])
        store.close()
        store = Store(tmp_path / "weave.db")
        assert take_name_snapshot(store, NOW + age_s) == taken
    store.close()
    store = Store(tmp_path / "weave.db")
    assert take_name_snapshot(store, NOW) is None, "the last run was killed"
    store.close()


@pytest.mark.parametrize(("good", "bad"), [("{", ""), ('"time"', '"tine"'), ("[[", "[[0, ")])
def test_unreadable_snapshot_counts_as_lost(tmp_path: Path, good: str, bad: str) -> None:
    store = Store(tmp_path / "weave.db")
    save_name_snapshot(store, [entry("a")], NOW)
    store.commit()
    store.save_text("former name entries", store.find_text("former name entries").replace(good, bad))
    store.commit()
    assert take_name_snapshot(store, NOW) is None
    store.close()


@pytest.mark.parametrize("tcp", [False, True])
def test_query_waits_for_its_name(tcp: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(upstream, "_NAMES_WAIT_S", 0.6)
    registry = make_harness().registry
    names = RecoveringNames(registry, None, time.monotonic)
    server = DnsServer(
        "127.0.0.1",
        0,
        NameResolver(registry, names, RecordTable()),
        domain="weave.local.",
        is_complete=names.is_complete,
        may_recurse=lambda client: True,
    )
    server.start()
    timer = threading.Timer(0.1, registry.add, ("late.weave.local.", "c1", ADDRESS, NOW))
    timer.start()
    try:
        exchange = dns.query.tcp if tcp else dns.query.udp
        query = dns.message.make_query("late.weave.local.", "A")
        response = exchange(query, "127.0.0.1", port=server.port, timeout=10)
        assert [str(data) for rrset in response.answer for data in rrset] == ["10.32.0.5"]
        # While names may be missing, an unknown one gets SERVFAIL instead of NXDOMAIN.
        query = dns.message.make_query("nope.weave.local.", "A")
        assert exchange(query, "127.0.0.1", port=server.port, timeout=10).rcode() == dns.rcode.SERVFAIL
    finally:
        timer.join()
        server.stop()


def test_former_name_is_not_served_from_the_cache_after_its_removal_or_expiry(monkeypatch) -> None:
    monkeypatch.setattr(upstream, "_NAMES_WAIT_S", 0.1)
    registry, now = make_harness().registry, [0.0]
    names = RecoveringNames(registry, [entry("a").identity, entry("b").identity], lambda: now[0])
    resolver = NameResolver(registry, names, RecordTable())
    server = DnsServer(
        "127.0.0.1",
        0,
        resolver,
        domain="weave.local.",
        is_complete=names.is_complete,
        may_recurse=lambda client: True,
    )

    def is_served(name: str) -> bool:
        query = dns.message.make_query(f"{name}.weave.local.", "A")
        return bool(dns.query.udp(query, "127.0.0.1", port=server.port, timeout=10).answer)

    server.start()
    try:
        assert is_served("a") and resolver.generation == resolver.generation
        names.remove("a.weave.local.", None, None)
        assert not is_served("a") and is_served("b")
        now[0] = RECOVERY_S
        assert not is_served("b")
    finally:
        server.stop()
