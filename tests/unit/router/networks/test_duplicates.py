"""Duplicate addresses and overlapping networks, from the records to the texts of status and doctor."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from tests.advice import decided
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.mesh_reports import mesh_report
from tests.unit.router.networks.updates import US, A
from weave_cli.cli.doctor.checks.duplicates import explain_duplicate
from weave_cli.diagnosis.address_conflicts import list_duplicate_problems
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.net.addresses import parse_address, parse_any_address, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.dns.records.table import RecordTable, StoredRecord
from weave_cli.router.networks import duplicate_monitor
from weave_cli.router.networks.duplicates import list_overlaps, list_suspects
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord

SHOP = Definition(version=1, subnet="10.60.1.0/24", allocated_from="10.32.8.0/24")
IP = "10.60.1.1"


class Host:
    """host1, which knows host2's records."""

    def __init__(self):
        self.records = RecordTable()
        self.exposures = {}
        self.owners = {parse_address("10.32.8.1"): A}
        self.in_use = True
        self.settling = set()
        self.monitor = duplicate_monitor.DuplicateMonitor(
            SimpleNamespace(local_peer=SimpleNamespace(name=US), nickname_of={US: "host1", A: "host2"}.get),
            SimpleNamespace(latest={"shop": SHOP}),
            SimpleNamespace(ask_all=self._ask, respond=lambda _, keys: asyncio.sleep(0, {"inUse": keys})),
            list_suspects=lambda: list_suspects(self.records, self.exposures, parse_cidr("10.32.0.0/12")),
            find_owner=self.owners.get,
            is_settling=self.settling.__contains__,
        )
        self.records.on_repeated.append(self.monitor.check_soon)

    async def _ask(self, _topic, keys, peers):
        return {A: None if self.in_use is None else {"inUse": keys if self.in_use else []}}

    def put(self, host, name, *addresses, key="name:shop", is_former=False, **fields):
        endpoint = EndpointRecord(
            network_id=f"key:{key}" if key else "name:weave",
            network_name=key.removeprefix("name:") or "weave",
            addresses=tuple(map(parse_any_address, addresses or [IP])),
            is_isolated=bool(key),
        )._replace(**fields)
        record = ContainerRecord(name, name, endpoints=(endpoint,))
        self.records.put(StoredRecord(host, record, is_former=is_former))

    def report(self):
        report = {}
        self.monitor.add_to(report)
        return report

    def problems(self):
        return list_duplicate_problems(self.report())


@pytest.fixture
def host():
    return Host()


@pytest.mark.parametrize(
    ("owner", "fix"), [(A, "host1, run: weave doctor"), (US, "host2, run: weave doctor")]
)
def test_the_container_on_the_host_that_owns_the_address_keeps_it(host, owner, fix):
    host.owners[parse_address("10.32.8.1")] = owner
    host.put(US, "db", IP, "fd00::1")
    host.put(A, "web", IP, "fd00::1")
    (problem,) = host.problems()
    assert problem.startswith(f"address {IP} is used by container ") and problem.endswith(f". On {fix}")
    assert not reach_verdict(
        mesh_report(1) | {"DuplicateAddresses": host.report()["DuplicateAddresses"]}, ()
    ).is_healthy


@pytest.mark.parametrize("fields", [{"is_fixed": True}, {"network_name": ""}])
def test_no_restart_is_advised_where_it_would_not_replace_the_address(host, fields):
    host.put(US, "db", **fields)
    host.put(A, "web")
    (duplicate,) = host.report()["DuplicateAddresses"]
    assert (
        str(explain_duplicate(FakeEngine().client, duplicate, [], None).fix)
        == "# give container db another address"
    )


