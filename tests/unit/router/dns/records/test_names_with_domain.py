"""A container's name may already end in the domain."""

import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.records.test_resolver import BLOG, OFF_WEAVE, SHOP
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT


@pytest.fixture
def names():
    names = Names()
    names.put(make_record("bar.weave.local", "10.32.0.1"), "bar.weave.local")
    return names


def test_it_resolves_on_its_network(names):
    for name in ("bar", "BAR.weave.local"):
        assert (names.ask(SHOP, name), names.ask(BLOG, name)) == ("10.32.0.1", "NXDOMAIN")
    assert names.ask(BLOG, "bar.weave.local.weave.local") == "10.32.0.1"


def test_it_hides_no_machine_on_the_lan(names):
    assert names.ask(OFF_WEAVE, "bar") == names.ask(UNKNOWN_CLIENT, "bar") == "ASK_UPSTREAM"


@pytest.mark.parametrize(("alias", "explicit"), [("bar", ""), ("x", "bar"), ("x", "*")])
def test_every_other_kind_of_name_wins(names, alias, explicit):
    names.put(make_record("other", "10.32.0.2", alias), explicit)
    assert names.ask(SHOP, "bar.weave.local") == "10.32.0.2"


def test_a_host_name_stays_away_after_dns_remove(names):
    names.put(make_record("other", "10.32.0.2", "foo.weave.local"))
    assert names.ask(SHOP, "foo.weave.local") == "NXDOMAIN"
