"""A mesh of three routers of each kind under churn: addresses and names change, links fail and recover.

`CHURN_SECONDS` sets the duration and `CHURN_SEED` the random seed.
"""

from __future__ import annotations

import itertools
import os
import random
import time
from typing import Final

import pytest

from tests.interop.conftest import MakePeer
from tests.interop.containers import Container, exchange_by_tcp, wait_until_reachable
from tests.interop.go_version import go_version
from tests.interop.logs import find_errors
from tests.interop.names import resolve
from tests.interop.peers import Peer, logs_of, wait_for_mesh
from tests.kernel.harness.programs import eventually

_SECONDS: Final = float(os.environ.get("CHURN_SECONDS", "60"))
_SEED: Final = int(os.environ.get("CHURN_SEED", "1"))
_MAX_CUTS: Final = 3
_MAX_NAMES: Final = 40
#: Connections to Go routers survive short cuts; after a minute without heartbeats they close.
_CUT_S: Final = (2, 90)
#: Our routers close the connection over a cut link early, so that another peer relays.
_RELAYED: Final = ("although other peers reach the host", "according to other peers")


class Churn:
    """Applies random changes to the peers and tracks the expected state."""

    def __init__(self, peers: list[Peer], reserved: set[str], rng: random.Random) -> None:
        """`reserved`: addresses that stay allocated throughout the test."""
        self.reserved = reserved
        self.peers = peers
        self.rng = rng
        self.held: dict[str, tuple[Peer, str]] = {}
        self.cuts: dict[tuple[Peer, Peer], float] = {}
        self.refused = 0
        self._numbers = itertools.count(1)

    def step(self, now: float) -> None:
        """Apply one random change."""
        for pair in [pair for pair, until in self.cuts.items() if until <= now]:
            self.heal(pair)
        roll = self.rng.random()
        if roll < 0.05 and len(self.cuts) < _MAX_CUTS:
            self._cut(now)
        elif roll < 0.5 and self.held and (roll < 0.4 or len(self.held) >= _MAX_NAMES):
            self._release()
        elif len(self.held) < _MAX_NAMES:
            self._allocate()

    def addresses(self) -> set[str]:
        """Return all allocated addresses."""
        return self.reserved | {address for _, address in self.held.values()}

    def heal(self, pair: tuple[Peer, Peer]) -> None:
        """Restore the link between two peers."""
        del self.cuts[pair]
        pair[0].host.heal_from(pair[1].host)

    def _cut(self, now: float) -> None:
        pair = tuple(self.rng.sample(self.peers, 2))
        if pair not in self.cuts and pair[::-1] not in self.cuts:
            self.cuts[pair[0], pair[1]] = now + self.rng.uniform(*_CUT_S)
            pair[0].host.cut_from(pair[1].host)

    def _allocate(self) -> None:
        peer = self.rng.choice(self.peers)
        ident = f"c{next(self._numbers)}"
        status, body = peer.ask("POST", f"/ip/{ident}", timeout_s=3)
        if status != 200:
            # The peers with free space may be cut off; closing the connection cancels the request.
            self.refused += 1
            peer.ask("DELETE", f"/ip/{ident}")
            return
        address = body.partition("/")[0]
        assert address not in self.addresses(), f"{address} twice"
        self.held[ident] = peer, address
        peer.add_name(f"{ident}.weave.local", ident, address)

    def _release(self) -> None:
        ident = self.rng.choice(sorted(self.held))
        peer, address = self.held.pop(ident)
        peer.remove_name(f"{ident}.weave.local", ident, address)
        peer.release(ident)


@pytest.mark.timeout(_SECONDS + 400)
@pytest.mark.parametrize("password", ["", "correct horse"], ids=["plain", "password"])
def test_a_mixed_mesh_survives_churn(make_peer: MakePeer, password: str) -> None:
    peers = [make_peer(kind) for kind in ("go", "our", "go", "our", "go", "our")]
    peers[0].start(password=password)
    for peer in peers[1:]:
        peer.start(peers[0], password=password)
    wait_for_mesh(*peers, timeout_s=90)
    containers = [Container(peer, "ctr") for peer in peers]
    churn = Churn(peers, {one.address for one in containers}, random.Random(_SEED))
    end = time.monotonic() + _SECONDS
    while (now := time.monotonic()) < end:
        churn.step(now)
        assert not [peer.nickname for peer in peers if peer.has_died]
        time.sleep(churn.rng.uniform(0, 0.4))
    for pair in list(churn.cuts):
        churn.heal(pair)
    wait_for_mesh(*peers, timeout_s=200)
    if go_version().lists_addresses:
        allocated = [
            address for peer in peers for addresses in peer.owned().values() for address in addresses
        ]
        assert sorted(address.partition("/")[0] for address in allocated) == sorted(churn.addresses())
    for peer in peers:
        for ident, (_, address) in churn.held.items():
            name = f"{ident}.weave.local."
            eventually(
                lambda peer=peer, name=name, address=address: resolve(peer, name) == {address},  # type: ignore[misc]
                lambda: logs_of(*peers),
                60,
            )
    for one, other in itertools.combinations(containers, 2):
        wait_until_reachable(one, other)
    exchange_by_tcp(containers[0], containers[1], 1_000_000)
    assert not [error for error in find_errors(peers) if not error.endswith(_RELAYED)]
