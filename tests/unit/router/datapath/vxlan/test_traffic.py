"""Which paths are checked, given the forwarding entries that were used."""

from __future__ import annotations

import pytest

from tests.unit.router.datapath.vxlan.pairs import neighbour
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry
from weave_cli.router.datapath.overlay.device_macs import heartbeat_mac, overlay_mac
from weave_cli.router.datapath.vxlan.traffic import POLL_S, PathSelector

NEIGHBOURS = {number: neighbour(number) for number in range(1, 101)}
TO_HOST7 = FdbEntry("02:00:00:00:00:01", "10.0.0.7")


def test_frames_of_containers_count_but_heartbeats_do_not() -> None:
    heartbeats = [FdbEntry(mac(NEIGHBOURS[2].name), "10.0.0.2") for mac in (overlay_mac, heartbeat_mac)]
    unknown_host = FdbEntry("02:00:00:00:00:02", "10.9.9.9")
    assert PathSelector().select([*heartbeats, TO_HOST7, unknown_host], NEIGHBOURS, 0) == [7]


@pytest.mark.parametrize(("count", "checks"), [(100, [100, 100, 100]), (200, [200, 1, 200])])
def test_broadcasts_check_all_paths_at_every_poll_unless_there_are_too_many(
    count: int, checks: list[int]
) -> None:
    neighbours = {number: neighbour(number) for number in range(1, count + 1)}
    used = [TO_HOST7, *(FdbEntry(FLOOD_MAC, end.address) for end in neighbours.values())]
    selector = PathSelector()
    assert [len(selector.select(used, neighbours, poll * POLL_S)) for poll in range(3)] == checks
