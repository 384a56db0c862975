"""Network-scoped names, health and wildcards, from the query to the response."""

from __future__ import annotations

import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.registry_harness import NOW, OTHER, THIRD, US, entry
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.records.messages import shared_part
from weave_cli.router.dns.records.table import MAX_FORMER_NAMES, RecordTable, StoredRecord
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router.dns.server.responses import PreparedResponses
from weave_cli.router_api.container_records import Health

_SUBNETS = (parse_cidr("10.32.0.0/24"),)
SHOP, BLOG, PLAIN = (Client(_SUBNETS, (name,)) for name in ("in-shop", "in-blog", "in-weave"))
OFF_WEAVE = Client((parse_cidr("172.17.0.0/16"),))


@pytest.fixture
def names() -> Names:
    return Names()


@pytest.mark.parametrize(
    ("name", "elsewhere"),
    [
        *(
            (name, "NXDOMAIN")
            for name in ("db", "DB.weave.local", "shop-db-1", "sql.example.com.weave.local")
        ),
        *((name, "ASK_UPSTREAM") for name in ("db.shop", "SQL.example.com", "sql.example.com.shop")),
    ],
)
def test_name_resolves_only_on_its_network(names: Names, name: str, elsewhere: str) -> None:
    names.put(make_record("shop-db-1", "10.32.0.1 fd00::1", "db", "Sql.example.com"))
    assert (names.ask(SHOP, name), names.ask(SHOP, name, "AAAA")) == ("10.32.0.1", "fd00::1")
    assert {names.ask(client, name) for client in (BLOG, PLAIN, UNKNOWN_CLIENT)} == {elsewhere}
    assert names.ask(OFF_WEAVE, name) == (elsewhere if "." in name else "ASK_UPSTREAM")


def test_full_name_has_the_replicas_of_all_hosts_also_for_the_host(names: Names) -> None:
    for number, origin in enumerate((US, OTHER, THIRD), 1):
        names.put(make_record(f"api{number}", f"10.32.0.{number}", "api"), origin=origin)
    names.put(make_record("other", "10.32.0.4", "api", network="blog"))
    full = "api.shop.weave.local"
    assert names.ask(SHOP, full) == names.ask(UNKNOWN_CLIENT, full) == "10.32.0.1 10.32.0.2 10.32.0.3"
    assert names.ask(BLOG, full) == names.ask(OFF_WEAVE, full) == "NXDOMAIN"
    assert names.ask(SHOP, full, "AAAA") == names.ask(SHOP, full, "MX") == "NOERROR"
    assert names.ask(PLAIN, "api", "NS") == "ASK_UPSTREAM"


@pytest.mark.parametrize("kind", ["HTTPS", "SVCB", "ANY", "CNAME", "SRV", "MX", "TXT", "CAA", "SOA", "NS"])
def test_other_types_of_a_name_on_a_network_are_not_forwarded(names: Names, kind: str) -> None:
    names.put(make_record("shop-db-1", "10.32.0.1", "db", "example.com"))
    for name in ("db.shop", "DB.Shop", "tasks.db", "example.com.shop"):
        assert names.ask(SHOP, name, kind) == "NOERROR", name
        assert names.ask(BLOG, name, kind) == "ASK_UPSTREAM", name
    assert names.ask(SHOP, "other.shop", kind) == "ASK_UPSTREAM"
    # Mail and certificates need the public records of a domain that is also an alias.
    is_public = kind in ("MX", "TXT", "CAA", "SOA", "NS")
    assert names.ask(SHOP, "example.com", kind) == ("ASK_UPSTREAM" if is_public else "NOERROR")


def test_explicit_name_resolves_for_all_networks(names: Names) -> None:
    names.put(make_record("db", network="blog"), "db")
    for name in ("db", "db.weave.local"):
        assert {names.ask(client, name) for client in (SHOP, BLOG, PLAIN, UNKNOWN_CLIENT)} == {"10.32.0.1"}


def test_projects_with_the_same_host_name_never_get_each_others_address(names: Names) -> None:
    names.put(make_record("blog-db", "10.32.0.2", "db.weave.local", network="blog"), "db")
    names.put(make_record("shop-db", "10.32.0.1", "db.weave.local"))
    names.table.remove(OTHER, "shop-db")
    assert [names.ask(client, "db") for client in (SHOP, BLOG)] == ["NXDOMAIN", "10.32.0.2"]


