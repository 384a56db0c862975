"""Fixtures of the interop tier: an underlay, and peers of both kinds.

Each Go router runs in its own PID namespace, where it cannot find and claim the addresses of other
containers. Version 2.8.1 does not start on a kernel without dummy devices, unless you replace its one
temporary dummy with a veth.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.interop.peers import KINDS, Peer
from tests.kernel.harness.namespaces import Underlay

MakePeer = Callable[[str], Peer]


@pytest.fixture
def underlay() -> Iterator[Underlay]:
    created = Underlay()
    yield created
    created.close()


@pytest.fixture
def make_peer(underlay: Underlay, tmp_path: Path) -> Iterator[MakePeer]:
    """Create `go` or `our` peers, each on its own host. Fails if a peer exited unexpectedly."""
    created: list[Peer] = []

    def make(kind: str) -> Peer:
        created.append(KINDS[kind](underlay.host(), tmp_path))
        return created[-1]

    yield make
    died = [peer.log() for peer in created if peer.has_died]
    for peer in created:
        if peer.is_running:
            peer.kill()
    assert not died, died
