from __future__ import annotations

import random
from collections.abc import Sequence
from pathlib import Path

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.router.peers.name_history import (
    NameHistory,
    find_replacement,
    joins_existing_mesh,
    replace_name,
)
from weave_cli.store.database import Store

NAME = PeerName(0x7A0000000001)


def start(path: Path, addresses: Sequence[str], now: float) -> tuple[int, tuple[str, ...]]:
    store = Store(path / "weave.db")
    history = NameHistory(store, addresses, now)
    store.close()
    return history.since, history.former


def test_since_is_unchanged_while_the_addresses_are_kept(tmp_path: Path) -> None:
    assert start(tmp_path, ["10.0.0.1"], 100.0) == (100, ())
    assert start(tmp_path, ["10.0.0.1", "10.1.0.1"], 200.0) == (100, ())
    assert start(tmp_path, [], 400.0) == (100, ()), "the network is not up yet"


def test_copy_remembers_where_its_original_is(tmp_path: Path) -> None:
    nat = "10.0.2.15"
    start(tmp_path, [nat, "10.0.0.1"], 100.0)
    assert start(tmp_path, [nat, "10.0.0.4"], 50.0) == (101, ("10.0.0.1",)), "its clock is behind"
    assert start(tmp_path, [nat, "10.0.0.4"], 300.0) == (101, ("10.0.0.1",))


def test_host_that_only_lost_an_address_is_not_a_copy(tmp_path: Path) -> None:
    start(tmp_path, ["10.0.0.1", "10.1.0.1"], 100.0)
    assert start(tmp_path, ["10.0.0.1"], 200.0) == (100, ("10.1.0.1",)), "the second device is late"
    assert start(tmp_path, ["10.0.0.1", "10.1.0.1"], 300.0)[0] == 100


def test_copy_is_detected_when_its_device_is_late(tmp_path: Path) -> None:
    nat = "10.0.2.15"
    start(tmp_path, [nat, "10.0.0.1"], 100.0)
    assert start(tmp_path, [nat], 200.0) == (100, ("10.0.0.1",))
    assert start(tmp_path, [nat, "10.0.0.4"], 300.0) == (300, ("10.0.0.1",))


def test_replaced_name_stays_replaced(tmp_path: Path) -> None:
    store = Store(tmp_path / "weave.db")
    assert find_replacement(store, NAME) == NAME and not joins_existing_mesh(store)
    replace_name(store, NAME, random.Random(1))
    store.commit()
    new = find_replacement(store, NAME)
    assert new != NAME and new >> 40 & 0b11 == 0b10, "like a locally administered MAC address"
    assert find_replacement(store, new) == new
    replace_name(store, new, random.Random(2))
    store.commit()
    assert find_replacement(store, NAME) == find_replacement(store, new) not in (NAME, new)
    assert joins_existing_mesh(store)
    store.close()


@pytest.mark.parametrize("text", ['{"since": 1', "[]", '{"since": "1"}', '{"addresses": [1]}'])
def test_unreadable_history_starts_again(tmp_path: Path, text: str) -> None:
    store = Store(tmp_path / "weave.db")
    store.save_text("name_history", text)
    store.close()
    assert start(tmp_path, ["10.0.0.1"], 100.0) == (100, ())
    assert start(tmp_path, ["10.0.0.1"], 200.0) == (100, ())
