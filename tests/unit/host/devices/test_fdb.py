from __future__ import annotations

from weave_cli.host.devices.fdb import FdbChange, PresentEntry, plan_changes
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding
from weave_cli.router.datapath.vxlan.forwarding import RELAY_MAC

FLOOD_2 = FdbEntry(FLOOD_MAC, "10.0.0.2")
FLOOD_3 = FdbEntry(FLOOD_MAC, "10.0.0.3")
BEAT_2 = FdbEntry("0a:00:00:00:00:02", "10.0.0.2")


def ours(*entries: FdbEntry) -> list[PresentEntry]:
    return [PresentEntry(entry, is_ours=True) for entry in entries]


def forwarding(*entries: FdbEntry, carried: tuple[str, ...] = (), heard: tuple[str, ...] = ()) -> Forwarding:
    return Forwarding(entries=frozenset(entries), carried=frozenset(carried), heard=frozenset(heard))


def test_missing_entries_are_added() -> None:
    relay = FdbEntry(RELAY_MAC, "10.0.0.3")
    assert plan_changes([], forwarding(FLOOD_2, FLOOD_3, BEAT_2, relay)) == [
        FdbChange("append", FLOOD_2),
        FdbChange("append", FLOOD_3),
        FdbChange("append", relay),
        FdbChange("replace", BEAT_2),
    ]


def test_correct_entries_need_no_change() -> None:
    learned = PresentEntry(FdbEntry("02:00:00:00:00:07", "10.0.0.2"), is_ours=False)
    wanted = forwarding(FLOOD_2, BEAT_2, carried=("10.0.0.2",))
    assert plan_changes([*ours(FLOOD_2, BEAT_2), learned], wanted) == []


def test_learned_entries_are_removed_with_their_host() -> None:
    learned = FdbEntry("02:00:00:00:00:07", "10.0.0.2")
    present = [*ours(FLOOD_2, FLOOD_3), PresentEntry(learned, is_ours=False)]
    assert plan_changes(present, forwarding(FLOOD_3, carried=("10.0.0.3",))) == [
        FdbChange("del", FLOOD_2),
        FdbChange("del", learned),
    ]


def test_only_heartbeat_entries_are_kept_for_a_host_reached_by_sleeve() -> None:
    container = PresentEntry(FdbEntry("02:00:00:00:00:07", "10.0.0.2"), is_ours=False)
    heartbeat = PresentEntry(FdbEntry("02:00:00:00:00:08", "10.9.0.2"), is_ours=False)
    wanted = forwarding(BEAT_2, heard=("02:00:00:00:00:08",))
    assert plan_changes([*ours(BEAT_2), container, heartbeat], wanted) == [FdbChange("del", container.entry)]


def test_moved_neighbour_is_updated_in_one_step() -> None:
    moved = FdbEntry(BEAT_2.mac, "10.0.0.9")
    assert plan_changes(ours(BEAT_2), forwarding(moved)) == [FdbChange("replace", moved)]
