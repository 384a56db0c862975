from __future__ import annotations

import random
from collections.abc import Collection

import pytest

from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.dialling.connection_maker import Discovery
from weave_cli.router.mesh.dialling.direct_targets import DirectTargets
from weave_cli.router.mesh.dialling.schedule import DialPlan, DirectTarget, Targets
from weave_cli.router.mesh.local_peer import LocalConnection, LocalPeer
from weave_cli.router.mesh.outbox import Outbox
from weave_cli.router.mesh.peers import Peer, PeerTable, TopologyLink

A = "10.0.0.1:6783"
B = "10.0.0.2:6783"
REFUSED = Failure("refused", FailureCode.CONNECTION_REFUSED)
NO_PEERS = frozenset[PeerName]()


@pytest.fixture
def targets() -> Targets:
    return Targets(random.Random(0))


def due(
    targets: Targets,
    now: float,
    wanted: Collection[str] = (A,),
    *,
    direct: Collection[str] = (),
    connected: Collection[PeerName] = NO_PEERS,
    deferred: Collection[str] = (),
    missing: int = 0,
) -> list[str]:
    plan = DialPlan(wanted=wanted, direct=direct, deferred=deferred, missing_connections=missing)
    return targets.due(plan, connected.__contains__, now)


def local(remote: int, address: str, *, outbound: bool) -> LocalConnection:
    return LocalConnection(
        conn_id=remote,
        remote=PeerName(remote),
        remote_uid=1,
        address=address,
        outbound=outbound,
        uid=1,
        outbox=Outbox(PeerName(1), lambda: None),
    )


def test_new_target_is_dialled_once(targets: Targets) -> None:
    assert due(targets, 5) == [A]
    assert due(targets, 6) == []
    assert [status.state for status in targets.statuses()] == ["connecting"]
    assert targets.next_try is None


def test_deferred_targets_are_dialled_later(targets: Targets) -> None:
    assert due(targets, 5, (A, B), deferred={A}) == [B]
    assert 7 <= (targets.next_try or 0) <= 9.2
    assert due(targets, 9.3, (A, B), deferred={A}) == [A]


def test_host_with_another_password_is_dialled_every_few_seconds(targets: Targets) -> None:
    now = 0.0
    for _ in range(20):
        assert due(targets, now) == [A]
        targets.failed(
            A,
            Failure(
                "Unable to decrypt TCP msg: the password of the peer is not ours", FailureCode.WRONG_PASSWORD
            ),
            now,
        )
        assert due(targets, now) == []
        wait = (targets.next_try or 0) - now
        assert wait <= 15
        now += wait


def test_retry_interval_grows_to_a_minute(targets: Targets) -> None:
    now, interval = 0.0, 2.0
    for _ in range(20):
        assert due(targets, now) == [A]
        targets.failed(A, REFUSED, now)
        assert due(targets, now) == []
        wait = (targets.next_try or 0) - now
        assert interval / 2 <= wait <= interval * 1.5
        interval = min(interval * 1.5, 60)
        now += wait
    assert interval == 60


def test_status_has_state_error_and_next_try(targets: Targets) -> None:
    due(targets, 0)
    targets.failed(A, REFUSED, 0)
    due(targets, 0)
    (status,) = targets.statuses()
    assert (status.address, status.state, str(status.failure)) == (A, "failed", "refused")
    assert status.next_try == targets.next_try
    assert due(targets, 10) == [A]
    (status,) = targets.statuses()
    assert (status.state, str(status.failure), status.next_try) == ("retrying", "refused", None)
    targets.connected(A, PeerName(2), 0.0)
    assert targets.statuses() == ()


def test_stable_connection_is_redialled_at_once(targets: Targets) -> None:
    due(targets, 0)
    targets.failed(A, REFUSED, 0)
    due(targets, 10)
    targets.connected(A, PeerName(2), 0.0)
    targets.ended(A, Failure("reset"), 31)
    assert due(targets, 31) == [A]
    targets.failed(A, REFUSED, 31)
    due(targets, 31)
    assert (targets.next_try or 0) <= 31 + 3


def test_host_that_was_connected_is_dialled_often_for_a_minute(targets: Targets) -> None:
    due(targets, 0)
    targets.connected(A, PeerName(2), 0.0)
    targets.ended(A, Failure("reset"), 100)
    now, waits = 100.0, dict[float, float]()
    while now < 300:
        assert due(targets, now) == [A]
        targets.failed(A, REFUSED, now)
        due(targets, now)
        waits[now] = (targets.next_try or 0) - now
        now += waits[now]
    assert max(wait for at, wait in waits.items() if at <= 160) <= 3
    assert max(waits.values()) > 10


