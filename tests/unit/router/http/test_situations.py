"""The allocator's status matches Go's while two hosts elect, share space, lose each other and leave."""

from __future__ import annotations

import json
from typing import Any

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakePeer
from tests.fakes.mesh_reports import mesh_report
from tests.vectors.load import load
from weave_cli.base.peer_names import format_peer_name
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.http import status_text
from weave_cli.router.ipam.reporting import report_addresses
from weave_cli.router_api.report.reports import Report

SITUATIONS: list[dict[str, Any]] = load("http-samples-situations")["vectors"]


def report_of(peer: FakePeer) -> Report:
    """A report of which only the allocator's part is real."""
    report = mesh_report(1)
    report["Router"]["Name"] = format_peer_name(peer.name)
    report["IPAM"] = report_addresses(peer.allocator)
    return report


def allocator_block(page: str) -> str:
    """The part of the page `/status` that describes the allocator."""
    _, _, rest = page.partition("        Service: ipam\n")
    return rest.partition("\n\n")[0].rstrip("\n")


def request(peer: FakePeer, sample: dict[str, Any]) -> str | None:
    """The body of the response; None without a response, and for pages that are not about addresses."""
    mesh, path = peer.mesh, sample["path"]
    match sample["method"], path.strip("/").split("/"):
        case "GET", ["status"]:
            return allocator_block(status_text.overview(report_of(peer)))
        case "GET", ["status", "ipam"]:
            return status_text.ipam(report_of(peer))
        case "GET", [report] if report.startswith("report?format="):
            return json.dumps(report_addresses(peer.allocator), separators=(",", ":"))
        case "POST", ["ip", ident]:
            number = peer.allocate(ident)
            mesh.wait(1)
            return None if number not in peer.answers else str(peer.answers[number])
        case "PUT", ["ip", ident, address, prefix_len]:
            number = peer.claim(ident, f"{address}/{prefix_len}")
            mesh.wait(1)
            response = peer.answers[number]
            return f"{response}\n" if isinstance(response, str) else ""
        case "DELETE", ["peer", other]:
            return f"{peer.take_over(other)} IPs taken over from {other}\n"
        case "DELETE", ["peer"]:
            peer.leave()
            mesh.deliver()
            return ""
    return None


def expected(sample: dict[str, Any]) -> str | None:
    if sample["path"] == "/status":
        return allocator_block(sample["body"])
    body: str | None = sample.get("body")
    return body


def play(peer: FakePeer, situation: dict[str, Any]) -> int:
    """Replay the recorded requests; return how many responses were compared."""
    compared = 0
    for sample in situation["requests"]:
        if sample["path"] in ("/status/connections", "/status/targets"):
            continue
        assert request(peer, sample) == expected(sample), sample["path"]
        compared += 1
    return compared


def test_two_hosts_are_shown_as_the_go_routers_show_them() -> None:
    alone, joined, at_second, after_kill = SITUATIONS
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/12")
    first = mesh.add(1, IpamInit(peer_count=3))
    compared = play(first, alone)
    (abandoned,) = first.allocator.view().pending_allocations
    first.do(lambda allocator: allocator.cancel(abandoned.request))
    second = mesh.add(2, IpamInit(peer_count=3))
    mesh.wait(6)
    compared += play(first, joined)
    compared += play(second, at_second)
    mesh.gossip()
    del mesh.peers[first.name]
    compared += play(second, after_kill)
    assert compared == 23


@pytest.mark.parametrize("has_request", [False, True])
def test_isolated_observer_is_priming_after_a_request(has_request: bool) -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/12")
    observer = mesh.add(1, IpamInit(is_observer=True))
    if has_request:
        observer.allocate("c1")
    page = allocator_block(status_text.overview(report_of(observer)))
    assert page.startswith("         Status: priming\n" if has_request else "         Status: idle\n")
    ipam = report_addresses(observer.allocator)
    assert ipam["Paxos"] == ({"Elector": False, "KnownNodes": 0, "Quorum": 0} if has_request else None)
    assert ipam["PendingAllocates"] == (["c1 10.32.0.0/12"] if has_request else None)


def test_exhausted_range_lists_pending_allocations() -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/30")
    peer = mesh.add(1)
    for ident in ("c1", "c2", "c3"):
        peer.allocate(ident)
    ipam = report_addresses(peer.allocator)
    assert ipam["PendingAllocates"] == ["c3 10.32.0.0/30"]
    page = allocator_block(status_text.overview(report_of(peer)))
    assert page.startswith("         Status: waiting for IP(s) to become available\n")


def test_entry_that_wraps_is_shown_as_two_in_the_order_of_addresses() -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/30")
    first, second = mesh.add(1), mesh.add(2)
    first.wait_for_ring()
    mesh.gossip()
    second.claim("c", "10.32.0.0/30")
    mesh.gossip()
    del mesh.peers[second.name]
    entries = report_addresses(first.allocator)["Entries"] or []
    assert [(entry["Token"], entry["Size"], entry["IsKnownPeer"]) for entry in entries] == [
        ("10.32.0.0", 1, False),
        ("10.32.0.1", 3, True),
    ]
