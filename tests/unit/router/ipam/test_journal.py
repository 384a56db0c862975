from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from tests.fakes.allocators import FakeAllocatorMesh, FakeJournal, FakePeer
from tests.fakes.router_disk import JournalStore
from weave_cli.base.errors import StoreError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, Range, parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.ipam.address_pool import OwnedAddresses, SavedState
from weave_cli.router.ipam.messages import decode_state
from weave_cli.router.ipam.ring import VERSIONS_AHEAD, Entry, Ring

US, OTHER = PeerName(0x7A0000000001), PeerName(0x7A0000000002)
WHOLE = parse_cidr("10.32.0.0/24").network


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "state" / "weave.db"


@pytest.fixture
def store(path: Path) -> Iterator[JournalStore]:
    with closing(JournalStore(path)) as opened:
        opened.journal.save_peer_name(US)
        yield opened


def reopened(store: JournalStore, path: Path) -> JournalStore:
    """Reopen the file, as after a restart under the same name."""
    store.close()
    later = JournalStore(path)
    later.journal.save_peer_name(US)
    return later


def ring_of(*entries: Entry, whole: Range = WHOLE, seeds: tuple[PeerName, ...] = (US, OTHER)) -> Ring:
    return Ring(whole, entries, seeds)


def writes(store: JournalStore) -> int:
    """The number of rows changed so far."""
    total: int = store._db.total_changes
    return total


def test_new_database_is_empty(path: Path) -> None:
    with closing(JournalStore(path)) as store:
        assert store.journal.peer_name() is None
        assert store.targets() is None
        assert store.journal.load() == SavedState(None, {})


def test_saved_state_is_restored(store: JournalStore, path: Path) -> None:
    theirs = Entry(token=WHOLE.start + 128, peer=OTHER, version=7, free=100)
    store.journal.save_ring(ring_of(Entry(token=WHOLE.start, peer=US, version=3, free=126), theirs))
    second, first = parse_cidr("10.32.0.9/24"), parse_cidr("10.32.0.2/24")
    store.journal.add_owned("b", second, False)
    store.journal.add_owned("a", parse_cidr("10.32.0.1/24"), True)
    store.journal.add_owned("b", first, False)
    store.save_targets(["host2", "10.0.0.3:6784"])
    with closing(reopened(store, path)) as later:
        saved = later.journal.load()
        assert later.journal.peer_name() == US
        assert later.targets() == ["host2", "10.0.0.3:6784"]
    assert saved.ring is not None
    assert (saved.ring.whole, saved.ring.seeds) == (WHOLE, (US, OTHER))
    assert [(entry.token, entry.peer) for entry in saved.ring.entries] == [
        (WHOLE.start, US),
        (WHOLE.start + 128, OTHER),
    ]
    assert saved.ring.entries[1] == theirs
    # The order matters, because a repeated allocation returns the owner's first address.
    assert saved.holdings == {
        "b": OwnedAddresses(False, [second, first]),
        "a": OwnedAddresses(True, [parse_cidr("10.32.0.1/24")]),
    }


def test_empty_targets_differ_from_unsaved_targets(store: JournalStore, path: Path) -> None:
    store.save_targets(["a", "b"])
    store.save_targets([])
    with closing(reopened(store, path)) as later:
        assert later.targets() == []


def theirs(token: int = 0, **numbers: int) -> Entry:
    return Entry(token=WHOLE.start + token, peer=OTHER, **numbers)


_OTHER_RANGE = parse_cidr("172.16.0.0/16").network


