"""A router that is awake for one heartbeat also sends those that are due soon."""

import random
from unittest.mock import Mock

import pytest

from weave_cli.router.datapath.vxlan.paths import VxlanPaths


@pytest.mark.parametrize(("count", "are_together"), [(10, True), (11, False)])
@pytest.mark.parametrize("cause", ["timer", "socket"])
async def test_heartbeats_to_a_few_neighbours_go_out_together(count, are_together, cause):
    paths = VxlanPaths(1, source="", rng=random.Random(1), on_event=Mock(), latency=Mock())
    paths.overlays = {
        number: Mock(next_event=lambda: None, next_wake=lambda: None) for number in range(count)
    }
    if cause == "timer":
        paths._wake(0)
    else:
        paths._socket = Mock(receive=list)
        paths._on_readable()
    assert {overlay.send_heartbeat_early.called for overlay in paths.overlays.values()} == {are_together}
