from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.base.names import PeerName
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.options import Options, parse_options
from weave_cli.router.peers.name_history import find_replacement, replace_name
from weave_cli.router.shared_range import keep_shared_range
from weave_cli.router.store.database import Store

_US, _OTHER = PeerName(1), PeerName(2)

#: Starts a router with these arguments after the stored range was divided among these peers.
Start = Callable[..., Options]


@pytest.fixture
def start(tmp_path: Path) -> Start:
    def begin(
        *arguments: str, owners: tuple[PeerName, ...] = (_US, _OTHER), whole: str = "10.40.0.0/16"
    ) -> Options:
        path = tmp_path / "weave.db"
        for file in tmp_path.iterdir():
            file.unlink()
        store, ring = Store(path), Ring(parse_cidr(whole).network)
        store.save_peer_name(_US)
        if owners:
            ring.seed(owners)
            store.save_ring(ring)
        store.close()
        store = Store(path)
        try:
            return keep_shared_range(parse_options(arguments), store)
        finally:
            store.close()

    return begin


def test_host_that_shares_the_range_cannot_change_it(start: Start) -> None:
    other = "--ipalloc-range=10.41.0.0/16"
    with pytest.raises(UsageError, match=r"10\.40\.0\.0/16 .* 10\.41\.0\.0/16") as caught:
        start(other)
    assert "weave reset" in str(caught.value.hint)
    # Nobody relies on these.
    for owners in ((), (_US,), (_OTHER,)):
        assert start(other, owners=owners).address_range == parse_cidr("10.41.0.0/16")


def test_host_that_shares_the_range_cannot_change_its_name(start: Start) -> None:
    with pytest.raises(UsageError, match=r"peer name 00:00:00:00:00:01, and .* as 00:00:00:00:00:09"):
        start("--name=::9")
    assert start("--name=::9", owners=(_US,)).name == 9


def test_shared_range_is_kept_without_option(start: Start) -> None:
    kept = start()
    assert kept.address_range == kept.default_subnet == parse_cidr("10.40.0.0/16")
    assert start(owners=(_US,)).address_range == parse_cidr("10.32.0.0/12")
    assert start("--ipalloc-range=").address_range is None


@pytest.mark.parametrize(
    "words", [("--ipalloc-range=10.40.0.0/16", "--name=::1"), ("--ipalloc-range=10.40.0.0/16",)]
)
def test_same_options_again_change_nothing(start: Start, words: tuple[str, ...]) -> None:
    assert start(*words) == parse_options(words)
    assert start(whole="10.32.0.0/12") == parse_options([])


def test_name_that_was_replaced_may_still_be_given(tmp_path: Path) -> None:
    """`weave rejoin` chooses another one, and the service or container starts with the same options."""
    path, old = tmp_path / "weave.db", PeerName(9)
    store, ring = Store(path), Ring(parse_cidr("10.32.0.0/12").network)
    replace_name(store, old, random.Random(1))
    store.commit()
    new = find_replacement(store, old)
    store.save_peer_name(new)
    ring.seed([new, _OTHER])
    store.save_ring(ring)
    store.commit()
    options = parse_options(["--name=::9"])
    assert keep_shared_range(options, store) == options
    store.close()
