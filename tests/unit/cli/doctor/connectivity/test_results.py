from __future__ import annotations

from dataclasses import replace
from typing import get_args

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.cli.doctor.connectivity.actions import format_results
from weave_cli.cli.doctor.connectivity.results import (
    DOCTOR,
    Evidence,
    Loss,
    Probe,
    ProbeResult,
    RouterLink,
    TargetResult,
    diagnose,
    find_notice,
    judge_by_heartbeats,
)
from weave_cli.diagnosis.host_states import Host, HostCondition
from weave_cli.router_api.report.mesh import FallbackCode

_UP = RouterLink(state="established", overlay="vxlan")
_FINE = Evidence(arp=True, local_passed=True, link=_UP, received={"arp": 1, "icmp": 3, "udp": 3, "tcp": 3})


def probes(*failed: str) -> tuple[ProbeResult, ...]:
    return tuple(ProbeResult(probe=name, passed=name not in failed, detail="x") for name in get_args(Probe))


def leg(host: str, failed: str, evidence: Evidence) -> str | None:
    loss = diagnose(host, probes(*failed.split()), evidence)
    return None if loss is None else loss.leg


_ALL = "address udp tcp mtu multicast"


@pytest.mark.parametrize(
    ("failed", "evidence", "expected"),
    [
        ("", _FINE, None),
        ("name", _FINE, "dns"),
        (_ALL, replace(_FINE, arp=False), "container-bridge"),
        (_ALL, _FINE, "container-bridge"),
        ("mtu", _FINE, "container-bridge"),
        ("multicast name", _FINE, "container-bridge"),
    ],
)
def test_leg_between_containers_of_this_host(failed: str, evidence: Evidence, expected: str | None) -> None:
    assert leg("", failed, evidence) == expected


@pytest.mark.parametrize(
    ("failed", "evidence", "expected"),
    [
        ("", _FINE, None),
        ("name", _FINE, "dns"),
        (_ALL, replace(_FINE, local_passed=False), "container-bridge"),
        (_ALL, replace(_FINE, link=RouterLink(state="failed", overlay=None)), "router-router"),
        (_ALL, replace(_FINE, link=RouterLink(state="established", overlay=None)), "router-router"),
        (_ALL, replace(_FINE, received=None), "peer-router"),
        (_ALL, replace(_FINE, arp=False, received={}), "router-router"),
        (_ALL, replace(_FINE, link=None, arp=False, received={}), "router-router"),
        (_ALL, replace(_FINE, arp=False, received={"arp": 3}), "router-router"),
        (_ALL, replace(_FINE, received={"arp": 1}), "peer-bridge"),
        ("tcp", _FINE, "peer-bridge"),
        ("mtu", _FINE, "router-router"),
        ("multicast", _FINE, "router-router"),
    ],
)
def test_leg_to_another_host(failed: str, evidence: Evidence, expected: str | None) -> None:
    assert leg("host2", failed, evidence) == expected


@pytest.mark.parametrize(("overlay", "cause"), [(None, "no UDP packets"), ("sleeve", "none of our packets")])
def test_a_missing_wireguard_is_not_blamed_for_a_loss(overlay, cause) -> None:
    link = replace(_UP, overlay=overlay, reason="no WireGuard", fallback_code=FallbackCode.NO_WIREGUARD)
    loss = diagnose("host2", probes(*_ALL.split()), replace(_FINE, link=link, arp=False, received={}))
    assert cause in loss.reason and "WireGuard" not in loss.reason


def test_reason_names_the_host_and_why_vxlan_is_not_used() -> None:
    link = RouterLink(state="established", overlay="sleeve", reason="no heartbeats through UDP port 6784")
    loss = diagnose("host2", probes("multicast"), replace(_FINE, link=link))
    assert loss is not None
    assert "host2" in loss.reason and "UDP port 6784" in loss.reason


@pytest.mark.parametrize(
    ("link", "has_notice"),
    [
        (None, False),
        (_UP, False),
        (RouterLink(state="established", overlay="sleeve", reason="no heartbeats"), True),
        (
            RouterLink(
                state="established", overlay="sleeve", reason="x", fallback_code=FallbackCode.NOT_OFFERED
            ),
            False,
        ),
    ],
)
def test_slow_path_is_reported_unless_it_is_the_only_one(link: RouterLink | None, has_notice: bool) -> None:
    assert bool(find_notice(link)) == has_notice


def test_results_are_formatted() -> None:
    fine = TargetResult(host="", address="10.32.0.2", probes=probes()[:1])
    broken = TargetResult(
        host="host2",
        address="10.40.0.0",
        probes=probes("udp")[1:2],
        loss=Loss(leg="peer-bridge", reason="dropped", fix=DOCTOR),
    )
    assert list(format_results([fine, broken])) == [
        "this host at 10.32.0.2",
        "  ok     address   x",
        "host2 at 10.40.0.0",
        "  FAILED udp       x",
        "  lost at peer-bridge: dropped",
        "  check: weave doctor",
        "1 of 2 FAILED",
    ]


@pytest.mark.parametrize("has_ipv6", [False, True])
def test_the_advice_on_lost_large_packets_respects_the_minimum_of_ipv6(has_ipv6: bool) -> None:
    evidence = replace(
        _FINE, router={**mesh_report(2)["Router"], "Mtu": {"HasIpv6": has_ipv6, "Value": 1450}}
    )
    loss = diagnose("host2", probes("mtu"), evidence)
    assert ("try less" in str(loss.fix)) is not has_ipv6


@pytest.mark.parametrize(
    ("state", "path", "verdict"),
    [
        (HostCondition.OK, "wireguard", "all 1 ok"),
        (HostCondition.SLOW, "sleeve", "all 1 ok"),
        (HostCondition.CONNECTING, "via relay", "all 1 ok"),
        (
            HostCondition.CONNECTING,
            "",
            "1 of 1 FAILED",
        ),  # where UDP is blocked, each new attempt starts like this
        (HostCondition.NOT_RESPONDING, "", "1 of 1 FAILED"),
        (None, "", "1 of 1 FAILED"),
    ],
)
def test_a_limited_host_passes_if_heartbeats_do(state: HostCondition | None, path: str, verdict: str) -> None:
    result = judge_by_heartbeats("home", state and Host(key="", label="home", state=state, path=path))
    _, explanation, *_, summary = format_results([result])
    assert "not tested: it has --only-networks" in explanation
    assert (summary, result.notice) == (verdict, "")
