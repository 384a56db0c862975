"""A mesh of ours without addresses in use adopts the ring of a Go router."""

from __future__ import annotations

import pytest

from tests.interop.conftest import MakePeer
from tests.interop.peers import start_pair, wait_for_mesh
from tests.kernel.harness.programs import eventually


@pytest.mark.parametrize("dialler", ["go", "our"])
def test_unused_pair_joins_a_go_router(make_peer: MakePeer, dialler: str) -> None:
    go, one, two = make_peer("go"), make_peer("our"), make_peer("our")
    go.start()
    first = go.allocate("c")
    start_pair(one, two)
    eventually(lambda: two.report()["IPAM"]["Entries"], two.log)
    caller, listener = (go, two) if dialler == "go" else (two, go)
    caller.connect(listener)
    wait_for_mesh(go, one, two)
    assert len({first, one.allocate("c"), two.allocate("c")}) == 3
