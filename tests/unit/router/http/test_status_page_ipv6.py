"""The web page's data with IPv6 addresses."""

from __future__ import annotations

from tests.fakes.mesh_reports import mesh_report, name_of
from weave_cli.base.constants import IPV6_OPTION
from weave_cli.net.addresses import parse_any_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.http.status_page import make_overview
from weave_cli.router_api.shared_networks import NetworkEntry


def test_addresses_of_both_families_are_listed_with_their_network() -> None:
    expected = {
        "10.32.0.1": "weave",
        "fd00:1::5": "weave",
        "fd00:9::ea7e:a21:1": "weave",  # derived from 10.33.0.1
        "fd00:2::5": "shop",
        "2001:db8::7": "",
    }
    report = mesh_report(1)
    report["DNS"] = {"Domain": "weave.local.", "Upstream": [], "Address": "", "TTL": 1, "Entries": None}
    report["DNS"]["Entries"] = [
        {
            "Hostname": "web.weave.local.",
            "Origin": name_of(1),
            "ContainerID": "ab" * 32,
            "Address": address,
            "Version": 0,
            "Tombstone": 0,
        }
        for address in expected
    ]
    networks = [
        NetworkEntry(name, "", Definition(version=1, subnet=subnet, options=((IPV6_OPTION, subnet6),)))
        for name, subnet, subnet6 in (("shop", "10.48.0.0/24", "fd00:2::/64"), ("bad", "10.48.1.0/24", "?"))
    ]
    (host,) = make_overview(report, networks, parse_any_cidr("fd00:1::/64"))["hosts"]
    assert {entry["address"]: entry["network"] for entry in host["containers"]} == expected