def test_an_outdated_network_is_replaced_instead(host):
    host.put(US, "db")
    host.put(A, "web")
    problem = {"IsLocal": True, "Network": "shop", "State": "blocked", "Containers": ["db"]}
    (duplicate,) = host.report()["DuplicateAddresses"]
    assert decided(explain_duplicate(FakeEngine().client, duplicate, [problem], None).fix).startswith(
        "docker stop db && weave network wait"
    )


def test_a_duplicate_is_shown_without_a_remedy_while_its_network_is_settling(host):
    host.put(US, "db")
    host.put(A, "web", key="name:blog")
    host.settling.add("blog")
    assert host.problems()[0].endswith("On host1, run: weave doctor"), "db is on another network"
    host.settling.add("shop")
    (duplicate,) = host.report()["DuplicateAddresses"]
    finding = explain_duplicate(FakeEngine().client, duplicate, [], None)
    assert finding.verdict is Verdict.FAILURE and not finding.fix.commands
    for text in (host.problems()[0], str(finding.fix)):
        assert text.endswith("still deciding which one keeps it. In a few seconds, run: weave doctor")


def test_a_name_from_another_host_stays_text(host):
    host.owners[parse_address("10.32.8.1")] = US
    host.put(US, "db")
    host.put(A, "a;\nreboot")
    (duplicate,) = host.report()["DuplicateAddresses"]
    assert "\n" not in host.problems()[0] and "container a;" in host.problems()[0]
    fix = str(explain_duplicate(FakeEngine().client, duplicate, [], None).fix)
    assert fix.startswith("# On host2, run: ") and "\n" not in fix


@pytest.mark.parametrize(
    ("first", "second", "is_duplicate"),
    [
        ({}, {"key": "name:blog"}, True),
        ({"key": "mall"}, {"key": "mall"}, True),
        ({"key": ""}, {"key": "", "network_id": "name:corp"}, True),
        ({}, {"key": "mall"}, False),
        ({}, {"key": ""}, False),
        ({"is_local": True}, {}, False),
        ({}, {"is_former": True}, False),
        ({}, {"key": "not a key"}, False),
    ],
)
def test_only_networks_that_are_not_weaves_own_may_repeat_an_address(host, first, second, is_duplicate):
    host.put(US, "db", **first)
    host.put(A, "web", **second)
    assert bool(host.problems()) == is_duplicate


def test_an_exposed_host_counts_unless_it_chose_an_address_outside_the_range(host):
    gateway = {"addresses": ["192.168.5.1/24"], "allowFrom": []}
    host.exposures = {US: {"weave": gateway}, A: {"weave": gateway}}
    assert not host.problems()
    host.exposures[A]["shop"] = {"addresses": [f"{IP}/24"], "allowFrom": []}
    host.put(US, "db")
    assert host.problems()[0].endswith("On host1, run: weave doctor")


def test_a_record_that_outlived_its_address_is_not_a_duplicate(host, monkeypatch):
    monkeypatch.setattr(duplicate_monitor, "_DELAY_S", 0)

    async def check(in_use):
        host.in_use = in_use
        host.put(A, "web", names=(str(in_use),))
        for _ in range(20):
            await asyncio.sleep(0)
        return bool(host.problems())

    async def run():
        host.monitor.start()
        host.put(US, "db")
        results = [await check(in_use) for in_use in (None, False, None, True)]
        host.monitor.stop()
        return results

    assert asyncio.run(run()) == [True, False, False, True], "a host that does not respond changes nothing"


def test_each_overlap_names_the_newer_network():
    subnets = {"a": "10.60.0.0/24", "big": "10.60.0.0/22", "b": "10.60.3.0/24", "apart": "10.60.4.0/24"}
    networks = {name: Definition(version=n, subnet=text) for n, (name, text) in enumerate(subnets.items())}
    networks["gone"] = Definition(version=9, subnet="10.60.4.0/24", is_removed=True)
    pairs = [(row["Network"], row["OtherNetwork"]) for row in list_overlaps(networks)]
    assert pairs == [("big", "a"), ("b", "big")]
