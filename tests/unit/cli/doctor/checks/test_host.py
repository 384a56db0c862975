from __future__ import annotations

import json
from dataclasses import replace

import pytest
from pytest_mock import MockerFixture

from tests.advice import decided
from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import CannedRouterApi
from tests.unit.cli.doctor.checks.support import list_problems, make_context, stub
from weave_cli.base.errors import HostError
from weave_cli.cli.doctor.checks import host, subnets
from weave_cli.cli.doctor.checks.host import check_kernel, check_ports, check_ranges
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.host.netlink import interfaces
from weave_cli.net.addresses import parse_cidr

_KERNEL = dict.fromkeys(("bridge", "veth", "vxlan", "tap", "rules"))


@pytest.mark.parametrize(
    ("release", "errors", "expected"),
    [
        ("6.1.0", _KERNEL, []),
        ("4.2.8-generic", _KERNEL, ["kernel.version note"]),
        ("unheard-of", _KERNEL, []),
        ("6.1.0", {"bridge": None, "vxlan": HostError("Operation not supported")}, ["kernel.vxlan failure"]),
    ],
)
def test_kernel(release: str, errors: dict[str, HostError | None], expected: list[str]) -> None:
    assert list_problems(check_kernel(release, errors)) == expected


@pytest.mark.parametrize(
    ("owner", "router_runs", "is_optional", "expected"),
    [
        (None, False, False, []),
        (None, True, False, ["ports.udp-sleeve failure"]),
        (None, True, True, ["ports.udp-sleeve note"]),
        ("router", True, False, []),
        ("kernel", True, False, []),
        ("kernel", False, False, []),
        ("nc", True, False, ["ports.udp-sleeve failure"]),
        ("nc", False, False, ["ports.udp-sleeve failure"]),
    ],
)
def test_ports(
    mocker: MockerFixture, owner: str | None, router_runs: bool, is_optional: bool, expected: list[str]
) -> None:
    port = stub(
        protocol="udp",
        port=6783,
        address=None,
        purpose="sleeve",
        remedy="",
        is_optional=is_optional,
        has_spare=False,
    )
    mocker.patch.multiple(
        host,
        list_needed_ports=lambda *_, **__: [port],
        find_listener=lambda *_: owner,
        find_owner=lambda *_: stub(pid=7) if owner in ("router", "nc") else None,
        _is_router_process=lambda *_: owner == "router",
    )
    assert (
        list_problems(check_ports(make_context() if router_runs else make_context(report=None))) == expected
    )


@pytest.mark.parametrize(
    ("taken", "expected"), [("192.0.2.1", ["ports.tcp-mesh failure"]), ("192.0.2.2", [])]
)
def test_mesh_port_is_checked_only_at_the_address_of_host(
    mocker: MockerFixture, taken: str, expected: list[str]
) -> None:
    mocker.patch.multiple(
        host,
        find_owner=lambda *_: None,
        find_listener=lambda *port: "nc" if port in (("tcp", 6783, taken), ("tcp", 6783, None)) else None,
    )
    config = stub(values=lambda _: {"--host": "192.0.2.1"})
    assert list_problems(check_ports(make_context(report=None, config=config))) == expected


@pytest.mark.parametrize(("port", "expected"), [(443, ["ports.common note"]), (6783, [])])
def test_a_port_of_a_common_service_is_a_note(mocker: MockerFixture, port: int, expected: list[str]) -> None:
    mocker.patch.multiple(host, find_owner=lambda *_: None, find_listener=lambda *_: None)
    context = make_context(report=None)
    context = replace(context, settings=replace(context.settings, port=port))
    assert list_problems(check_ports(context)) == expected


def test_ipv6_address_of_a_port_has_brackets(mocker: MockerFixture) -> None:
    mocker.patch.multiple(host, find_owner=lambda *_: None, find_listener=lambda *_: "nc")
    config = stub(values=lambda _: {"--host": "::"})
    findings = check_ports(make_context(report=None, config=config))
    assert "[::]:6783/tcp (the mesh) is taken by nc" in [finding.message for finding in findings]


