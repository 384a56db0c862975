from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.advice import accepted, decided
from tests.fakes import guests as fake_guests
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi, serving
from weave_cli.attach import address_use
from weave_cli.attach.address_fixes import advise_on_replacement
from weave_cli.cli.doctor.checks.containers import check_addresses
from weave_cli.diagnosis.address_use import AddressSource, UsedAddress, find_shared, find_unrecorded
from weave_cli.diagnosis.findings import Verdict
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router_api.allocation_pause import is_allocation_paused, pause_allocation
from weave_cli.router_api.report.ipam import Ipam
from weave_cli.router_api.shared_networks import NetworkEntry, encode_entries
from weave_cli.router_api.sync import RouterClient

_US, _OTHER = "00:00:00:00:00:01", "00:00:00:00:00:02"


def used(
    address: str, container: str = "web", assigned_by: AddressSource = AddressSource.DOCKER, **fields: Any
) -> UsedAddress:
    return UsedAddress(
        cidr=parse_cidr(address), owner="somebody", container=container, assigned_by=assigned_by, **fields
    )


def ipam(*entries: tuple[str, int, str], pending: str | None = None) -> Ipam:
    """Each entry is a first address, a size and an owner."""
    return {
        "Paxos": None,
        "Range": "10.32.0.0/24",
        "RangeNumIPs": 256,
        "ActiveIPs": 0,
        "DefaultSubnet": "10.32.0.0/24",
        "Entries": [
            {
                "Token": token,
                "Size": size,
                "Peer": peer,
                "Nickname": "host1" if peer == _OTHER else "host2",
                "IsKnownPeer": True,
                "Version": 1,
            }
            for token, size, peer in entries
        ],
        "PendingClaims": [{"Ident": "x", "CIDR": {"Addr": pending, "PrefixLen": 24}}] if pending else None,
        "PendingAllocates": None,
    }


#: We own .10 to .99; the other entry wraps around to the start of the range.
_DIVIDED = ipam(("10.32.0.10", 90, _US), ("10.32.0.100", 166, _OTHER))
#: The subnet of a network outside the range -> where its addresses are allocated.
_OUTSIDE = {parse_cidr("10.48.0.0/28"): parse_cidr("10.32.0.128/28")}


@pytest.mark.parametrize(
    ("address", "holders"),
    [
        ("10.32.0.9/24", ["host1"]),
        ("10.32.0.10/24", [None]),
        ("10.32.0.99/24", [None]),
        ("10.32.0.100/24", ["host1"]),
        ("10.32.0.50/24", []),  # recorded
        ("10.2.1.1/24", []),  # outside the range
        ("10.48.0.3/28", ["host1"]),  # allocated as 10.32.0.131
    ],
)
def test_unrecorded_addresses_are_found_with_their_owner(address: str, holders: list[str | None]) -> None:
    owned = {"10.32.0.50": [parse_cidr("10.32.0.50/24")]}
    unrecorded = find_unrecorded([used(address)], owned, _DIVIDED, _US, outside=_OUTSIDE)
    assert [entry.holder for entry in unrecorded] == holders
    undivided = find_unrecorded([used(address)], owned, ipam(), _US, outside=_OUTSIDE)
    assert not list(undivided), "the range is not divided yet"


def test_two_containers_of_one_host_with_the_same_address_are_found() -> None:
    use, other = used("10.32.0.5/24", "a"), used("10.32.0.5/16", "b")
    assert list(find_shared([use, used("10.32.0.6/24", "c"), other, use])) == [(use, other)]


@pytest.mark.parametrize(
    ("use", "command"),
    [
        (used("10.32.0.5/24"), "docker restart web"),
        (
            used("10.32.0.5/24", network="weave", is_fixed=True),
            "docker network disconnect weave web && docker network connect weave web",
        ),
        (
            used("10.32.0.5/24", assigned_by=AddressSource.ATTACH),
            "weave detach 10.32.0.5/24 web && weave attach web",
        ),
        (used("10.32.0.5/24", "", AddressSource.EXPOSE), "weave hide 10.32.0.5/24 && weave expose"),
    ],
)
def test_doctor_shows_how_to_replace_an_address(use: UsedAddress, command: str) -> None:
    (finding,) = check_addresses(
        FakeEngine().client, [use], list(find_unrecorded([use], {}, _DIVIDED, _US, outside={}))
    )
    assert (finding.verdict, accepted(finding.fix)) == (Verdict.FAILURE, command)
    assert "10.32.0.5, which belongs to host1" in finding.message


