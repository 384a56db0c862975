from __future__ import annotations

import asyncio
import socket
import threading
from collections.abc import Iterable, Sequence
from typing import Any, cast

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import UsageError
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.peers.configured_peers import ConfiguredPeers


class FakeNode:
    """Records the targets that it is given."""

    def __init__(self) -> None:
        self.wanted: dict[str, str] = {}
        self.connected: set[str] = set()
        self.direct = self

    def connect(self, targets: Sequence[DirectTarget], *, replace: bool, now: float) -> None:
        if replace:
            self.wanted.clear()
        self.wanted.update({target.text: target.address for target in targets})

    def forget(self, texts: Iterable[str], now: float) -> None:
        for text in texts:
            self.wanted.pop(text, None)

    def update_addresses(self, targets: Iterable[DirectTarget], now: float) -> None:
        self.wanted.update({target.text: target.address for target in targets if target.text in self.wanted})

    def texts(self) -> tuple[str, ...]:
        return tuple(self.wanted)

    def list_to_resolve(self) -> list[str]:
        return [text for text in self.wanted if text not in self.connected]


class FakeStore:
    """Holds the stored targets."""

    def __init__(self, saved: list[str] | None = None) -> None:
        self.saved = saved

    def targets(self) -> list[str] | None:
        return self.saved

    def find_text(self, key: str) -> None: ...

    def save_text(self, key: str, text: str) -> None: ...

    def save_targets(self, targets: Sequence[str]) -> None:
        self.saved = list(targets)


@pytest.fixture
def resolver(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """The names that resolve, and their addresses."""
    known: dict[str, str] = {"host1": "10.0.0.1", "10.0.0.9": "10.0.0.9"}

    def resolve(host: str, *args: Any, **kwargs: Any) -> list[Any]:
        if host not in known:
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (known[host], 0))]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return known


def make_peers(node: FakeNode, store: FakeStore, interval_s: float = 0.01) -> ConfiguredPeers:
    return ConfiguredPeers(
        cast(Any, node),
        cast(Any, store),
        lambda: 0.0,
        lambda: None,
        refresh_resolver=None,
        interval_s=interval_s,
    )


def test_first_start_with_a_name_that_does_not_resolve_is_refused(resolver: dict[str, str]) -> None:
    node, store = FakeNode(), FakeStore()
    with pytest.raises(UsageError, match="lookup nowhere: Temporary failure"):
        asyncio.run(make_peers(node, store).start(["host1", "nowhere"]))
    assert (node.wanted, store.saved) == ({}, None)


async def test_peers_count_before_they_have_addresses(resolver: dict[str, str]) -> None:
    """Otherwise an early request would make the router divide the range alone."""
    node, store = FakeNode(), FakeStore()
    peers = make_peers(node, store)
    peers.expect(["host1"])
    assert (peers.wanted(), store.saved) == (["host1"], None)
    await peers.start(["host1"])
    peers.stop()
    assert peers.wanted() == store.saved == ["host1"]


async def test_restart_uses_stored_targets_and_waits_for_the_resolver(resolver: dict[str, str]) -> None:
    node, store = FakeNode(), FakeStore(["host1", "late"])
    peers = make_peers(node, store)
    peers.restore(["10.0.0.9"])
    assert peers.wanted() == ["host1", "late"], "known at once"
    await peers.resume()
    assert node.wanted == {"host1": "10.0.0.1"}
    assert peers.wanted() == ["host1", "late"], "including unresolved peers"
    await peers.connect(["10.0.0.9"], replace=False)
    assert store.saved == ["host1", "10.0.0.9", "late"], "a peer without an address yet is not lost"
    resolver["late"] = "10.0.0.3"
    await until(lambda: "late" in node.wanted)
    peers.stop()
    assert node.wanted["late"] == "10.0.0.3"


