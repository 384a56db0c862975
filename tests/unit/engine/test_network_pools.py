"""An odd value in one of Docker's networks stops no code that reads them."""

import pytest

from weave_cli.base.settings import read_settings
from weave_cli.cli.forward.targets import find_network
from weave_cli.deploy.new_gateway import list_subnets
from weave_cli.engine import lookup


@pytest.mark.parametrize(
    "subnet", [None, "", "invalid Prefix", "0.0.0.0/0", "10.0.0.0/33", "64:ff9b::192.0.2.0/120"]
)
def test_an_odd_subnet_does_not_hide_the_others(engine, subnet):
    engine.add_network_row("odd", "macvlan", config=[{"Subnet": subnet}])
    engine.add_network_row("plain", "bridge", config=[{"Subnet": "172.18.0.0/16"}])
    rows = lookup.list_network_rows(read_settings({}))
    assert list(map(str, list_subnets(rows))) == ["172.18.0.0/16"]
    assert [find_network(address, rows) for address in ("172.18.0.2", "10.32.0.1")] == ["plain", ""]


def test_only_the_odd_values_of_a_pool_are_dropped(engine):
    valid = {"Subnet": "fd00::/64", "Gateway": "fd00::1/64", "AuxiliaryAddresses": {"nas": "fd00::2"}}
    odd = {"Subnet": "172.18.0.0/16", "Gateway": "invalid IP", "IPRange": "invalid Prefix"}
    engine.add_network_row("mixed", "bridge", config=[valid, odd])
    pools = lookup.inspect_network(read_settings({}), "mixed")["IPAM"]["Config"]
    assert pools == [valid, {"Subnet": "172.18.0.0/16"}]
