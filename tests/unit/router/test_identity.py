from __future__ import annotations

import random
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.fakes.router_disk import JournalStore
from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.identity import keep_shared_range
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.options import parse_options
from weave_cli.router.peers.name_history import find_replacement, replace_name

_US, _OTHER = PeerName(1), PeerName(2)

#: Starts a router with these arguments after the stored range was divided among these peers.
Start = Callable[..., RouterOptions]


@pytest.fixture
def start(tmp_path: Path) -> Start:
    def run(
        *arguments: str, owners: tuple[PeerName, ...] = (_US, _OTHER), whole: str = "10.40.0.0/16"
    ) -> RouterOptions:
        path = tmp_path / "weave.db"
        for file in tmp_path.iterdir():
            file.unlink()
        store, ring = JournalStore(path), Ring(parse_cidr(whole).network)
        store.journal.save_peer_name(_US)
        if owners:
            ring.seed(owners)
            store.journal.save_ring(ring)
        store.close()
        store = JournalStore(path)
        try:
            return keep_shared_range(parse_options(arguments), store, store.journal)
        finally:
            store.close()

    return run


def test_host_that_shares_the_range_cannot_change_it(start: Start) -> None:
    other = "--ipalloc-range=10.41.0.0/16"
    with pytest.raises(UsageError, match=r"10\.40\.0\.0/16 .* 10\.41\.0\.0/16") as caught:
        start(other)
    assert "weave reset" in str(caught.value.hint)
    # No other host depends on these rings.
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
    "arguments", [("--ipalloc-range=10.40.0.0/16", "--name=::1"), ("--ipalloc-range=10.40.0.0/16",)]
)
def test_same_options_again_change_nothing(start: Start, arguments: tuple[str, ...]) -> None:
    assert start(*arguments) == parse_options(arguments)
    assert start(whole="10.32.0.0/12") == parse_options([])


def test_replaced_name_is_still_accepted_as_an_option(tmp_path: Path) -> None:
    """After `weave rejoin`, the service or container restarts with the same options."""
    path, old = tmp_path / "weave.db", PeerName(9)
    store, ring = JournalStore(path), Ring(parse_cidr("10.32.0.0/12").network)
    replace_name(store, old, random.Random(1))
    store.commit()
    new = find_replacement(store, old)
    store.journal.save_peer_name(new)
    ring.seed([new, _OTHER])
    store.journal.save_ring(ring)
    store.commit()
    options = parse_options(["--name=::9"])
    assert keep_shared_range(options, store, store.journal) == options
    store.close()
