"""Which addresses and routes on weave's devices doctor reports, and how severely."""

from types import SimpleNamespace

import pytest

from tests.advice import decided
from weave_cli.cli.doctor.checks import foreign_addresses
from weave_cli.diagnosis.findings import Verdict
from weave_cli.host.netlink.links import Link
from weave_cli.host.netlink.route_conflicts import Route
from weave_cli.host.netlink.routes import MAIN_TABLE
from weave_cli.host.system.dhcp_clients import DhcpClient
from weave_cli.net.addresses import parse_any_cidr

_EXPOSURE = "weaveex-000001"
_MASTERS = {"weave": None, "weave-tap": 1, "vnet0": 1, "weaver0": None, _EXPOSURE: None}


@pytest.fixture
def check(mocker):
    def run(addresses, routes, clients=()):
        links = [
            Link(index=index, name=name, kind=None, mac="", mtu=1500, is_up=True, master=master)
            for index, (name, master) in enumerate(_MASTERS.items(), 1)
        ]
        cidrs = {
            link.index: [parse_any_cidr(addresses[link.name])] for link in links if link.name in addresses
        }
        table = [Route(parse_any_cidr(to), device, MAIN_TABLE, False) for device, to in routes.items()]
        mocker.patch.multiple(
            foreign_addresses,
            list_links=lambda: links,
            dump_addresses=lambda **_: cidrs,
            list_overlaps=mocker.Mock(side_effect=[table, []]),
            list_dhcp_clients=lambda _: clients,
        )
        report = {"Exposures": [{"Network": "shop", "Device": _EXPOSURE, "Addresses": ["10.48.0.1/24"]}]}
        return list(foreign_addresses.check_foreign_addresses(SimpleNamespace(report=report)))

    return run


def test_what_weave_and_the_operator_configure_is_not_reported(check):
    addresses = dict.fromkeys(("weave", "vnet0", "weaver0", _EXPOSURE), "10.48.0.1/24")
    assert check(addresses, {_EXPOSURE: "192.0.2.0/24", "weave-tap": "fe80::/64"}) == []


def test_a_link_local_address_is_only_a_note(check):
    (finding,) = check({_EXPOSURE: "169.254.1.2/16"}, {"weave-tap": "169.254.0.0/16"})
    assert finding.verdict is Verdict.NOTE
    assert decided(finding.fix) == f"ip -4 address flush dev {_EXPOSURE} to 169.254.1.2/32"


def test_connmans_default_route_is_a_warning_whose_fix_restarts_nothing(check):
    connman = DhcpClient("connman", "edit", needs_reboot=True)
    (finding,) = check({"weave-tap": "169.254.1.2/16"}, {"weave-tap": "0.0.0.0/0"}, [connman])
    assert finding.verdict is Verdict.WARNING
    assert "has added route 0.0.0.0/0 on weave-tap" in finding.message
    assert decided(finding.fix, "needs a reboot") == "edit"
