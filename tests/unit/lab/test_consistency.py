"""The consistency rules detect each injected fault, and report none on healthy hosts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.lab.addresses.consistency import Container, Fault, Host, RingPart, find_faults, list_maybe_kept
from tests.lab.addresses.restarts import find_down, find_moved, list_expired, list_started_together
from tests.unit.lab.sample_hosts import DB, FAR, FIRST, WEB, make_host, running, stopped


def rules(*hosts: Host) -> set[str]:
    return {fault.rule for fault in find_faults(hosts)}


def test_nothing_is_found_on_hosts_that_agree() -> None:
    assert find_faults([make_host(1, DB, WEB), make_host(2, FAR)]) == []
    assert find_faults([make_host(1, stopped(DB), stopped(WEB)), make_host(2)]) == []


def test_reservations_of_stopped_containers_are_not_leftovers() -> None:
    host = make_host(1, stopped(DB), stopped(WEB))
    owned = {address: frozenset({address}) for address in ("10.32.0.5", "10.32.0.6")}
    assert rules(replace(host, owned=owned)) == set()


def test_two_containers_with_one_address() -> None:
    twin = running("b1", "10.32.0.5", wanted="10.32.0.5")
    assert rules(make_host(1, DB, twin)) == {"shared IP address"}
    same_mac = replace(twin, interfaces=DB.interfaces, endpoints=(replace(DB.endpoints[0], id=twin.id),))
    assert rules(make_host(1, DB, same_mac)) == {"shared IP address", "shared MAC address"}


def test_one_address_on_two_hosts() -> None:
    far = running("a2", "10.32.0.5")
    assert {"shared IP address", "granted twice", "ring"} == rules(make_host(1, DB), make_host(2, far))


def test_a_container_of_the_proxy_runs_without_an_address() -> None:
    waiting = replace(WEB, is_proxied=True, endpoints=(), interfaces=())
    assert "not attached" in rules(make_host(1, waiting))
    assert "not attached" not in rules(make_host(1, stopped(waiting)))


def test_an_exposed_address_counts() -> None:
    host = make_host(1, DB)
    owned = {**host.owned, "weave:expose": frozenset({"10.32.0.5"})}
    assert rules(replace(host, exposed=frozenset({"10.32.0.5"}), owned=owned)) == {"shared IP address"}


def test_the_address_of_a_stopped_container_is_taken() -> None:
    thief = running("b1", "10.32.0.5")
    assert rules(make_host(1, stopped(DB), thief)) == {"taken"}
    assert rules(make_host(1, stopped(DB), running("b1", "10.32.0.5", wanted="10.32.0.5"))) == set()
    assert rules(make_host(1, replace(stopped(DB), name="b1-old"), thief)) == set()
    pruned = tuple(replace(endpoint, was_pruned=True) for endpoint in stopped(WEB).endpoints)
    assert rules(make_host(1, replace(stopped(WEB), endpoints=pruned), running("c1", "10.32.0.6"))) == set()


@pytest.mark.parametrize(
    ("container", "rule"),
    [
        (replace(WEB, interfaces=()), "no address"),
        (replace(WEB, endpoints=(replace(WEB.endpoints[0], address=""),)), "no address"),
        (replace(WEB, interfaces=(replace(WEB.interfaces[0], mac="other"),)), "no address"),
        (replace(WEB, endpoints=(replace(WEB.endpoints[0], wanted="10.32.0.9"),)), "wrong address"),
        (replace(WEB, interfaces=(replace(WEB.interfaces[0], mtu=1500),)), "mtu"),
    ],
)
def test_container_that_differs_from_dockers_view(container: Container, rule: str) -> None:
    assert rule in rules(make_host(1, DB, container))


def test_an_unobserved_run_explains_one_address() -> None:
    def check(container: Container, *addresses: str) -> set[str]:
        owned = {address: frozenset({address}) for address in addresses}
        return rules(replace(make_host(1, container), owned=owned))

    unobserved = replace(stopped(WEB), ran_unobserved=True)
    assert check(unobserved, "10.32.0.9") == set()
    assert check(unobserved, "10.32.0.9", "10.32.0.10") == {"leftover address"}
    assert check(unobserved, "10.32.0.9", *WEB.addresses) == {"leftover address"}
    assert check(stopped(WEB), "10.32.0.9") == {"leftover address"}
    assert check(replace(stopped(DB), ran_unobserved=True), "10.32.0.9") == {"leftover address"}


@pytest.mark.parametrize(
    ("user", "broken"),
    [
        (running("b1", "10.32.0.6"), set()),
        (running("b1", "10.32.0.6", wanted="10.32.0.6"), {"leftover address"}),
        (running("c1", "10.32.0.6"), {"leftover address"}),
    ],
)
def test_a_backup_explains_only_the_address_of_its_removed_replacement(user, broken):
    backup = replace(stopped(WEB), name="b1-old")
    yielded = replace(backup.endpoints[0], former="")
    later = replace(backup, endpoints=(yielded,), maybe_kept=list_maybe_kept(backup, [backup, user]))
    assert rules(replace(make_host(1, later), owned={"10.32.0.6": WEB.addresses})) == broken


def test_sharing_ends_if_the_backup_runs_is_disconnected_or_loses_the_address():
    backup = replace(stopped(WEB), name="b1-old", maybe_kept=WEB.addresses)
    assert list_maybe_kept(backup, []) == WEB.addresses
    assert not list_maybe_kept(replace(backup, is_running=True), [])
    assert not list_maybe_kept(replace(backup, endpoints=()), [])
    assert not list_maybe_kept(backup, [running("c1", "10.32.0.6")])


def test_the_router_has_lost_an_address() -> None:
    assert rules(replace(make_host(1, DB), owned={})) == {"unknown to the router"}


@pytest.mark.parametrize(
    ("change", "rule"),
    [
        ({"owned": {"10.32.0.9": frozenset({"10.32.0.9"})}}, "leftover address"),
        ({"owned": {"d" * 64: frozenset({"10.32.0.9"})}}, "leftover address"),
        (
            {
                "owned": {"weave:expose": frozenset({"10.32.0.8", "10.32.0.9"})},
                "exposed": frozenset({"10.32.0.8"}),
            },
            "leftover address",
        ),
        ({"devices": frozenset({"vethwl123456789"})}, "leftover device"),
        ({"devices": frozenset({"vethwepl99999"})}, "leftover device"),
        ({"named": {"d" * 64: frozenset({"10.32.0.9"})}}, "leftover name"),
    ],
)
def test_leftovers_are_detected(change: dict[str, object], rule: str) -> None:
    assert rules(replace(make_host(1), **change)) == {rule}  # type: ignore[arg-type]


def test_names_follow_containers() -> None:
    host = make_host(1, WEB)
    assert rules(replace(host, named={})) == {"missing name"}
    wrong = {WEB.id: frozenset({"10.32.0.6", "10.32.0.7"})}
    assert rules(replace(host, named=wrong)) == {"leftover name"}


def test_routers_that_do_not_agree_on_the_ring() -> None:
    other = (RingPart(first=FIRST, size=64, peer="p2"),)
    assert rules(make_host(1), replace(make_host(2), ring=other)) == {"ring"}
    assert rules(make_host(1, running("a1", "10.32.0.40"))) == {"ring"}


def test_a_container_that_came_back_with_another_address() -> None:
    after = running("b1", "10.32.0.7")
    for before in ([make_host(1, WEB)], [make_host(1, stopped(WEB))]):
        assert [fault.rule for fault in find_moved(before, [make_host(1, after)], ())] == ["moved"]
        assert not list(find_moved(before, [make_host(1, after)], {"b1"}))
        assert not list(find_moved(before, [make_host(1, WEB)], ()))
        taken = make_host(1, after, running("c1", "10.32.0.6"))
        assert not list(find_moved(before, [taken], ())), "another container has it"


def test_a_container_may_move_if_another_host_owned_its_address_at_the_start() -> None:
    foreign = (RingPart(first=FIRST, size=64, peer="p2"),)
    before = [replace(make_host(1, stopped(WEB)), ring=foreign)]
    assert not list(find_moved(before, [make_host(1, running("b1", "10.32.0.7"))], ()))


def test_a_start_may_meet_the_restart_of_a_container_whose_address_is_taken() -> None:
    before = [make_host(1, stopped(DB), stopped(WEB))]
    here = make_host(1, stopped(DB), WEB)
    assert list_started_together(before, [here], ()) == set()
    rival = make_host(2, running("a2", "10.32.0.5"))
    assert list_started_together([*before, rival], [here, rival], ()) == {"a1", "b1"}


def test_a_container_that_does_not_run_any_more() -> None:
    before, after = [make_host(1, WEB)], [make_host(1, stopped(WEB))]

    def down(touched: set[str]) -> list[Fault]:
        return list(find_down(before, after, touched))

    assert [fault.rule for fault in down(set())] == ["down"]
    assert down({"b1"}) == []
    assert not list(find_down(before, before, set()))


@pytest.mark.parametrize(("count", "expired"), [(4, set()), (5, {"10.32.0.1"})])
def test_a_reservation_expires_only_on_a_host_with_more_containers_than_it_keeps(count, expired) -> None:
    first, *others = (running(f"{'abcde'[index]}1", f"10.32.0.{index + 1}") for index in range(count))
    assert list_expired(make_host(1, first, *others), make_host(1, stopped(first), *others)) == expired