def test_only_the_latest_names_of_stopped_containers_are_remembered() -> None:
    table = RecordTable()
    for name in ("db", "cache", "db", *map(str, range(MAX_FORMER_NAMES - 1))):
        table.put(StoredRecord(OTHER, make_record(name)))
        table.remove(OTHER, name)
    assert table.find_networks("db") and not table.find_networks("cache")


def test_explicit_name_wins_unless_it_is_another_projects(names: Names) -> None:
    names.put(make_record("shop-db", "10.32.0.1", "db"))
    names.put(make_record("db", "10.32.0.2", network="blog"), "db", origin=THIRD)
    answers = [names.ask(client, "db") for client in (SHOP, PLAIN, BLOG, UNKNOWN_CLIENT)]
    assert answers == ["10.32.0.1", *["10.32.0.2"] * 3]
    names.table.remove(OTHER, "shop-db")
    assert names.ask(SHOP, "db") == "NXDOMAIN"
    names.put(make_record("shop-db", "10.32.0.1", "db"))
    names.harness.registry.add("db.weave.local.", "weave:extern", parse_address("192.0.2.1"), NOW)
    assert names.ask(SHOP, "db") == "192.0.2.1"


def test_name_on_the_automatic_network_is_hidden_only_from_isolated_clients(names: Names) -> None:
    names.put(make_record("db", network="weave"), "db")
    names.put(make_record("shop-db", "10.32.0.2", "db"))
    both = Client(_SUBNETS, ("in-shop", "in-weave"))
    unregistered = Client(_SUBNETS, ("in-shop", "attached"))
    assert [names.ask(client, "db") for client in (PLAIN, both, unregistered)] == ["10.32.0.1"] * 3
    assert names.ask(SHOP, "db") == "10.32.0.2"


def test_response_is_cached_for_all_clients_only_if_it_is_the_same_for_them(names: Names) -> None:
    def is_for_all(name: str) -> bool:
        prepared = names.prepare(BLOG, name)
        assert isinstance(prepared, PreparedResponses)
        return prepared.client is None

    generation = names.resolver.generation
    names.put(make_record("shop-db", "10.32.0.1", "db"))
    assert names.resolver.generation != generation
    names.put(make_record("web", "10.32.0.2", network="weave"), "web")
    assert is_for_all("web")
    names.put(make_record("shop-web", "10.32.0.3", "web"))
    assert (is_for_all("db"), is_for_all("web"), is_for_all("unknown")) == (False, False, False)
    assert is_for_all("unknown.weave.local")
    for client in ("in-shop", "in-blog"):
        names.table.remove(US, client)
    assert is_for_all("web")


@pytest.mark.parametrize("explicit", ["", "api"])
@pytest.mark.parametrize("health", [Health.STARTING, Health.UNHEALTHY, Health.PAUSED])
def test_shared_name_omits_containers_that_cannot_serve(names: Names, explicit: str, health: Health) -> None:
    names.put(make_record("one", "10.32.0.1", "api", health=health), explicit)
    names.put(make_record("two", "10.32.0.2", "api", health=Health.HEALTHY), explicit, origin=THIRD)
    names.put(make_record("three", "10.32.0.3", "api"), explicit, origin=THIRD)
    assert (names.ask(SHOP, "api"), names.ask(SHOP, "one")) == ("10.32.0.2 10.32.0.3", "10.32.0.1")
    names.harness.registry.set_silent(frozenset({THIRD}))
    assert names.ask(SHOP, "api") == "10.32.0.1"
    names.harness.registry.set_silent(frozenset())
    for name, address in (("two", "10.32.0.2"), ("three", "10.32.0.3")):
        names.put(make_record(name, address, "api", health=health), origin=THIRD)
    assert names.ask(SHOP, "api") == "10.32.0.1 10.32.0.2 10.32.0.3"