def test_replacement_stays_in_the_subnet() -> None:
    use = used("10.32.0.5/30", assigned_by=AddressSource.ATTACH)
    assert decided(advise_on_replacement(FakeEngine().client, use, _DIVIDED, ())).endswith(
        "weave attach net:10.32.0.4/30 web"
    )


def test_outdated_network_is_replaced_before_a_container_starts_again() -> None:
    problem = {"Network": "shop", "IsLocal": True, "State": "blocked", "Containers": ["db", "web"]}
    use = used("10.32.0.5/24", network="shop")
    fix = "docker stop db web && weave network wait shop; docker start db web"
    assert decided(advise_on_replacement(FakeEngine().client, use, _DIVIDED, [problem])) == fix
    assert (
        str(advise_on_replacement(FakeEngine().client, use, _DIVIDED, [{**problem, "IsLocal": False}]))
        == "docker restart web"
    )


def test_doctor_accepts_recorded_addresses() -> None:
    (finding,) = check_addresses(FakeEngine().client, [used("10.32.0.50/24")], ())
    assert finding.verdict == Verdict.OK
    assert not list(check_addresses(FakeEngine().client, (), ()))


def test_allocation_is_paused_while_the_lock_is_held(tmp_path: Path) -> None:
    lock = tmp_path / "weave" / "lock"
    assert not is_allocation_paused(str(lock))
    with pause_allocation(lock):
        assert is_allocation_paused(str(lock))
    assert not is_allocation_paused(str(lock))


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    fake_guests.install(monkeypatch, address_use)
    monkeypatch.setattr(address_use, "_CLAIM_TIMEOUT_S", 0.0)
    fake = FakeEngine()
    network = fake.add_network("weave", "weavemesh")
    fake.add_container("web", status="running", member_of=network.id, address="10.32.0.200")
    return fake


@pytest.fixture
def api() -> Iterator[CannedRouterApi]:
    responses = {"GET /ip": json.dumps({"owned": None}), "GET /network": "[]"}
    with serving({call: (200, text) for call, text in responses.items()}) as served:
        yield served


@pytest.mark.parametrize(
    ("pending", "expected"),
    [
        (None, "container web has the address 10.32.0.200, which is also in use on host1.\n"),
        ("10.32.0.200", "other hosts have not yet confirmed"),
    ],
)
def test_launch_warns_of_addresses_that_other_hosts_have_or_may_have(
    engine: FakeEngine, api: CannedRouterApi, pending: str | None, expected: str
) -> None:
    divided = ipam(("10.32.0.0", 256, _OTHER), pending=pending)
    api.answers["GET /report"] = (200, json.dumps({"Router": {"Name": _US}, "IPAM": divided}))
    reporter = FakeReporter()
    in_use = address_use.list_used(engine.client)
    address_use.warn_about_conflicts(engine.client, RouterClient(api.address), in_use, reporter)
    (notice,) = reporter.notices
    assert expected in notice


@pytest.mark.parametrize("is_pending", [False, True])
def test_launch_warns_of_addresses_outside_the_range(
    engine: FakeEngine, api: CannedRouterApi, is_pending: bool
) -> None:
    network = engine.add_network("shop", "weave")
    engine.add_container("db", status="running", member_of=network.id, address="10.48.0.3")
    divided = ipam(("10.32.0.0", 256, _OTHER), pending="10.32.0.131" if is_pending else None)
    if divided["PendingClaims"]:
        divided["PendingClaims"][0]["Ident"] = "10.48.0.3"
    api.answers["GET /report"] = (200, json.dumps({"Router": {"Name": _US}, "IPAM": divided}))
    inside = NetworkEntry("inside", "", Definition(version=1, subnet="10.32.0.0/28"))
    outside = NetworkEntry(
        "outside", "", Definition(version=1, subnet="10.48.0.0/28", allocated_from="10.32.0.128/28")
    )
    api.answers["GET /network"] = (200, json.dumps(encode_entries([inside, outside])))
    reporter = FakeReporter()
    in_use = [use for use in address_use.list_used(engine.client) if use.container == "db"]
    address_use.warn_about_conflicts(engine.client, RouterClient(api.address), in_use, reporter)
    (notice,) = reporter.notices
    expected = (
        "yet confirmed that these addresses are free: 10.48.0.3." if is_pending else "also in use on host1"
    )
    assert expected in notice