def test_dns_port_is_checked_where_a_launch_would_listen(mocker: MockerFixture) -> None:
    """Without docker0, weaveDNS listens on the gateway bridge."""
    mocker.patch.object(interfaces, "find_interface_address", {"docker_gwbridge": "192.0.2.1"}.get)
    mocker.patch.multiple(
        host,
        find_owner=lambda *_: None,
        find_listener=lambda *port: "dnsmasq" if port == ("tcp", 53, "192.0.2.1") else None,
    )
    assert list_problems(check_ports(make_context(report=None))) == ["ports.tcp-weavedns failure"]


@pytest.mark.parametrize(
    ("route", "report", "expected"),
    [
        ("172.17.0.0/16", mesh_report(2), []),
        ("10.40.0.0/16", {"Router": {}}, ["ranges.routes note"]),
        ("10.40.0.0/16", mesh_report(2), ["ranges.routes warning"]),
        ("10.40.0.0/16", None, ["ranges.routes failure"]),
        ("172.17.0.0/16", mesh_report(1, dead_targets=["10.40.0.9:6783"]), ["ranges.underlay failure"]),
        ("172.17.0.0/16", mesh_report(1, dead_targets=["host9:6783", "[fe80::9%eth0]:6783"]), []),
    ],
)
def test_ranges(
    api: CannedRouterApi, mocker: MockerFixture, route: str, report: object, expected: list[str]
) -> None:
    api.answers["GET /network"] = (200, "[]")
    mocker.patch.object(subnets, "list_routes", return_value=[(parse_cidr(route), "br-0123456789ab")])
    mocker.patch.object(host, "read_info", return_value={})
    (finding,) = check_ranges(make_context(report=report))
    assert list_problems([finding]) == expected
    command, _, remark = str(finding.fix).partition("#")
    assert not command
    assert ("docker network rm 0123456789ab" in remark) == (f"the route {route}" in finding.message)


@pytest.mark.parametrize(
    ("route", "pools", "suggested"),
    [
        ("10.0.0.0/8", [], "198.18.0.0/15"),
        ("10.40.0.0/16", [], "10.64.0.0/12"),
        ("10.40.0.0/16", ["10.64.0.0/11"], "10.96.0.0/12"),
    ],
)
def test_another_range_is_a_decision_and_avoids_dockers_pools(
    api: CannedRouterApi, mocker: MockerFixture, route: str, pools: list[str], suggested: str
) -> None:
    api.answers["GET /network"] = (200, "[]")
    mocker.patch.object(subnets, "list_routes", return_value=[])
    info = {"DefaultAddressPools": [{"Base": base, "Size": 24} for base in pools]}
    mocker.patch.object(host, "read_info", return_value=info)
    peer = PeerFacts(name="", nickname="host2", skew_s=0, overlaps=((parse_cidr(route), "wg0"),))
    (finding,) = check_ranges(make_context(peers=[peer]))
    assert not finding.fix.commands
    assert "narrow it on host2" in finding.fix.comments[0].text
    assert decided(finding.fix, "discards").endswith(f"--ipalloc-range={suggested}")


def test_route_that_overlaps_with_a_shared_network_is_found(
    api: CannedRouterApi, mocker: MockerFixture
) -> None:
    row = {"key": "", "version": 1, "options": {}, "internal": False, "hosts": [], "removed": False}
    rows = [{**row, "name": "a", "subnet": "10.33.1.0/24"}, {**row, "name": "b", "subnet": "10.49.1.0/24"}]
    api.answers["GET /network"] = (200, json.dumps(rows))
    mocker.patch.object(subnets, "list_routes", return_value=[])
    assert list_problems(check_ranges(make_context(client=None))) == []
    peer = PeerFacts(name="", nickname="host2", skew_s=0, overlaps=((parse_cidr("10.49.0.0/16"), "tun0"),))
    (finding,) = check_ranges(make_context(client=None, peers=[peer]))
    assert finding.message == "network b (10.49.1.0/24) overlaps with the route 10.49.0.0/16 of host2 (tun0)"