def test_short_connection_counts_as_a_failure(targets: Targets) -> None:
    due(targets, 0)
    targets.connected(A, PeerName(2), 0.0)
    targets.ended(A, Failure("reset"), 20)
    assert due(targets, 20) == []
    assert 21 <= (targets.next_try or 0) <= 23


def test_unwanted_target_is_forgotten_unless_direct(targets: Targets) -> None:
    due(targets, 0, (A, B))
    for address in (A, B):
        targets.failed(address, REFUSED, 0)
    due(targets, 0, (), direct=(A,))
    assert targets.statuses() == ()
    assert due(targets, 0.5, (A, B), direct=(A,)) == [B]
    assert [(status.address, status.state) for status in targets.statuses()] == [
        (A, "failed"),
        (B, "connecting"),
    ]


def test_running_attempt_of_an_unwanted_target_is_kept(targets: Targets) -> None:
    due(targets, 0)
    assert due(targets, 1, ()) == []
    assert len(targets.statuses()) == 1
    targets.failed(A, REFUSED, 2)
    due(targets, 2, ())
    assert targets.statuses() == ()


def test_given_up_target_is_retried_only_on_request(targets: Targets) -> None:
    due(targets, 0)
    targets.give_up(A, None, SELF_CONNECTION)
    targets.failed(A, SELF_CONNECTION, 0)
    assert due(targets, 1e9) == []
    (status,) = targets.statuses()
    assert (status.state, str(status.failure), status.next_try) == (
        "failed",
        "cannot connect to ourself",
        None,
    )
    targets.try_now([A], 1e9)
    assert due(targets, 1e9) == [A]
    targets.failed(A, REFUSED, 1e9)
    due(targets, 1e9)
    assert targets.next_try is not None


def test_try_now_keeps_a_running_attempt(targets: Targets) -> None:
    due(targets, 0)
    targets.try_now([A, B], 1)
    assert due(targets, 1) == []


def test_target_of_a_connected_peer_is_suspended(targets: Targets) -> None:
    due(targets, 0)
    targets.refused(A, PeerName(2), Failure("Multiple connections"), 0)
    assert due(targets, 100, connected={PeerName(2)}) == []
    assert targets.statuses() == ()
    assert due(targets, 101) == [A]


def test_results_for_unknown_addresses_are_ignored(targets: Targets) -> None:
    targets.failed(A, REFUSED, 0)
    targets.connected(A, PeerName(2), 0.0)
    targets.ended(A, Failure("reset"), 0)
    targets.refused(A, PeerName(2), Failure("limit"), 0)
    targets.give_up(A, None, SELF_CONNECTION)
    assert targets.statuses() == ()


@pytest.mark.parametrize(
    ("address", "dialled"),
    [("10.0.0.1", "10.0.0.1:7000"), ("10.0.0.1:6783", A), ("[::1]", "[::1]:7000"), ("[::1]:5", "[::1]:5")],
)
def test_port_defaults_to_ours(address: str, dialled: str) -> None:
    assert DirectTarget("host", address).dialled(7000) == dialled


def test_direct_peer_without_port_is_not_dialled_while_connected_inbound() -> None:
    direct = [
        DirectTarget("a", "10.0.0.1"),
        DirectTarget("b", "10.0.0.2:6783"),
        DirectTarget("c", "10.0.0.3"),
    ]
    connections = [
        local(2, "10.0.0.1:40000", outbound=False),
        local(3, "10.0.0.2:40000", outbound=False),
        local(4, "10.0.0.3:6783", outbound=True),
    ]
    us = Peer(name=PeerName(1))
    peers = PeerTable(us)
    local_peer = LocalPeer(us, peers, connection_limit=0, rng=random.Random(1))
    for connection in connections:
        local_peer.add(connection)
    targets = DirectTargets(local_peer, peers, Targets(random.Random(1)), 6783)
    targets.add(direct, replace=False, now=0)
    assert targets.unconnected() == ("b",)


def discover(links: list[TopologyLink], *, connected: tuple[int, ...] = ()) -> list[tuple[str, int]]:
    table = PeerTable(Peer(name=PeerName(1)))
    table.apply([Peer(name=PeerName(2), version=1, links=tuple(links))])
    return sorted(Discovery(table, 7000).find(table.names - {1, *connected}))


def test_discovery_uses_dialled_addresses_and_inbound_hosts() -> None:
    links = [
        TopologyLink(remote=PeerName(3), address="10.0.0.3:6000", outbound=True, established=True),
        TopologyLink(remote=PeerName(4), address="10.0.0.4:41234", outbound=False, established=False),
        TopologyLink(remote=PeerName(1), address="10.0.0.5:6783", outbound=True, established=True),
        TopologyLink(remote=PeerName(6), address="10.0.0.6:6783", outbound=True, established=True),
    ]
    assert discover(links, connected=(2, 6)) == [("10.0.0.3:6000", 3), ("10.0.0.4:7000", 4)]