def test_former_record_is_served_only_if_there_is_no_other(names: Names) -> None:
    names.table.put(StoredRecord(THIRD, shared_part(make_record("one", "10.32.0.1", "api")), is_former=True))
    assert names.ask(SHOP, "api") == "10.32.0.1"
    names.put(make_record("two", "10.32.0.2", "api"))
    assert names.ask(SHOP, "api") == "10.32.0.2"


@pytest.mark.acts("withhold an address from DNS")
def test_address_that_two_hosts_use_on_one_network_is_not_served(names: Names) -> None:
    names.put(make_record("db"))
    names.put(make_record("elsewhere", network="blog"), origin=THIRD)
    assert names.ask(SHOP, "db") == "10.32.0.1"
    names.put(make_record("web"), origin=US)
    assert (names.ask(SHOP, "db"), names.ask(SHOP, "web")) == ("NXDOMAIN", "10.32.0.1")


def test_container_on_two_of_the_clients_networks_is_returned_once(names: Names) -> None:
    first, second = make_record("api", "10.32.0.1"), make_record("api", "10.32.0.2", network="blog")
    names.put(first._replace(endpoints=first.endpoints + second.endpoints))
    client = Client(_SUBNETS, ("in-shop", "in-blog"))
    assert (names.ask(client, "api"), names.ask(client, "api.blog")) == ("10.32.0.1", "10.32.0.2")


def test_link_resolves_only_for_the_container_that_has_it(names: Names) -> None:
    names.put(make_record("db"))
    names.put(make_record("other", "10.32.0.2", "db", network="blog"))
    app = make_record("app", "10.32.0.3")
    names.put(app._replace(endpoints=(app.endpoints[0]._replace(links=(("SQL", "db"),)),)), origin=US)
    client = Client(_SUBNETS, ("app",))
    assert names.ask(client, "sql") == names.ask(client, "sql.shop") == "10.32.0.1"
    assert (names.ask(SHOP, "sql"), names.ask(client, "sql.blog")) == ("NXDOMAIN", "ASK_UPSTREAM")


def test_new_client_waits_for_its_record_only_if_that_could_change_the_answer(names: Names) -> None:
    names.put(make_record("www", "10.32.0.1", "db"), "www")
    client = Client(_SUBNETS, ("new",), is_new=True)
    answers = [names.ask(client, name) for name in ("db", "db.shop", "www", "www.example.com", "unknown")]
    assert answers == ["WAIT", "WAIT", "10.32.0.1", "ASK_UPSTREAM", "NXDOMAIN"]
    assert names.ask(Client(_SUBNETS, ("new",)), "db") == "NXDOMAIN", "its record never came"
    names.put(make_record("new", "10.32.0.2"), origin=US)
    assert names.ask(client, "db") == "10.32.0.1"


@pytest.mark.parametrize(
    ("name", "answer"),
    [
        ("a.apps.weave.local", "0.0.0.1"),
        ("a.b.APPS.weave.local", "0.0.0.1"),
        ("exact.apps.weave.local", "0.0.0.2"),
        ("below.exact.apps.weave.local", "NXDOMAIN"),
        ("alias.apps.weave.local", "10.32.0.1"),
        ("apps.weave.local", "0.0.0.3"),
        ("a\\.apps.weave.local", "0.0.0.3"),
        ("weave.local", "NOERROR"),
        ("single", "NXDOMAIN"),
        ("a.apps", "ASK_UPSTREAM"),
    ],
)
def test_wildcard_matches_names_that_do_not_exist(names: Names, name: str, answer: str) -> None:
    names.harness.gossip(
        *(entry(n, origin=OTHER, address=a) for a, n in enumerate(("*.apps", "exact.apps", "*"), 1))
    )
    names.put(make_record("web", "10.32.0.1", "alias.apps"))
    assert names.ask(SHOP, name) == answer
    assert names.ask(SHOP, "1.0.0.0.in-addr.arpa", "PTR") == "ASK_UPSTREAM"


