"""A copy of a host whose original runs starts its router."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.fakes.loopback_mesh import LoopbackPeer, loopback_peers
from weave_cli.base.errors import HostError
from weave_cli.router.assembly import Router
from weave_cli.router.options import parse_options
from weave_cli.router.peers import name_guard


async def test_copy_knows_what_it_is_before_anybody_can_ask_it_for_an_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = LoopbackPeer(1)
    words = [f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--no-dns", "--name=7a:00:00:00:00:01"]
    monkeypatch.setattr(name_guard, "list_outer_addresses", lambda: ["127.0.0.1"])
    Router(parse_options(words))._store.close()
    monkeypatch.setattr(name_guard, "list_outer_addresses", lambda: ["10.9.9.9"])
    monkeypatch.setattr(name_guard, "is_own_address", lambda _: False)
    copy = Router(parse_options([*words, f"--port={original.port}"]))
    refusals: list[str | None] = []

    async def answer() -> None:
        refusals.append(copy._guard.refusal())
        raise HostError("that is enough")

    monkeypatch.setattr(copy._apis[0], "start", answer)
    async with loopback_peers(original):
        with pytest.raises(HostError):
            await copy.start(asyncio.Event())
        await copy.stop()
    assert refusals[0] is not None and "run 'weave rejoin' here" in refusals[0]
