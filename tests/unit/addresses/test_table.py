"""The address table, and how observations change it."""

from unittest.mock import Mock, call

import pytest

from weave_cli.addresses.comparison import (
    DOCKER_GRACE_S,
    RESTART_GRACE_S,
    UsageComparison,
    compare_containers,
)
from weave_cli.addresses.messages import Assignment, Container, Containers, Read, Usage
from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressTable, ContainerAddress, Key
from weave_cli.net.addresses import parse_cidr

CIDR = parse_cidr("10.32.0.1/24")
ATTACHED = "a" * 64
DOCKER_KEY, ATTACHED_KEY = Key(CIDR.address), Key(CIDR.address, ATTACHED)


@pytest.fixture
def table():
    return AddressTable()


def state_of(table, key=DOCKER_KEY):
    entry = table.get(key)
    return entry and entry.state


def last_address(container, *, is_configured=False, mac=""):
    return ContainerAddress(container, "net", CIDR.address, CIDR.prefix_len, is_configured, mac)


def see_usage(table, now=0, *, owner=None, read=None, includes_docker=True, **usage):
    """Apply a full observation, in which the router has recorded the address for this owner."""
    seen = Usage(owned={owner: [CIDR]} if owner else {}, **usage)
    comparison = UsageComparison(table, read or Read(now, is_full=True), seen, now=now, max_grace_s=60)
    comparison.apply(includes_docker=includes_docker)
    return comparison


def see_container(table, name, read, *, cidr=CIDR, is_running=False, is_configured=False, mac=""):
    container = Container(name, is_running, [Assignment("net", cidr, is_configured, mac)])
    compare_containers(table, read, Containers({name: container}, ["net"]))


def test_only_changes_that_matter_after_a_restart_are_saved(table):
    store = Mock()
    for trigger in (Trigger.REQUEST_GRANTED, Trigger.ENDPOINT_CREATED, Trigger.ABANDONED):
        table.apply(trigger, CIDR)
        table.save(store)
    table.remove(Trigger.RELEASED, DOCKER_KEY)
    table.save(store)
    table.apply(Trigger.SEEN_IN_USE, CIDR, ATTACHED)
    for _ in range(2):
        table.set_container("web", [last_address("web")], "name")
        table.save(store)
    assert store.mock_calls == [
        call.save_address(CIDR, State.GRANTED),
        call.save_address(CIDR, State.RELEASING),
        call.remove_address(CIDR.address),
        call.save_container("web", {last_address("web")}, "name"),
    ]


def test_an_observation_in_progress_learns_of_each_change(table):
    for change in (
        lambda: table.apply(Trigger.ABANDONED, CIDR),
        lambda: table.remove(Trigger.RELEASED, DOCKER_KEY),
    ):
        changed = table.trackers["read"] = set()
        change()
        assert changed == {DOCKER_KEY}


def test_an_address_is_ours_if_it_has_an_entry_or_is_on_our_network(table):
    table.networks = ["ours"]
    assert [table.is_allocated(CIDR.address, network) for network in ("ours", "other")] == [True, False]
    table.apply(Trigger.REQUEST_GRANTED, CIDR)
    assert table.is_allocated(CIDR.address, "other")


def test_the_latest_grant_for_a_name_is_found(table):
    for offset, grantee in enumerate(("web", "web", "", "db")):
        table.apply(Trigger.REQUEST_GRANTED, parse_cidr(f"10.32.0.{offset + 1}/24"), grantee=grantee)
    assert [table.find_grant(name) for name in ("web", "", "other")] == [CIDR.address + 1, None, None]


def test_a_mac_address_is_reused_only_if_its_container_is_certain(table):
    table.set_container("web", [last_address("web", mac="m")], "web")
    assert table.find_last_mac(CIDR.address, is_configured=False) == "m"
    assert table.find_last_mac(CIDR.address, is_configured=True) == ""
    table.set_container("copy", [last_address("copy", mac="m")._replace(address=1)], "copy")
    assert table.find_last_mac(CIDR.address, is_configured=False) == ""


def test_a_stopped_container_keeps_its_last_address_and_mac(table):
    see_container(table, "web", Read(0), is_running=True, mac="m")
    see_container(table, "web", Read(0), cidr=None)
    assert table.list_container_addresses() == [last_address("web", mac="m")]


@pytest.mark.parametrize(("is_configured", "remaining"), [(False, {"new"}), (True, {"former", "new"})])
def test_a_former_user_loses_its_claim_unless_it_is_configured(table, is_configured, remaining):
    table.set_container("former", [last_address("former", is_configured=is_configured)], "former")
    see_container(table, "new", Read(0), is_running=True)
    assert table.containers.keys() == remaining


@pytest.mark.parametrize(
    ("read", "state"),
    [
        (Read(0, is_full=True), None),
        (Read(0, is_full=True, is_resync=True), State.KEPT),
        (Read(0, frozenset({"web"})), State.KEPT),
    ],
)
def test_a_refused_reservation_is_repeated_after_an_event_or_a_resync(table, read, state):
    see_container(table, "web", Read(0), is_configured=True)
    table.remove(Trigger.REFUSED, DOCKER_KEY)
    see_container(table, "web", read, is_configured=True)
    assert state_of(table) is state