@pytest.mark.parametrize("replace", [True, False])
async def test_removed_peer_is_no_longer_resolved(resolver: dict[str, str], replace: bool) -> None:
    node, store = FakeNode(), FakeStore(["late"])
    peers = make_peers(node, store)
    peers.restore([])
    await peers.resume()
    if replace:
        await peers.connect([], replace=True)
    else:
        peers.forget(["late"])
    resolver["late"] = "10.0.0.3"
    await asyncio.sleep(0.05)
    peers.stop()
    assert (node.wanted, store.saved) == ({}, [])


async def test_stored_peers_survive_early_requests(resolver: dict[str, str]) -> None:
    node, store = FakeNode(), FakeStore(["host1", "10.0.0.9", "unwanted"])
    resolver["10.0.0.5"] = "10.0.0.5"
    peers = make_peers(node, store)
    peers.restore([])
    await peers.connect(["10.0.0.5"], replace=False)
    peers.forget(["unwanted"])
    assert store.saved == ["10.0.0.5", "host1", "10.0.0.9"]
    await peers.resume()
    peers.stop()
    assert set(node.wanted) == {"host1", "10.0.0.9", "10.0.0.5"}


def test_invalid_peers_are_reported_and_valid_ones_added(resolver: dict[str, str]) -> None:
    node, store = FakeNode(), FakeStore()
    errors = asyncio.run(make_peers(node, store).connect(["http://x/", "host1"], replace=False))
    assert errors == ['invalid peer name "http://x/", should be host[:port]']
    assert store.saved == ["host1"]


async def test_names_of_unconnected_peers_are_resolved_again(resolver: dict[str, str]) -> None:
    node, store, refreshes = FakeNode(), FakeStore(), []
    resolver["host2"] = "10.0.0.2"
    peers = ConfiguredPeers(
        cast(Any, node),
        cast(Any, store),
        lambda: 0.0,
        lambda: None,
        refresh_resolver=lambda: refreshes.append(1),
        interval_s=0.01,
    )
    await peers.start(["host1", "host2"])
    node.connected = {"host2"}
    resolver.update({"host1": "10.0.0.7", "host2": "10.0.0.8"})
    before = len(refreshes)
    await until(lambda: node.wanted["host1"] == "10.0.0.7")
    assert len(refreshes) > before, "the resolver's files are refreshed first"
    del resolver["host1"]
    await asyncio.sleep(0.05)
    peers.stop()
    assert node.wanted == {"host1": "10.0.0.7", "host2": "10.0.0.2"}, "the last address that was known"
    assert store.saved == ["host1", "host2"]


async def test_lookups_continue_after_a_lack_of_threads(resolver, quick_restarts, monkeypatch, caplog):
    node = FakeNode()
    peers = make_peers(node, FakeStore(["late"]))
    peers.restore([])
    await peers.resume()

    def refuse(*_):
        raise RuntimeError("can't start new thread")

    with monkeypatch.context() as patch:
        patch.setattr("weave_cli.router.peers.configured_peers.in_thread", refuse)
        await until(lambda: "RuntimeError: can't start new thread" in caplog.text)
    resolver["late"] = "10.0.0.2"
    await until(lambda: "late" in node.wanted)
    peers.stop()


@pytest.mark.parametrize("is_restart", [True, False])
async def test_slow_name_delays_no_other_peer(resolver, monkeypatch, is_restart):
    node = FakeNode()
    peers = make_peers(node, FakeStore(["slow", "host1"]))
    resolver["slow"] = "10.0.0.2"
    peers.restore([])
    if not is_restart:
        await peers.resume()
    may_answer, resolve = threading.Event(), socket.getaddrinfo

    def resolve_slowly(host, *args, **kwargs):
        if host == "slow":
            may_answer.wait()
        return resolve(host)

    monkeypatch.setattr(socket, "getaddrinfo", resolve_slowly)
    resolver.update(host1="10.0.1.1", slow="10.0.1.2")
    resuming = [asyncio.create_task(peers.resume())] if is_restart else []
    try:
        await until(lambda: node.wanted.get("host1") == "10.0.1.1")
    finally:
        may_answer.set()
    await until(lambda: node.wanted.get("slow") == "10.0.1.2")
    await asyncio.gather(*resuming)
    peers.stop()
    assert peers.wanted() == ["slow", "host1"]