@pytest.mark.parametrize(
    "address",
    ["", "10.0.0.3", ":1", "10.0.0.3:", "10.0.0.3:x", "a b:1", "x\n:1", "h:123456", "[fe80::1%eth0]:6783"],
)
def test_discovery_ignores_invalid_addresses(address: str) -> None:
    assert (
        discover([TopologyLink(remote=PeerName(3), address=address, outbound=True, established=True)]) == []
    )


def test_discovery_follows_changes_of_descriptions() -> None:
    table = PeerTable(Peer(name=PeerName(1)))
    discovery = Discovery(table, 6783)
    for version, address in enumerate((A, B), 1):
        link = TopologyLink(remote=PeerName(3), address=address, outbound=True, established=True)
        table.apply([Peer(name=PeerName(2), version=version, links=(link,))])
        assert discovery.find({PeerName(3)}) == [(address, 3)]
    table.collect()
    assert discovery.find({PeerName(3)}) == []


MANY = [f"10.0.1.{number}:6783" for number in range(80)]


def test_hosts_that_are_down_delay_others_only_briefly(targets: Targets) -> None:
    assert len(due(targets, 0, MANY)) == 4
    assert due(targets, 0.1, MANY) == []
    assert targets.next_try == 0.2
    assert len(due(targets, 0.2, MANY)) == 4


@pytest.mark.parametrize(("round_trip_s", "at_once"), [(0.001, 1), (0.25, 4)])
def test_busy_routers_are_dialled_one_by_one_but_distant_ones_are_not(
    targets: Targets, round_trip_s: float, at_once: int
) -> None:
    first = due(targets, 0, MANY)
    for address in first:
        targets.accepted(address, round_trip_s)
    assert due(targets, 0.5, MANY) == []
    for number, address in enumerate(first):
        targets.connected(address, PeerName(number + 2), 0.5)
    assert len(due(targets, 0.5, set(MANY) - set(first))) == at_once


def dial_all(targets: Targets, missing: int, delay_s: float | None, *, fails: bool = False) -> float:
    """Seconds until each of MANY was tried. `delay_s` is the introduction's; None if hosts refuse."""
    left, now = set(MANY), 0.0
    while left:
        dialled = due(targets, now, left, missing=missing)
        now = now + (delay_s or 0) if dialled else targets.next_try or 0.0
        for address in dialled:
            left.remove(address)
            if delay_s is not None:
                targets.accepted(address, 0.0)
            if delay_s is None or fails:
                targets.failed(address, Failure("timeout"), now)
            else:
                targets.connected(address, PeerName(len(left) + 2), now)
    return now


def test_host_joins_a_large_mesh_without_pauses(targets: Targets) -> None:
    assert dial_all(targets, 200, 0.01) < 1


@pytest.mark.parametrize("delay_s", [0.01, None])
def test_hosts_that_start_together_begin_slowly_and_speed_up(targets: Targets, delay_s: float | None) -> None:
    assert 2 < dial_all(targets, 19_900, delay_s) < 20


@pytest.mark.parametrize("fails", [False, True])
def test_hosts_that_start_together_slow_down_if_routers_are_slow(targets: Targets, fails: bool) -> None:
    assert dial_all(targets, 19_900, 1.0, fails=fails) > 20 * len(MANY)


def test_pauses_end_although_a_host_always_accepts_and_hangs(targets: Targets) -> None:
    for now in range(0, 1500, 100):
        if due(targets, now, [A], missing=19_900):
            targets.accepted(A, 0.0)
            targets.failed(A, Failure("timeout"), now + 10)
    assert not targets.pace.pause_s


def test_direct_target_is_dialled_during_a_pause(targets: Targets) -> None:
    assert due(targets, 0, [A, *MANY], direct=[A], missing=19_900) == [A]


def test_there_is_no_pause_without_anything_to_dial(targets: Targets) -> None:
    """This is the case without discovery. A pause would delay announcements and periodic gossip."""
    due(targets, 0, MANY, missing=19_900)
    assert targets.pace.pause_s
    due(targets, 1, (), missing=19_900)
    assert not targets.pace.pause_s


def test_deferral_is_extended_while_deferred_peers_dial_us(targets: Targets) -> None:
    for second in range(len(MANY) - 1):
        left = MANY[second:]
        assert due(targets, second, left, deferred=left) == []
    assert due(targets, second + 3, left, deferred=left) == sorted(left)