def test_clients_outside_weave_get_short_names_from_the_lan(names: Names) -> None:
    names.put(make_record("db"), "db")
    names.put(make_record("web", "10.32.0.2", network="weave"), "web")
    answers = [names.ask(OFF_WEAVE, name) for name in ("nas", "db", "db.weave.local", "web")]
    assert answers == ["ASK_UPSTREAM", "ASK_UPSTREAM", "10.32.0.1", "10.32.0.2"]
    assert (names.ask(UNKNOWN_CLIENT, "nas"), names.ask(SHOP, "nas")) == ("ASK_UPSTREAM", "NXDOMAIN")
    prepared = names.prepare(SHOP, "db")
    assert isinstance(prepared, PreparedResponses) and prepared.client is SHOP


def test_tasks_has_all_replicas_whatever_their_health(names: Names) -> None:
    names.put(make_record("one", "10.32.0.1", "api", "example.com"), origin=US)
    names.put(make_record("two", "10.32.0.2 fd00::2", "api", health=Health.UNHEALTHY))
    names.put(make_record("old", "10.32.0.4", "api", health=Health.STOPPING))
    for name in ("tasks.api", "Tasks.api.shop", "tasks.api.weave.local", "tasks.api.shop.weave.local"):
        assert (names.ask(SHOP, name), names.ask(SHOP, name, "AAAA")) == ("10.32.0.1 10.32.0.2", "fd00::2")
    assert names.ask(BLOG, "tasks.api") == names.ask(SHOP, "tasks.example.com") == "ASK_UPSTREAM"
    assert names.ask(Client(_SUBNETS, ("new",), is_new=True), "tasks.api") == "WAIT"
    names.put(make_record("tasks.api", "10.32.0.3"))
    assert names.ask(SHOP, "tasks.api") == "10.32.0.3"


def test_reverse_name_of_a_replica_leads_back_to_it(names: Names) -> None:
    def add_replica(digit: str, origin: PeerName) -> None:
        record = make_record("shop-api-1", f"10.32.0.{digit}", digit * 12)._replace(id=digit * 64)
        names.put(record, "shop-api-1", origin=origin)

    add_replica("1", OTHER)
    assert names.ask(BLOG, "1.0.32.10.in-addr.arpa", "PTR") == "shop-api-1.weave.local."
    add_replica("2", THIRD)
    name = names.ask(BLOG, "1.0.32.10.in-addr.arpa", "PTR")
    assert name == "111111111111.shop.weave.local."
    assert {names.ask(client, name) for client in (SHOP, BLOG, UNKNOWN_CLIENT)} == {"10.32.0.1"}
    names.table.remove(OTHER, "1" * 64)  # like a Go router's container
    assert names.ask(BLOG, "1.0.32.10.in-addr.arpa", "PTR") == "shop-api-1.weave.local."


def test_name_exists_while_there_are_names_below_it(names: Names) -> None:
    assert (names.ask(SHOP, "shop.weave.local"), names.ask(SHOP, "shop")) == ("NOERROR", "NXDOMAIN")
    for owner in ("a", "b"):
        names.harness.registry.add(f"{owner}.x.Sub.weave.local.", owner, 1, NOW)
    for owner in ("a", "b"):
        assert names.ask(SHOP, "sub.weave.local") == names.ask(SHOP, "X.sub.weave.local") == "NOERROR"
        names.harness.registry.remove(container=owner, now=NOW)
    assert names.ask(SHOP, "sub.weave.local") == "NXDOMAIN"


def test_an_explicit_name_does_not_lead_to_a_nameless_container_with_the_same_address(names: Names) -> None:
    names.put(make_record("db", "10.32.0.7", network="weave"), "sql")
    assert names.ask(PLAIN, "sql.weave.local") == "10.32.0.7"
    names.put(make_record("web", "10.32.0.7", network="weave"), origin=THIRD)
    assert names.ask(PLAIN, "sql.weave.local") == "NXDOMAIN"


@pytest.mark.refrains("withhold an address from DNS")
def test_only_the_doubled_address_is_withheld(names: Names) -> None:
    for number, origin in enumerate((OTHER, THIRD), 1):
        record = make_record(f"lb{number}", f"10.32.0.{number} 10.32.0.53 fd00::{number}", f"alias{number}")
        names.put(record, f"lb{number}", origin=origin)
    assert names.ask(UNKNOWN_CLIENT, "lb1.weave.local") == names.ask(SHOP, "alias1") == "10.32.0.1"
    assert names.ask(SHOP, "alias2", "AAAA") == "fd00::2"
