"""Names from commands survive a router restart as long as they are still valid."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from weave_cli.base.constants import EXPOSE_OWNER, EXTERN_OWNER
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router.dns.registry.stored_names import PersistentName, PersistentNames
from weave_cli.store.database import Store

PRINTER, GATEWAY, CONTAINER = map(parse_address, ("192.0.2.7", "10.32.0.1", "10.32.0.2"))
ID = "a" * 64
NAMES = [
    PersistentName(hostname="printer.weave.local.", owner=EXTERN_OWNER, address=PRINTER),
    PersistentName(hostname="gate.weave.local.", owner=EXPOSE_OWNER, address=GATEWAY),
    PersistentName(hostname="db.weave.local.", owner=ID, address=CONTAINER, link=17),
]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    """A database with all the names."""
    path = tmp_path / "router.db"
    with closing(Store(path)) as store:
        kept = PersistentNames(store, "boot 1")
        for name in (*NAMES, *NAMES):
            kept.add(name)
    return path


def _recall(path: Path, *, boot: str = "boot 1", exposed: int = GATEWAY, link: int = 17) -> set[str]:
    """The names that the router's next run restores, given this state of the host."""
    with closing(Store(path)) as store:
        names = PersistentNames(store, boot).recall({exposed}, {CONTAINER: [link], PRINTER: [3]})
    return {name.hostname.partition(".")[0] for name in names}


def test_names_are_kept_while_their_owner_has_the_address(path: Path) -> None:
    assert _recall(path) == {"printer", "gate", "db"}
    assert _recall(path, exposed=CONTAINER) == {"printer", "db"}, "hidden while no router ran"
    assert _recall(path) == {"printer", "db"}, "the deletion is permanent"
    assert _recall(path, link=18) == {"printer"}, "the container was started again"


def test_link_indexes_are_not_trusted_after_a_reboot(path: Path) -> None:
    assert _recall(path, boot="boot 2") == {"printer", "gate"}


@pytest.mark.parametrize(
    ("hostname", "owner", "address", "left"),
    [
        ("Printer.weave.local.", EXTERN_OWNER, PRINTER, {"gate", "db"}),
        ("printer.weave.local.", EXTERN_OWNER, CONTAINER, {"printer", "gate", "db"}),
        (None, ID, None, {"printer", "gate"}),
        (None, EXPOSE_OWNER, GATEWAY, {"printer", "db"}),
    ],
)
def test_removed_names_are_not_restored(
    path: Path, hostname: str | None, owner: str, address: int, left: set[str]
) -> None:
    with closing(Store(path)) as store:
        PersistentNames(store, "boot 1").remove(hostname, owner, address)
    assert _recall(path) == left


def test_local_subnet_is_restored(path: Path) -> None:
    subnet = parse_cidr("10.32.0.0/24")
    with closing(Store(path)) as store:
        PersistentNames(store, "boot 1").make_local(ID, CONTAINER, subnet)
    with closing(Store(path)) as store:
        names = PersistentNames(store, "boot 1").recall({GATEWAY}, {CONTAINER: [17]})
    assert [name.subnet for name in names] == [None, None, subnet]


@pytest.mark.parametrize("text", ["", "{", "[1]", '[{"hostname": "x"}]', '{"a": 1}'])
def test_corrupt_data_does_not_prevent_startup(tmp_path: Path, text: str) -> None:
    with closing(Store(tmp_path / "router.db")) as store:
        store.save_text("names", text)
        store.commit()
        assert PersistentNames(store, "boot 1").recall((), {}) == []
