"""No form of a known name reaches public DNS, or another project's service."""

import random

import dns.flags
import dns.message
import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.records.test_own_service import container, start
from tests.unit.router.dns.records.test_resolver import BLOG, OFF_WEAVE, SHOP
from tests.unit.router.dns.registry_harness import OTHER, THIRD, US
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router.dns.server.responses import DnsResponder, Unanswered
from weave_cli.router_api.compose_services import ComposeService

_FORMS = ("db.shop", "DB.Shop", "tasks.db", "tasks.db.shop", "_mongodb._tcp.db.shop")


def list_service(names, name="db", network="id-shop"):
    names.table.put_services(OTHER, frozenset({ComposeService("store", name, (network,))}))


def run_and_stop(names, *aliases):
    names.put(make_record("db", "10.32.0.1", *aliases))
    names.table.remove(OTHER, "db")


def link(names):
    app = make_record("app", "10.32.0.3")
    names.put(app._replace(endpoints=(app.endpoints[0]._replace(links=(("db", "sql"),)),)), origin=US)


@pytest.mark.parametrize("make_known", [list_service, run_and_stop, link])
@pytest.mark.parametrize("kind", ["A", "AAAA", "SRV", "HTTPS", "MX", "TXT"])
def test_forms_of_a_stopped_name_are_denied_only_on_its_network(make_known, kind):
    names = Names()
    assert {names.ask(SHOP, name, kind) for name in _FORMS} == {"ASK_UPSTREAM"}
    make_known(names)
    for name in _FORMS:
        assert names.ask(SHOP, name, kind) == "NXDOMAIN", name
        others = {names.ask(client, name, kind) for client in (BLOG, OFF_WEAVE, UNKNOWN_CLIENT)}
        assert others == {"ASK_UPSTREAM"}, name
    for name in ("example.shop", "db.blog", "db.com", "www.db.shop", "tasks.db.com", "_dmarc.db.shop"):
        assert names.ask(SHOP, name, kind) == "ASK_UPSTREAM", name


def test_denial_is_authoritative_and_cached_for_one_client():
    names = Names()
    list_service(names)
    prepared = names.prepare(SHOP, "db.shop")
    response = dns.message.from_wire(b"\0\0" + next(prepared.bodies))
    assert prepared.client is SHOP
    assert response.flags & dns.flags.AA and response.authority[0].ttl == 1


def test_name_with_dots_is_reserved_only_for_a_service():
    names = Names()
    run_and_stop(names, "example.com")
    assert (names.ask(SHOP, "example.com"), names.ask(SHOP, "example.com.shop")) == (
        "ASK_UPSTREAM",
        "NXDOMAIN",
    )
    list_service(names, "example.com")
    assert names.ask(SHOP, "example.com") == "NXDOMAIN"
    assert names.ask(SHOP, "example.com", "MX") == names.ask(SHOP, "tasks.example.com") == "ASK_UPSTREAM"


def test_first_container_of_a_network_is_protected_before_its_record_arrives():
    names = Names()
    list_service(names, network="key:name:Cloud")
    new, unrecorded = (Client(SHOP.subnets, ("new",), is_new) for is_new in (True, False))
    assert (names.ask(new, "db.cloud"), names.ask(unrecorded, "db.cloud")) == ("WAIT", "NXDOMAIN")
    assert names.ask(new, "example.cloud") == names.ask(new, "db.com") == "ASK_UPSTREAM"


def test_restarted_router_waits_for_a_reserved_name():
    names = Names()
    list_service(names)
    responder = DnsResponder(
        names.resolver, domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: False
    )
    for name, result in (("db.shop", Unanswered.WAIT), ("example.shop", Unanswered.ASK_UPSTREAM)):
        query = dns.message.make_query(name, "A").to_wire()
        assert responder.prepare(query, over_udp=True, find_client=lambda: SHOP) is result


def test_public_name_does_not_need_the_client():
    """Identifying a client takes calls to the kernel."""
    names = Names()
    names.put(make_record("www"))
    responder = DnsResponder(
        names.resolver, domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: True
    )
    for question in (("www.example.com", "A"), ("example.shop", "A"), ("8.8.8.8.in-addr.arpa", "PTR")):
        query = dns.message.make_query(*question).to_wire()
        assert responder.prepare(query, over_udp=True, find_client=pytest.fail) is Unanswered.ASK_UPSTREAM


@pytest.mark.parametrize("name", ["db.shop", "db.shop.weave.local", "tasks.db", "tasks.db.shop"])
def test_each_form_stays_within_the_clients_project(name):
    names = Names()
    app = start(names, container("store", "app", "10.32.0.9", "shop", "proxy"))
    names.put(container("other", "db", "10.32.0.2", "shop", "proxy"), origin=THIRD)
    assert names.ask(app, name) == "10.32.0.2"
    list_service(names)
    assert names.ask(app, name) == "NXDOMAIN"
    names.put(container("store", "db", "10.32.0.1", "shop"))
    assert names.ask(app, name) == "10.32.0.1"
    assert names.ask(app, "db.proxy") == names.ask(app, "tasks.db.proxy") == "10.32.0.2"
    assert names.ask(SHOP, name) == "10.32.0.1 10.32.0.2"
