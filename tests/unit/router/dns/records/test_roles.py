"""weaveDNS leaves out the addresses that a network with `--isolate-containers` blocks."""

from __future__ import annotations

import pytest

from tests.fakes.records import add_to_edge, make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.registry_harness import US
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.roles import Role
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router_api.container_records import format_record, parse_record

SUBNETS = (parse_cidr("10.32.0.0/24"), parse_cidr("10.49.0.0/24"))
WEB = Client(SUBNETS, ("web", "web-edge"))
HUB = Client(SUBNETS, ("hub", "hub-edge"))


@pytest.fixture
def names() -> Names:
    names = Names()
    names.put(add_to_edge(make_record("hub", network="proxy"), "10.49.0.1", Role.HUB), origin=US)
    names.put(add_to_edge(make_record("web", "10.32.0.2"), "10.49.0.2"), origin=US)
    names.put(add_to_edge(make_record("shop-api", "10.32.0.3", "api"), "10.49.0.3"), "shop-api")
    names.put(add_to_edge(make_record("blog-api", "10.32.0.4", "api", network="blog"), "10.49.0.4"))
    return names


def test_a_spoke_gets_only_addresses_that_it_reaches(names: Names) -> None:
    assert {names.ask(WEB, name) for name in ("api", "tasks.api", "shop-api")} == {"10.32.0.3"}
    assert names.ask(WEB, "blog-api") == names.ask(WEB, "api.edge.weave.local") == "NXDOMAIN"
    assert names.ask(WEB, "hub") == "10.49.0.1"
    assert names.ask(WEB, "web.edge") == "10.49.0.2"


def test_hubs_and_the_host_get_all_spokes(names: Names) -> None:
    assert names.ask(HUB, "api") == names.ask(UNKNOWN_CLIENT, "api.edge.weave.local") == "10.49.0.3 10.49.0.4"
    assert names.ask(HUB, "shop-api") == "10.49.0.3"


def test_a_new_client_waits_until_its_role_is_known(names: Names) -> None:
    assert names.ask(Client(SUBNETS, ("new",), is_new=True), "shop-api") == "WAIT"


def test_only_endpoints_with_a_role_have_the_key() -> None:
    record = add_to_edge(make_record("web"), "10.49.0.2")
    data = format_record(record)
    assert [endpoint.get("Role") for endpoint in data["Endpoints"]] == ["spoke", None]
    assert parse_record(data) == record
