"""A command that waits for an address says why, and goes on waiting."""

from __future__ import annotations

import asyncio
import json
import time

import pytest

from tests.fakes.real_router import ApiRouter, running
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import serving
from tests.fakes.until import until
from weave_cli.attach import allocation_wait
from weave_cli.attach.address_claims import claim_addresses
from weave_cli.base.settings import read_settings
from weave_cli.net.addresses import FromSubnet, parse_cidr
from weave_cli.router_api.sync import RouterClient


@pytest.fixture(autouse=True)
def _check_often(monkeypatch) -> None:
    monkeypatch.setattr(allocation_wait, "_CHECK_INTERVAL_S", 0.005)


async def test_full_subnet_is_reported_once_and_a_released_address_ends_the_wait(tmp_path) -> None:
    router = ApiRouter(tmp_path / "weave.db")
    reporter = FakeReporter()
    async with running(router) as request:
        settings = read_settings({"WEAVE_HTTP_ADDR": f"127.0.0.1:{router.server.port}"})
        for owner in ("first", "second"):
            await request("POST", f"/ip/{owner}/10.32.0.0/30")
        specs = [FromSubnet(parse_cidr("10.32.0.0/30"))]
        arguments = (RouterClient(settings.http_address), "third", specs, settings, reporter)
        claim = asyncio.create_task(asyncio.to_thread(claim_addresses, *arguments, check_alive=False))
        try:
            await until(lambda: reporter.notices)
            await asyncio.sleep(0.05)
            assert not claim.done()
        finally:
            await request("DELETE", "/ip/first")
        assert await claim == (parse_cidr("10.32.0.1/30"),)
    (notice,) = reporter.notices
    assert notice.startswith("Still waiting for an address in 10.32.0.0/30: the subnet is full; remove")


@pytest.mark.parametrize(
    ("unreachable", "state", "is_paused", "phrase", "is_notice"),
    [
        (["host2"], "exhausted", False, "cannot reach host2", True),
        ([], "unavailable", False, "awaiting consensus", False),
        ([], "exhausted", True, "another weave command", False),
    ],
)
def test_other_causes(monkeypatch, unreachable, state, is_paused, phrase, is_notice) -> None:
    monkeypatch.setattr(allocation_wait, "is_allocation_paused", lambda: is_paused)
    responses = {
        "GET /ipinfo/unreachable": (200, json.dumps(unreachable)),
        "GET /ipinfo/status": (200, json.dumps({"state": state, "description": "awaiting consensus"})),
    }
    reporter = FakeReporter()
    deadline = time.monotonic() + 10
    with (
        serving(responses) as api,
        allocation_wait.explaining_wait(read_settings({"WEAVE_HTTP_ADDR": api.address}), None, reporter),
    ):
        while len(reporter.steps) < 2 and time.monotonic() < deadline:
            time.sleep(0.005)
    assert phrase in (reporter.notices if is_notice else reporter.steps)[-1]
    assert bool(reporter.notices) == is_notice
