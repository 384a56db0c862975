from __future__ import annotations

import pytest

from tests.fakes.allocators import FakeAllocatorMesh


def test_waiting_requests_are_refused_when_the_host_turns_out_to_be_a_copy(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    mesh = FakeAllocatorMesh(1, whole="10.32.0.0/30")
    peer = mesh.add(1)
    peer.allocate("a")
    peer.allocate("b")
    waiting = peer.allocate("c")
    mesh.deliver()
    monkeypatch.setattr(peer.allocator, "_refusal", lambda: "this host is a copy")
    peer.delete("a")
    mesh.deliver()
    assert peer.answers[waiting] == "this host is a copy"
