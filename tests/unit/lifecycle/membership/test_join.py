from __future__ import annotations

import json
import socket
from collections.abc import Iterator

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi, serving
from weave_cli.base.connection_failures import SELF_CONNECTION
from weave_cli.lifecycle.membership.join import (
    AwaitedPeer,
    NotJoinedError,
    find_missing,
    resolve,
    wait_until_joined,
)
from weave_cli.router_api.report.ipam import RingEntry
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

_OURS: RingEntry = {
    "Token": "10.32.0.0",
    "Size": 1 << 20,
    "Peer": "7a:42:00:00:00:01",
    "Nickname": "host1",
    "IsKnownPeer": True,
    "Version": 1,
}


def _report(*dead_targets: str, is_divided: bool = True, pending: bool = False) -> Report:
    report = mesh_report(2, dead_targets=dead_targets, pending={(1, 2)} if pending else ())
    report["IPAM"]["Entries"] = [_OURS] if is_divided else None
    return report


def _at(*ips: str, port: int = 6783) -> AwaitedPeer:
    return AwaitedPeer(text="host2", ips=ips, port=port)


def test_this_host_itself_is_not_missing() -> None:
    report = _report("10.0.0.1:6783")
    report["Router"]["Connections"][-1].update(Error=SELF_CONNECTION.message, ErrorCode=SELF_CONNECTION.code)
    assert find_missing(report, [_at("10.0.0.1"), _at("10.0.0.2")]) == {}
    # Another host's name may have an address that this host also has.
    assert find_missing(report, [_at("10.0.0.1", "10.0.0.7")]) == {"host2": "not tried yet"}


def test_peer_counts_at_any_of_its_addresses() -> None:
    assert find_missing(_report("10.0.0.9:6783"), [_at("10.0.0.9", "10.0.0.2")]) == {}


def test_inbound_peer_counts_with_any_port() -> None:
    report = _report()
    report["Router"]["Connections"][0] |= {"Address": "10.0.0.2:47529", "Outbound": False}
    assert find_missing(report, [_at("10.0.0.2")]) == {}


@pytest.mark.parametrize(
    ("report", "peer", "reason"),
    [
        (
            _report("10.0.0.9:6783"),
            _at("10.0.0.9"),
            "dial tcp 10.0.0.9:6783: connect: connection refused, retry: never",
        ),
        (_report(), _at("10.0.0.2", port=7000), "not tried yet"),
        (_report(), _at(), "its name cannot be resolved"),
        (_report(pending=True), _at("10.0.0.2"), "TCP works, but UDP does not"),
    ],
)
def test_missing_peers_have_a_reason(report: Report, peer: AwaitedPeer, reason: str) -> None:
    assert find_missing(report, [peer]) == {"host2": reason}


def test_undivided_range_is_missing() -> None:
    report = _report(is_divided=False)
    assert find_missing(report, []) == {"the address range": "not divided yet"}
    report["IPAM"]["Paxos"] = {"Elector": True, "KnownNodes": 1, "Quorum": 2}
    assert find_missing(report, []) == {"the address range": "awaiting consensus (quorum: 2, known: 1)"}
    del report["IPAM"]
    assert find_missing(report, []) == {}


def test_peers_are_resolved_with_their_port() -> None:
    assert resolve("127.0.0.1", 6783) == AwaitedPeer(text="127.0.0.1", ips=("127.0.0.1",), port=6783)
    has_ipv6 = any(family == socket.AF_INET6 for family, *_ in socket.getaddrinfo("localhost", None))
    ips = ("127.0.0.1", "::1") if has_ipv6 else ("127.0.0.1",)
    assert resolve("localhost:7000", 6783) == AwaitedPeer(text="localhost:7000", ips=ips, port=7000)
    assert resolve("no-such-host.invalid", 6783).ips == ()


@pytest.fixture
def api() -> Iterator[CannedRouterApi]:
    with serving({"GET /report": (200, json.dumps(_report())), "GET /ring": (200, "")}) as served:
        yield served


def _wait(api: CannedRouterApi, *peers: str, limit_s: float = 30) -> FakeReporter:
    reporter = FakeReporter()
    wait_until_joined(RouterClient(api.address), peers, port=6783, limit_s=limit_s, reporter=reporter)
    return reporter


def test_wait_ends_when_all_are_connected(api: CannedRouterApi) -> None:
    _wait(api, "10.0.0.2")
    assert api.asked == 2 * [("GET /report", "")]  # the second one is for the overlay


def test_timeout_names_peer_and_reason(api: CannedRouterApi) -> None:
    api.answers["GET /report"] = (200, json.dumps(_report(pending=True)))
    with pytest.raises(NotJoinedError) as caught:
        _wait(api, "10.0.0.2", "10.0.0.3", limit_s=0.3)
    assert str(caught.value) == (
        "weave is running, but after 0.3s these are still missing:\n"
        "  10.0.0.2: TCP works, but UDP does not\n"
        "  10.0.0.3: not tried yet"
    )
    assert "UDP ports in the firewalls of that host and its provider" in caught.value.hint
    assert caught.value.exit_status == 4


def test_impossible_peer_ends_the_wait(api: CannedRouterApi) -> None:
    api.answers["GET /report"] = (200, json.dumps(_report("10.0.0.9:6783")))
    with pytest.raises(NotJoinedError, match="retry: never"):
        _wait(api, "10.0.0.9", limit_s=3600)


def test_range_is_requested_once(api: CannedRouterApi) -> None:
    api.answers["GET /report"] = (200, json.dumps(_report(is_divided=False)))
    with pytest.raises(NotJoinedError, match="the address range: not divided yet"):
        _wait(api, limit_s=0.5)
    assert [request for request, _ in api.asked].count("GET /ring") == 1


def test_unreachable_router_is_reported_as_missing() -> None:
    api = RouterClient("127.0.0.1:9")
    with pytest.raises(NotJoinedError, match="the router: not responding"):
        wait_until_joined(api, ["10.0.0.2"], port=6783, limit_s=0.1, reporter=FakeReporter())


def test_peer_that_the_router_retries_is_waited_for(api: CannedRouterApi) -> None:
    report = _report("10.0.0.9:6783")
    report["Router"]["Connections"][-1]["RetrySeconds"] = 2
    api.answers["GET /report"] = (200, json.dumps(report))
    with pytest.raises(NotJoinedError):
        _wait(api, "10.0.0.9", limit_s=0.5)
    assert len(api.asked) > 1
