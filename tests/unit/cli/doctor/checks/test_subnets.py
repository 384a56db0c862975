from __future__ import annotations

import pytest
from pytest_mock import MockerFixture

from tests.unit.cli.doctor.checks.support import list_problems, stub
from weave_cli.cli.doctor.checks import subnets
from weave_cli.cli.doctor.checks.subnets import HostRoute, check_subnets
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router_api.shared_networks import NetworkEntry

_RANGE = parse_cidr("10.32.0.0/12")
_BRIDGES = [{"Id": "0123456789abcdef", "Name": "blog", "Driver": "bridge"}]


def _make_entry(subnet: str, *, is_excluded: bool = False) -> NetworkEntry:
    return NetworkEntry("proxy", "name:proxy", Definition(version=1, subnet=subnet), is_excluded=is_excluded)


@pytest.mark.parametrize(
    ("host", "device", "seen", "why", "fix"),
    [
        ("this host", "br-0123456789ab", "network blog", "on both", "docker network rm blog"),
        ("host2", "br-0123456789ab", "network 0123456789ab", "on both", "On host2, run: docker network rm"),
        ("host2", "docker_gwbridge", "docker_gwbridge", "cannot start there", "on host2, run: docker"),
        ("this host", "docker0", "default bridge", "weaveDNS", "run: weave network rm proxy"),
        ("this host", "tun0", "the route", "behind that route", "run: weave network rm proxy"),
    ],
)
def test_the_consequence_depends_on_the_device(
    mocker: MockerFixture, host: str, device: str, seen: str, why: str, fix: str
) -> None:
    mocker.patch.multiple(subnets, list_network_rows=lambda _: _BRIDGES, read_info=lambda _: {})
    network = _make_entry("198.18.1.0/24")
    (finding,) = check_subnets(
        stub(), [network], _RANGE, [HostRoute(host, parse_cidr("198.18.0.0/16"), device)]
    )
    assert list_problems([finding]) == ["ranges.routes warning"]
    assert seen in finding.message and why in finding.why and fix in str(finding.fix)


@pytest.mark.parametrize(
    ("pool", "subnet", "is_noted"),
    [
        ("", "172.18.0.0/16", True),
        ("", "192.168.250.0/24", True),
        ("", "10.48.0.0/24", False),
        ("10.48.0.0/16", "10.48.3.0/24", True),
        ("10.0.0.0/8", "10.48.3.0/24", False),
        ("10.0.0.0/8", "172.18.0.0/16", False),
    ],
)
def test_only_subnets_that_docker_takes_soon_are_noted(
    mocker: MockerFixture, pool: str, subnet: str, is_noted: bool
) -> None:
    info = {"DefaultAddressPools": [{"Base": pool, "Size": 24}] if pool else None}
    mocker.patch.multiple(subnets, list_network_rows=lambda _: [], read_info=lambda _: info)
    findings = check_subnets(stub(), [_make_entry(subnet)], _RANGE, [])
    assert list_problems(findings) == ["ranges.pools note"] * is_noted


def test_a_network_outside_only_networks_is_no_reason_to_remove_a_bridge(mocker: MockerFixture) -> None:
    mocker.patch.multiple(subnets, list_network_rows=lambda _: _BRIDGES, read_info=lambda _: {})
    routes = [HostRoute("this host", parse_cidr("172.18.0.0/16"), "br-0123456789ab")]
    assert not list(check_subnets(stub(), [_make_entry("172.18.0.0/16", is_excluded=True)], _RANGE, routes))


def test_one_route_is_one_finding_however_many_networks_it_covers() -> None:
    networks = [
        NetworkEntry(name, f"name:{name}", Definition(version=1, subnet=f"198.18.{number}.0/24"))
        for number, name in enumerate(("blog", "shop", "wiki"))
    ]
    routes = [HostRoute(host, parse_cidr("198.18.0.0/16"), "tun0") for host in ("host2", "host3")]
    first, second = check_subnets(None, networks, _RANGE, routes)
    assert first.message.endswith("of host2 (tun0); the same applies to shop, wiki")
    assert "host3" in second.message
