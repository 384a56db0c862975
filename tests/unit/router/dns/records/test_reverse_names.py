"""An address has the name that Docker gives it, if that name resolves back."""

from ipaddress import ip_address

import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.records.test_own_service import container, start
from tests.unit.router.dns.records.test_resolver import BLOG, OFF_WEAVE, PLAIN, SHOP
from tests.unit.router.dns.registry_harness import THIRD
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client


def reverse(names, client, address="10.32.0.1"):
    return names.ask(client, ip_address(address).reverse_pointer, "PTR")


def with_id(record, digit):
    (endpoint,) = record.endpoints
    return record._replace(id=digit * 64, endpoints=(endpoint._replace(names=(*endpoint.names, digit * 12)),))


@pytest.mark.parametrize(("address", "kind"), [("10.32.0.1", "A"), ("fd00::1", "AAAA")])
def test_client_on_a_created_network_gets_dockers_name(address, kind):
    names = Names()
    names.put(make_record("reader", "10.32.0.1 fd00::1", "alias"), "host")
    assert reverse(names, SHOP, address) == "reader.shop."
    assert names.ask(SHOP, "reader.shop", kind) == address
    assert names.prepare(SHOP, ip_address(address).reverse_pointer, "PTR").client is SHOP


def test_other_clients_get_the_name_in_the_domain():
    names = Names()
    names.put(make_record("reader"), "reader")
    for client in (BLOG, PLAIN, OFF_WEAVE, UNKNOWN_CLIENT):
        assert reverse(names, client) == "reader.weave.local."
        assert names.prepare(client, "1.0.32.10.in-addr.arpa", "PTR").client is client
    assert reverse(names, Client(SHOP.subnets, ("new",), is_new=True)) == "WAIT"


def test_automatic_network_keeps_weave_nets_answer():
    names = Names()
    names.put(make_record("reader", network="weave"), "reader")
    assert reverse(names, PLAIN) == "reader.weave.local."
    assert names.prepare(PLAIN, "1.0.32.10.in-addr.arpa", "PTR").client is None


def test_networks_with_one_subnet_have_their_own_names():
    names = Names()
    names.put(make_record("till"))
    names.put(make_record("editor", network="blog"))
    assert (reverse(names, SHOP), reverse(names, BLOG)) == ("till.shop.", "editor.blog.")


def test_id_replaces_a_name_that_replicas_share():
    names = Names()
    names.put(with_id(make_record("api"), "1"))
    names.put(with_id(make_record("api", "10.32.0.2"), "2"), origin=THIRD)
    assert reverse(names, SHOP) == "111111111111.shop."
    assert names.ask(SHOP, "111111111111.shop") == "10.32.0.1"


def test_id_replaces_the_name_of_the_clients_own_service():
    names = Names()
    app = start(names, container("store", "app", "10.32.0.9", "shop"))
    names.put(container("store", "db", "10.32.0.2", "shop"))
    names.put(with_id(container("other", "db", "10.32.0.1", "shop", name="db"), "1"), origin=THIRD)
    assert reverse(names, app) == "111111111111.shop."