@pytest.mark.parametrize(
    "rings",
    [
        [ring_of(Entry(token=WHOLE.start, peer=US), theirs(9)), ring_of(theirs(version=1))],
        [ring_of(theirs(), seeds=()), ring_of(theirs(), seeds=(OTHER,))],
        [ring_of(theirs(version=version, free=version)) for version in (1, 2, 3)],
        [ring_of(Entry(token=WHOLE.start, peer=US, version=4)), ring_of(theirs(version=5))],
        [
            ring_of(Entry(token=WHOLE.start, peer=US)),
            ring_of(whole=_OTHER_RANGE, seeds=()),
            ring_of(Entry(token=_OTHER_RANGE.start, peer=OTHER), whole=_OTHER_RANGE, seeds=(OTHER,)),
        ],
    ],
    ids=["fewer entries", "seeds learnt late", "versions of others", "given away", "another range"],
)
def test_latest_ring_is_restored(store: JournalStore, path: Path, rings: list[Ring]) -> None:
    for ring in rings:
        store.journal.save_ring(ring)
        store.commit()
    with closing(reopened(store, path)) as later:
        assert later.journal.load().ring == rings[-1]


def test_another_name_forgets_ring_and_addresses_but_not_targets(store: JournalStore, path: Path) -> None:
    store.journal.save_ring(ring_of(Entry(token=WHOLE.start, peer=US)))
    store.journal.add_owned("a", parse_cidr("10.32.0.1/24"), True)
    store.save_targets(["host2"])
    store.close()
    with closing(JournalStore(path)) as later:
        later.journal.save_peer_name(OTHER)
        assert later.journal.load() == SavedState(None, {})
        assert later.targets() == ["host2"]
    with closing(JournalStore(path)) as again:
        assert again.journal.peer_name() == OTHER
        again.journal.save_peer_name(OTHER)
        assert again.journal.load() == SavedState(None, {})


def test_nothing_is_written_when_nothing_has_changed(store: JournalStore) -> None:
    ring = ring_of(
        Entry(token=WHOLE.start, peer=US, version=1, free=5), Entry(token=WHOLE.end - 1, peer=OTHER)
    )
    store.journal.save_ring(ring)
    store.commit()
    before = writes(store)
    store.commit()
    store.journal.save_ring(ring)
    store.commit()
    store.journal.save_peer_name(US)
    assert writes(store) == before


def test_own_entries_need_few_writes_and_are_never_behind(store: JournalStore, path: Path) -> None:
    before = writes(store)
    for version in range(1000):
        store.journal.save_ring(ring_of(Entry(token=WHOLE.start, peer=US, version=version)))
        store.commit()
    assert writes(store) - before <= 1000 / VERSIONS_AHEAD + 5
    with closing(reopened(store, path)) as later:
        ring = later.journal.load().ring
    assert ring is not None
    assert ring.entries[0].version >= 999


def test_highest_version_still_fits_the_wire(store: JournalStore, path: Path) -> None:
    store.journal.save_ring(ring_of(Entry(token=WHOLE.start, peer=US, version=(1 << 32) - 2)))
    with closing(reopened(store, path)) as later:
        ring = later.journal.load().ring
    assert ring is not None
    assert ring.entries[0].version == (1 << 32) - 1


def test_failed_commit_is_retried(store: JournalStore, path: Path) -> None:
    """On a full disk nothing is written, and everything is written once there is space."""
    store.commit()
    (pages,) = store._db.execute("PRAGMA page_count").fetchone()
    store._db.execute(f"PRAGMA max_page_count={pages}")
    for number in range(250):
        store.journal.add_owned("x" * 300, parse_cidr(f"10.32.0.{number}/24"), True)
    store.journal.save_ring(ring_of(Entry(token=WHOLE.start, peer=OTHER)))
    for _ in range(2):
        with pytest.raises(StoreError, match=f"^cannot write {path}: .*full") as caught:
            store.commit()
        assert caught.value.hint == "Free some space on the disk that holds Docker's volumes."
    assert store.journal.load() == SavedState(None, {})
    store._db.execute("PRAGMA max_page_count=1000000")
    store.commit()
    with closing(reopened(store, path)) as later:
        saved = later.journal.load()
    assert len(saved.holdings["x" * 300].cidrs) == 250
    assert saved.ring == ring_of(Entry(token=WHOLE.start, peer=OTHER))


# Power failures


