"""Four routers in a line, each of which reaches only its neighbours.

1 --- 2 --- 3 --- 4
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.interop.containers import Container, exchange_by_tcp, wait_until_reachable
from tests.interop.names import wait_for_name
from tests.interop.peers import OurPeer, Peer, logs_of
from tests.kernel.harness.chains import chain
from tests.kernel.harness.namespaces import Underlay, udp_socket
from tests.kernel.harness.programs import eventually

_RANGE = "10.32.0.0/26"
_WEB = "web.weave.local."


@pytest.fixture(params=[("--no-discovery",), ()], ids=["no discovery", "discovery"])
def line(request: pytest.FixtureRequest, underlay: Underlay, tmp_path: Path) -> Iterator[list[OurPeer]]:
    peers = [OurPeer(host, tmp_path) for host in chain(underlay, 4)]
    try:
        for before, peer in zip([None, *peers], peers, strict=False):
            peer.start(*([before] if before else []), address_range=_RANGE, options=request.param)
        wait_for_all(peers)
        yield peers
    finally:
        for peer in peers:
            if peer.is_running:
                peer.kill()


def wait_for_all(peers: list[OurPeer]) -> None:
    """Wait until every peer knows all others, and all links are established."""
    names = {peer.name for peer in peers}

    def is_complete() -> bool:
        return all(peer.known_peers() == names for peer in peers) and all(
            one.is_connected_to(other) for one, other in itertools.pairwise(peers)
        )

    eventually(is_complete, lambda: logs_of(*peers), 60)


def next_hops(peer: Peer) -> dict[str, str]:
    """Destination and next hop of frames."""
    return {route["Dest"]: route["Via"] for route in peer.report()["Router"]["UnicastRoutes"]}


def test_frames_names_and_addresses_go_end_to_end(line: list[OurPeer]) -> None:
    """One test, because starting four routers takes most of its time."""
    check_frames(line)
    check_routes_names_and_addresses(line)


def check_routes_names_and_addresses(line: list[OurPeer]) -> None:
    one, two, three, four = line
    assert [peer.established_with() for peer in line] == [
        {two.name},
        {one.name, three.name},
        {two.name, four.name},
        {three.name},
    ]
    no_hop = "00:00:00:00:00:00"
    eventually(
        lambda: (
            next_hops(one)
            == {one.name: no_hop, two.name: two.name, three.name: two.name, four.name: two.name}
        ),
        lambda: logs_of(*line),
    )
    four.add_name(_WEB, "c4", "10.32.0.9")
    wait_for_name(one, _WEB, {"10.32.0.9"}, *line)
    one.add_name(_WEB, "c1", "10.32.0.8")
    wait_for_name(four, _WEB, {"10.32.0.8", "10.32.0.9"}, *line)
    four.remove_name(_WEB, "c4", "10.32.0.9")
    wait_for_name(one, _WEB, {"10.32.0.8"}, *line)
    # More than the two ends own, so they must request space from each other and from the hosts between.
    allocated = [peer.allocate(f"extra{count}") for count in range(25) for peer in (one, four)]
    assert len(set(allocated)) == len(allocated)


def test_last_peer_is_forgotten_while_its_relay_is_down_and_comes_back(line: list[OurPeer]) -> None:
    one, two, three, four = line
    four.add_name(_WEB, "c4", "10.32.0.9")
    wait_for_name(one, _WEB, {"10.32.0.9"}, *line)
    kept = four.allocate("kept")
    three.kill()
    eventually(lambda: one.known_peers() == {one.name, two.name}, lambda: logs_of(one, two))
    wait_for_name(one, _WEB, set(), one, two)
    three.start(two, address_range=_RANGE)
    wait_for_all(line)
    wait_for_name(one, _WEB, {"10.32.0.9"}, *line)
    assert four.allocate("kept") == kept
    assert one.allocate("new") != kept


def check_frames(line: list[OurPeer]) -> None:
    """Unicast frames reach every container, and broadcasts arrive exactly once."""
    containers = [Container(peer, f"c{number}") for number, peer in enumerate(line, 1)]
    first, last = containers[0], containers[-1]
    for one in containers:
        for other in containers:
            if one is not other:
                wait_until_reachable(one, other)
    exchange_by_tcp(first, last, 2_000_000)
    inboxes = [udp_socket(container.namespace, port=5555) for container in containers]
    try:
        for index, inbox in enumerate(inboxes):
            inbox.sendto(b"all %d" % index, ("10.32.0.63", 5555))
        for inbox in inboxes:
            # Each container gets its own broadcast from its own kernel.
            received = sorted(inbox.recv(100) for _ in inboxes)
            assert received == [b"all %d" % number for number in range(len(inboxes))]
        for inbox in inboxes:
            inbox.settimeout(0.5)
            with pytest.raises(TimeoutError):
                inbox.recv(100)
    finally:
        for inbox in inboxes:
            inbox.close()
