"""Status and doctor never advise an MTU that IPv6 cannot have."""

import pytest

from tests.advice import decided
from tests.fakes.mesh_reports import mesh_report
from tests.unit.cli.doctor.checks.support import list_problems
from weave_cli.cli.doctor.checks.mtu import check_own_mtu
from weave_cli.diagnosis.advice import advise_on_slowdown
from weave_cli.diagnosis.host_states import HostCondition, list_hosts
from weave_cli.diagnosis.mesh import check_connections
from weave_cli.router_api.report.mesh import FallbackCode
from weave_cli.router_api.report.mtu import MtuReport


def make_report(mtu, *, has_ipv6, is_explicit=False):
    """Two hosts whose path allows an MTU of 1230."""
    report = mesh_report(2)
    report["Router"]["Connections"][0]["Attrs"] = {"name": "vxlan", "mtu": mtu, "path_mtu": 1230}
    report["Router"]["Mtu"] = MtuReport(
        Value=mtu,
        IsExplicit=is_explicit,
        Uplink=1450,
        HasIpv6=has_ipv6,
        LoweredFor="",
        KeptBy=[],
        Mismatches=[],
    )
    return report


@pytest.mark.parametrize(("has_ipv6", "is_explicit"), [(True, True), (True, False), (False, False)])
def test_fragments_at_the_minimum_are_only_a_note(has_ipv6, is_explicit):
    report = make_report(1280, has_ipv6=has_ipv6, is_explicit=is_explicit)
    (host,) = list_hosts(report)
    assert (host.state, str(host.fix)) == (HostCondition.OK, "")
    assert "are fragmented" in host.note
    findings = [*check_connections(report["Router"]), check_own_mtu(report["Router"], 1280, 1280)]
    assert list_problems(findings) == ["connections.mtu note", "connections.own-mtu note"]


def test_a_higher_mtu_is_lowered_only_to_the_minimum():
    report = make_report(1400, has_ipv6=True)
    findings = [*check_connections(report["Router"]), check_own_mtu(report["Router"], 1400, 1280)]
    fixes = [str(each.fix) for each in (*list_hosts(report), *findings) if each.fix]
    assert [decided(fix).split()[0] for fix in fixes] == 3 * ["WEAVE_MTU=1280"]


def test_with_an_explicit_mtu_and_no_ipv6_that_of_the_path_is_advised():
    (host,) = list_hosts(make_report(1280, has_ipv6=False, is_explicit=True))
    assert (host.state, decided(host.fix).split()[0]) == (HostCondition.SLOW, "WEAVE_MTU=1230")


def test_lost_fragments_at_the_minimum_must_be_let_through():
    fallback = {"Overlay": "vxlan", "Reason": "", "Code": FallbackCode.BLACK_HOLE}
    assert "let IP fragments pass" in str(
        advise_on_slowdown(fallback, make_report(1280, has_ipv6=True)["Router"])
    )