@pytest.mark.parametrize("is_resync", [False, True])
def test_a_kept_address_is_claimed_again_only_after_a_resync(table, is_resync):
    table.apply(Trigger.RESERVED, CIDR, is_synced=True)
    see_container(table, "web", Read(0, is_full=True, is_resync=is_resync))
    assert table.get(DOCKER_KEY).is_synced != is_resync


@pytest.mark.parametrize(("key", "grace_s"), [(DOCKER_KEY, DOCKER_GRACE_S), (ATTACHED_KEY, RESTART_GRACE_S)])
def test_a_record_without_a_container_is_released_and_counted_after_its_grace_period(table, key, grace_s):
    assert see_usage(table, 100, owner=key.owner).deadlines == [100 + grace_s]
    see_usage(table, 99 + grace_s, owner=key.owner)
    assert (state_of(table, key), table.count_suspected_leaks(), table.removed_leaks) == (State.GRANTED, 1, 0)
    assert see_usage(table, 100 + grace_s, owner=key.owner).deadlines == []
    assert (state_of(table, key), table.count_suspected_leaks(), table.removed_leaks) == (
        State.RELEASING,
        0,
        1,
    )


def test_the_address_of_a_stopped_container_expires_without_counting_as_a_leak(table):
    for now, state in ((0, State.KEPT), (RESTART_GRACE_S, State.RELEASING)):
        see_usage(table, now, owner=ATTACHED, existing=[ATTACHED])
        assert (state_of(table, ATTACHED_KEY), table.count_suspected_leaks(), table.removed_leaks) == (
            state,
            0,
            0,
        )


@pytest.mark.parametrize("use", [{"known_to_docker": [CIDR.address]}, {"on_interfaces": {DOCKER_KEY: CIDR}}])
def test_any_use_starts_the_grace_period_again(table, use):
    table.apply(Trigger.ENDPOINT_CREATED, CIDR, is_synced=True)
    for now, seen in ((0, {}), (1, use), (DOCKER_GRACE_S, {})):
        see_usage(table, now, owner=DOCKER_KEY.owner, **seen)
    assert state_of(table) is State.IN_USE and table.get(DOCKER_KEY).is_synced


@pytest.mark.parametrize(
    "options",
    [
        {"owner": "weave:expose"},
        {"owner": DOCKER_KEY.owner, "is_in_swarm": True},
        {"owner": DOCKER_KEY.owner, "includes_docker": False},
        {"owner": ATTACHED, "read": Read(0, frozenset({"other"}))},
        {"on_interfaces": {ATTACHED_KEY: CIDR}},
    ],
)
def test_addresses_that_others_manage_are_left_alone(table, options):
    see_usage(table, **options)
    assert list(table) == []


@pytest.mark.parametrize(
    ("trigger", "is_recorded", "is_synced"),
    [
        (None, True, True),
        (None, False, False),
        (Trigger.RESERVED, True, False),
        (Trigger.REQUEST_GRANTED, True, True),
        (Trigger.REQUEST_GRANTED, False, False),
        (Trigger.ENDPOINT_CREATED, False, False),
    ],
)
def test_an_address_on_an_interface_is_claimed_unless_the_router_has_it_as_used(
    table, trigger, is_recorded, is_synced
):
    if trigger:
        table.apply(trigger, CIDR, is_synced=True)
    see_usage(table, owner=DOCKER_KEY.owner if is_recorded else None, on_interfaces={DOCKER_KEY: CIDR})
    assert (state_of(table), table.get(DOCKER_KEY).is_synced) == (State.IN_USE, is_synced)


def test_an_attached_container_gets_its_record_back_and_is_reported_once(table):
    resync = Read(0, is_full=True, is_resync=True)
    see_usage(table, owner="script", read=resync, on_interfaces={ATTACHED_KEY: CIDR})
    assert table.get(ATTACHED_KEY).former_owner == "script"
    reported = [see_usage(table, owner=ATTACHED, running=[ATTACHED]).restored for _ in range(2)]
    assert reported == [[ATTACHED], []]


def test_an_entry_without_a_record_ends_only_with_a_full_observation(table):
    table.apply(Trigger.SEEN_IN_USE, CIDR, ATTACHED)
    partial = Read(5, frozenset({ATTACHED}))
    assert see_usage(table, 5, read=partial).deadlines == []
    assert see_usage(table, 5, read=partial, running=[ATTACHED]).deadlines == [5]
    see_usage(table)
    assert list(table) == []


def test_a_stopped_container_loses_the_address_of_a_network_that_it_has_left(table):
    table.set_container("web", [last_address("web")._replace(network="left")], "web")
    see_container(table, "web", Read(0), cidr=None)
    assert table.containers == {}