class StoredJournal(FakeJournal):
    """A FakeJournal backed by a real database."""

    def __init__(self, path: Path, name: PeerName) -> None:
        super().__init__()
        self.path = path
        self.store = JournalStore(path)
        self.store.journal.save_peer_name(name)
        self.on_commit: Callable[[], None] = lambda: None

    def save_ring(self, ring: Ring) -> None:
        self.store.journal.save_ring(ring)

    def add_owned(self, ident: str, cidr: Cidr, is_container: bool) -> None:
        self.store.journal.add_owned(ident, cidr, is_container)

    def remove_owned(self, cidr: Cidr) -> None:
        self.store.journal.remove_owned(cidr)

    def commit(self) -> None:
        self.store.commit()
        self.on_commit()

    def reopen(self) -> SavedState:
        return self.store.journal.load()


@pytest.mark.parametrize("seed", range(2))
def test_allocator_can_restart_from_every_commit(seed: int, tmp_path: Path) -> None:
    """After each commit, and before any message is sent, the files are copied and reloaded."""
    mesh = FakeAllocatorMesh(seed, whole="10.32.0.0/25")
    releases = 0
    with ExitStack() as stack:
        for number in (1, 2, 3):
            journal = StoredJournal(tmp_path / f"{number}.db", PeerName(US - 1 + number))
            stack.callback(journal.store.close)
            peer = mesh.add(number, IpamInit(seeds=(US, OTHER)), journal)
            journal.on_commit = partial(reload_copy, peer, journal.path, tmp_path / "copy")
        for step in range(60):
            peer = mesh.rng.choice(list(mesh.peers.values()))
            owners = list(peer.allocator.owned())
            if step % 3 == 0:
                peer.claim(f"c{step}", f"10.32.0.{mesh.rng.randrange(1, 127)}/25")
            elif step % 3 == 1 or not owners:
                peer.allocate(f"c{step}")
            else:
                peer.delete(mesh.rng.choice(owners))
                releases += 1
            mesh.deliver()
        mesh.gossip()
        mesh.check()
        # The third peer started without ranges and was granted some.
        assert {entry.peer for entry in ring_entries(peer)} == mesh.peers.keys()
    assert releases > 5
    assert mesh.errors == []


def ring_entries(peer: FakePeer) -> list[Entry]:
    """The ring as the peer gossips it."""
    state = decode_state(peer.allocator.sender.encode_state(peer.mesh.now))
    return state.ring.entries if state.ring else []


def reload_copy(peer: FakePeer, path: Path, directory: Path) -> None:
    """Check that the disk has the allocator's state, with versions that are not lower."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir()
    for file in path.parent.glob(f"{path.name}*"):
        shutil.copy(file, directory / file.name)
    with closing(JournalStore(directory / path.name)) as copy:
        copy.journal.save_peer_name(peer.name)
        saved = copy.journal.load()
    live, known = peer.allocator, ring_entries(peer)
    assert {ident: holding.cidrs for ident, holding in saved.holdings.items()} == live.owned()
    stored = saved.ring.entries if saved.ring else []
    assert [(entry.token, entry.peer) for entry in stored] == [(entry.token, entry.peer) for entry in known]
    for on_disk, entry in zip(stored, known, strict=True):
        assert on_disk.version >= entry.version
        assert on_disk.peer == peer.name or on_disk == entry
    again = peer.make_allocator(saved, FakeJournal())
    assert again.owned() == live.owned()
    assert again.view().active == live.view().active


@pytest.mark.parametrize("uses", [1, 19, 20, 21, 200])
def test_old_backup_does_not_override_a_later_grant(store: JournalStore, path: Path, uses: int) -> None:
    """A Go router exits if a newer version takes unused space from it."""
    ring = ring_of(Entry(token=WHOLE.start, peer=US, free=WHOLE.size))
    for _ in range(uses):
        ring.count_use(WHOLE.start, -1)
        store.journal.save_ring(ring)
        store.commit()
    ring.grant(WHOLE, OTHER)
    with closing(reopened(store, path)) as old:
        restored = old.journal.load().ring
    assert restored is not None and restored.entries[0].peer == US
    assert uses <= restored.entries[0].version < ring.entries[0].version
