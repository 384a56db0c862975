"""A mesh of many routers that are all launched with only the first as their peer."""

from __future__ import annotations

import json
import time
from collections.abc import Callable

import pytest

from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router

#: Enough for heartbeats to slow down.
_COUNT = 13


@pytest.mark.night
def test_full_mesh_forms_and_notices_a_blocked_port(router: Callable[..., Router]) -> None:
    first, *others = [router() for _ in range(_COUNT)]
    first.start()
    for peer in others:
        peer.start(first.host.address)
    all_links = f"{_COUNT} (with {_COUNT * (_COUNT - 1)} established connections)"
    routers = (first, *others)
    eventually(
        lambda: all(all_links in peer.ask("GET", "/status")[1] for peer in routers),
        lambda: "\n".join(f"{peer.ask('GET', '/status/peers')[1]}\n{peer.log()}" for peer in routers),
        timeout_s=120,
    )

    last = others[-1]

    def count(text: str) -> int:
        return last.ask("GET", "/status/connections")[1].count(text)

    def count_sent() -> int:
        (device,) = json.loads(last.host.run("ip -j -s link show weave-vxlan"))
        return int(device["stats64"]["tx"]["packets"])

    def is_idle() -> bool:
        """The broadcasts of a new host count as traffic, and paths with traffic are checked every second."""
        before = count_sent()
        time.sleep(8)
        return count_sent() - before < _COUNT

    eventually(lambda: count(" established vxlan ") == _COUNT - 1, last.log, timeout_s=60)
    eventually(is_idle, last.log, timeout_s=120)
    last.host.block_udp(6784)
    eventually(lambda: count(" established sleeve ") == _COUNT - 1, last.log, timeout_s=90)
    assert "is the port blocked" in last.log()
