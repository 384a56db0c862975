from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.fakes.directory import NullChannel
from tests.fakes.mesh_nodes import features_of
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.mesh.name_conflicts import EarlierConnection
from weave_cli.router.peers import name_guard
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.wire.intro import Features
from weave_cli.store.database import Store

NAME, THIRD = PeerName(0x7A0000000002), PeerName(0x7A0000000001)
ALIVE = (0.4, 0)


class Clock:
    def __init__(self) -> None:
        self.now = 1000.0

    def __call__(self) -> float:
        return self.now


class Host:
    """A NameGuard on a host with this address."""

    def __init__(self, directory: Path, clock: Clock, name: PeerName, uid: int, address: str) -> None:
        self.address = address
        self.store = Store(directory / "weave.db")
        self.guard = NameGuard(name, uid, self.store, clock)
        self.guard.conflicts.channel = NullChannel()
        self.name, self.uid = name, uid

    def features(self) -> Features:
        return features_of(self.name, self.uid, nickname="host", extra=self.guard.features())


MakeHost = Callable[[PeerName, int, str], Host]


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def make_host(tmp_path: Path, clock: Clock, monkeypatch: pytest.MonkeyPatch) -> Iterator[MakeHost]:
    hosts: list[Host] = []

    def make(name: PeerName, uid: int, address: str) -> Host:
        monkeypatch.setattr(name_guard, "list_external_addresses", lambda: [address])
        directory = tmp_path / str(len(hosts))
        hosts.append(Host(directory, clock, name, uid, address))
        return hosts[-1]

    yield make
    for host in hosts:
        host.store.close()


@pytest.fixture
def connect(monkeypatch: pytest.MonkeyPatch) -> Callable[..., str | None]:
    """Returns why the first host refuses a connection from the second, or None."""

    def check(local: Host, remote: Host, earlier: EarlierConnection | None = None) -> str | None:
        monkeypatch.setattr(name_guard, "find_source", lambda _: local.address)
        try:
            local.guard.check(
                remote.features(),
                address="",
                remote_ip=remote.address,
                is_outbound=False,
                earlier=earlier,
                own_nickname="host",
            )
        except RemoteProtocolError as refusal:
            return refusal.message
        return None

    return check


def connection_to(host: Host, silence: tuple[float, int] = ALIVE) -> EarlierConnection:
    return EarlierConnection(
        address=host.address,
        nickname="rival",
        uid=host.uid,
        since=host.guard.conflicts.since,
        silence=silence,
    )


@pytest.mark.acts("keep a copy out of the mesh")
def test_newer_of_two_hosts_with_the_same_name_is_the_copy(
    make_host: MakeHost, clock: Clock, connect: Callable[..., str | None]
) -> None:
    original = make_host(NAME, 1, "10.0.0.2")
    clock.now += 100
    copy = make_host(NAME, 2, "10.0.0.4")
    assert connect(original, copy) is None, "the mesh node refuses its own name by itself"
    assert original.guard.refusal() is None
    refusal = connect(copy, original)
    assert refusal == "this host (10.0.0.4) is a copy of host (10.0.0.2): run 'weave rejoin' here"
    assert copy.guard.refusal() == refusal and copy.guard.find_original() == "10.0.0.2"
    third = make_host(THIRD, 3, "10.0.0.1")
    assert connect(copy, third) == refusal
    clock.now += 60
    assert connect(copy, third) is None, "the original is gone"


@pytest.mark.refrains("keep a copy out of the mesh")
def test_neighbour_distinguishes_a_copy_from_a_restart(
    make_host: MakeHost, clock: Clock, connect: Callable[..., str | None]
) -> None:
    third, original = make_host(THIRD, 3, "10.0.0.1"), make_host(NAME, 1, "10.0.0.2")
    clock.now += 100
    restarted = make_host(NAME, 2, "10.0.0.2")
    assert connect(third, restarted, connection_to(original, (4.0, 3))) is None, "after a power cut"
    copy = make_host(NAME, 4, "10.0.0.4")
    assert connect(third, copy, connection_to(original)) == "an earlier connection to 10.0.0.2 still responds"
    clock.now += 3
    assert connect(third, copy, connection_to(original)) == "10.0.0.2 has the same peer name"
    refusal = connect(copy, third)
    assert refusal == "this host (10.0.0.4) is a copy of rival (10.0.0.2): run 'weave rejoin' here"
    assert connect(original, third) is None


def test_original_wins_if_the_copy_was_connected_first(
    make_host: MakeHost, clock: Clock, connect: Callable[..., str | None]
) -> None:
    third, original = make_host(THIRD, 3, "10.0.0.1"), make_host(NAME, 1, "10.0.0.2")
    clock.now += 100
    copy = make_host(NAME, 2, "10.0.0.4")
    connect(third, original, connection_to(copy))
    clock.now += 3
    assert connect(third, original, connection_to(copy)) is None
    assert connect(copy, third) is not None


def test_conflict_ends_when_the_copy_is_renamed(
    make_host: MakeHost, clock: Clock, connect: Callable[..., str | None]
) -> None:
    original = make_host(NAME, 1, "10.0.0.2")
    clock.now += 100
    copy = make_host(NAME, 2, "10.0.0.4")
    connect(original, copy)
    renamed = make_host(PeerName(9), 5, "10.0.0.4")
    assert connect(renamed, original) is None and renamed.guard.conflicts.current(clock.now) == ()
    assert connect(original, renamed) is None and original.guard.conflicts.current(clock.now) == ()


def test_copy_with_the_same_address_behind_a_nat_is_detected_by_others(
    make_host: MakeHost, clock: Clock, connect: Callable[..., str | None]
) -> None:
    third, original = make_host(THIRD, 3, "192.0.2.1"), make_host(NAME, 1, "10.0.2.15")
    copy = make_host(NAME, 2, "10.0.2.15")
    connect(third, copy, connection_to(original))
    clock.now += 3
    assert connect(third, copy, connection_to(original)) is not None
    assert connect(copy, third) is not None and connect(original, third) is None
