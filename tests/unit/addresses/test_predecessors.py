"""Which address a container name passes on, also after a restart of the plugin."""

from contextlib import closing

from weave_cli.addresses.predecessors import MAX_PREDECESSORS, Inheritance
from weave_cli.addresses.table import AddressTable, ContainerAddress
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin.journal import Journal

SHOP, SHOP_LATER, PROXY = map(parse_cidr, ("10.48.0.1/24", "10.48.0.2/24", "10.48.1.1/24"))


def observe(table, name, *cidrs):
    addresses = [ContainerAddress("id", str(cidr.subnet), cidr.address, 24, False) for cidr in cidrs]
    table.set_container("id", addresses, name)


def test_a_name_passes_on_its_latest_address_in_each_subnet():
    table = AddressTable()
    for cidrs in ((SHOP, PROXY), (SHOP_LATER,)):
        observe(table, "web", *cidrs)
        observe(table, "")
    assert table.find_inherited("web", SHOP.subnet) == SHOP_LATER
    assert table.find_inherited("web", PROXY.subnet) == PROXY
    assert table.find_inherited("db", SHOP.subnet) is None


def test_a_renamed_container_yields_only_to_its_former_name_until_it_leaves():
    table = AddressTable()
    observe(table, "web", SHOP)
    observe(table, "web-old", SHOP)
    assert table.may_inherit(Inheritance("web", SHOP))
    assert not table.may_inherit(Inheritance("db", SHOP))
    observe(table, "web-old")
    assert table.may_inherit(Inheritance("db", SHOP))
    assert table.find_inherited("web", SHOP.subnet) == SHOP


def test_the_oldest_name_is_forgotten_also_after_a_restart(tmp_path):
    names = [f"job{number}" for number in range(MAX_PREDECESSORS, -1, -1)]
    with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
        for batch in (names[:-1], names[-1:]):
            table = AddressTable()
            table.load(journal)
            for name in batch:
                observe(table, name, SHOP)
                observe(table, "")
            table.save(journal)
        assert journal.list_predecessors() == [(name, SHOP) for name in names[1:]]
