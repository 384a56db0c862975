"""The router's side of the exchange with the plugin."""

from __future__ import annotations

import asyncio

from tests.fakes.until import until
from weave_cli.router.networks import plugin_feed
from weave_cli.router.networks.plugin_feed import PluginFeed
from weave_cli.router_api.network_copies import Copy, CopyState

_COPIES = {"shop": Copy(CopyState.READY, version=3)}


async def connect() -> tuple[PluginFeed, list]:
    """A feed whose plugin has made its first request, and the results that the feed passes on from then."""
    results: list = []
    feed = PluginFeed(results.append)
    assert await feed.watch("")
    assert results.pop() == {}
    return feed, results


async def test_a_report_for_another_run_of_the_router_is_ignored() -> None:
    former, _ = await connect()
    feed, results = await connect()
    for revision in (former.revision, ""):
        feed.report(revision, _COPIES)
    assert results == []


async def test_a_refresh_waits_for_the_report_of_its_own_revision(monkeypatch) -> None:
    monkeypatch.setattr(plugin_feed, "_REFRESH_LIMIT_S", 3600)
    feed, _ = await connect()
    earlier = feed.revision
    refresh = asyncio.create_task(feed.refresh())
    assert await feed.watch(earlier)
    feed.report(earlier, _COPIES)
    await asyncio.sleep(0.01)
    assert not refresh.done()
    feed.report(feed.revision, _COPIES)
    await refresh


async def test_a_late_report_does_not_bring_back_a_plugin_that_has_stopped(monkeypatch) -> None:
    monkeypatch.setattr(plugin_feed, "_ABSENCE_S", 0)
    feed, results = await connect()
    await until(lambda: results)
    feed.report(feed.revision, _COPIES)
    assert results == [None]
