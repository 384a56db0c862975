from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from weave_cli.base.connection_failures import Failure
from weave_cli.base.peer_names import PeerName
from weave_cli.router.peers.peer_contacts import PeerContacts, UnreachablePeer
from weave_cli.store.database import Store

HOST2, HOST3 = PeerName(2), PeerName(3)


class Mesh:
    """A router's contacts, with a fake clock and restarts."""

    def __init__(self, path: Path) -> None:
        self.now = 1000.0
        self.clock_error = 0.0
        self.known: set[PeerName] = set()
        self.owners = {HOST2}
        self._path = path
        self._store: Store | None = None
        self.restart()

    def close(self) -> None:
        if self._store:
            self._store.close()

    def restart(self) -> None:
        self.close()
        self._store = Store(self._path)
        self.known.clear()
        self.contacts = PeerContacts(
            self._store,
            lambda: self.now,
            lambda name: name in self.known,
            lambda: self.owners,
            lambda now: {},
            lambda steady: steady + self.clock_error,
        )
        self.contacts.restore()

    def connect(self, name: PeerName, ip: str) -> None:
        self.contacts.introduced(name, f"host{name}", ip)
        self.known.add(name)
        self.contacts.settle()

    def lose(self, name: PeerName) -> None:
        self.known.discard(name)
        self.contacts.forgotten({name})


@pytest.fixture
def mesh(tmp_path: Path) -> Iterator[Mesh]:
    with closing(Mesh(tmp_path / "weave.db")) as mesh:
        yield mesh


def test_duration_restarts_when_the_host_returns(mesh: Mesh) -> None:
    mesh.connect(HOST2, "10.0.0.2")
    mesh.lose(HOST2)
    mesh.now += 1000
    mesh.connect(HOST2, "10.0.0.2")
    mesh.restart()
    mesh.now += 7
    assert [peer.seconds for peer in mesh.contacts.unreachable()] == [7]


def test_refusal_expires(mesh: Mesh) -> None:
    mesh.connect(HOST2, "10.0.0.2")
    mesh.lose(HOST2)
    mesh.contacts.refused("10.0.0.2", Failure("another password"))
    mesh.contacts.refused("10.0.0.3", Failure("something else"))
    assert [str(peer.failure or "") for peer in mesh.contacts.unreachable()] == ["another password"]
    mesh.now += 600
    assert [str(peer.failure or "") for peer in mesh.contacts.unreachable()] == [""]


def test_number_of_refusals_is_limited(mesh: Mesh) -> None:
    for number in range(1000):
        mesh.contacts.refused(f"10.1.{number // 250}.{number % 250}", Failure("wrong password"))
    assert len(mesh.contacts._refusals) <= 200


def test_hosts_without_addresses_are_not_reported(mesh: Mesh) -> None:
    mesh.connect(HOST3, "10.0.0.3")
    mesh.lose(HOST3)
    mesh.owners.clear()
    assert mesh.contacts.unreachable() == []


def test_peer_can_return_after_a_brief_appearance(mesh: Mesh) -> None:
    mesh.connect(HOST2, "10.0.0.2")
    mesh.lose(HOST2)
    mesh.owners.clear()  # 'weave rmpeer'
    mesh.lose(HOST2)  # known for less than one event
    mesh.known.add(HOST2)  # by way of a third host
    mesh.contacts.settle()
    assert mesh.contacts.unreachable() == []


@pytest.mark.parametrize("error", [-200_000.0, 200_000.0])
def test_clock_step_after_the_start_does_not_change_durations(mesh: Mesh, error: float) -> None:
    mesh.connect(HOST2, "10.0.0.2")
    mesh.clock_error = error
    mesh.restart()
    mesh.contacts.refused("10.0.0.2", Failure("another password"))
    mesh.now += 5
    mesh.clock_error = 0.0
    mesh.contacts.settle()
    assert [(peer.seconds, str(peer.failure or "")) for peer in mesh.contacts.unreachable()] == [
        (5, "another password")
    ]
    mesh.restart()
    mesh.now += 600
    assert [(peer.seconds, str(peer.failure or "")) for peer in mesh.contacts.unreachable()] == [(605, "")]


def test_silent_host_is_listed_until_it_is_back_or_removed(mesh: Mesh) -> None:
    for name in (HOST2, HOST3):
        mesh.connect(name, f"10.0.0.{name}")
    mesh.contacts.set_silent(frozenset({HOST2, HOST3}))
    mesh.now += 100
    for name in (HOST2, HOST3):
        mesh.lose(name)
    mesh.contacts.set_silent(frozenset())
    listed = {peer["NickName"]: peer["Seconds"] for peer in mesh.contacts.list_silent()}
    assert listed == {"host2": 102, "host3": 102}
    mesh.owners.clear()
    mesh.connect(HOST3, "10.0.0.3")
    assert mesh.contacts.list_silent() == []


@pytest.mark.parametrize(
    "text", ["{", "[]", '{"x": ["", "", null]}', '{"::2": ["", ""]}', '{"::2": ["", "", "yesterday"]}']
)
def test_owner_is_still_reported_if_the_stored_contacts_are_unreadable(tmp_path: Path, text: str) -> None:
    store = Store(tmp_path / "weave.db")
    store.save_text("peer_contacts", text)
    store.close()
    with closing(Mesh(tmp_path / "weave.db")) as mesh:
        assert mesh.contacts.unreachable() == [
            UnreachablePeer(name=HOST2, nickname="", address="", seconds=0, failure=None)
        ]


def test_a_neighbour_without_addresses_is_expected_for_a_while_after_a_restart(mesh: Mesh) -> None:
    mesh.connect(HOST3, "198.51.100.3")
    mesh.restart()
    assert (HOST3, "198.51.100.3") in mesh.contacts.list_remembered()
    mesh.now += 3600
    assert (HOST3, "198.51.100.3") not in mesh.contacts.list_remembered()


def test_a_neighbour_that_has_returned_and_left_is_no_longer_expected(mesh: Mesh) -> None:
    mesh.connect(HOST3, "198.51.100.3")
    mesh.restart()
    mesh.connect(HOST3, "198.51.100.3")
    mesh.lose(HOST3)
    assert (HOST3, "198.51.100.3") not in mesh.contacts.list_remembered()
