"""Allocations and releases that outlive Docker's requests, through the IPAM driver."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.until import until
from tests.unit.plugin.drivers import Host, running_drivers
from weave_cli.addresses.states import State
from weave_cli.base.errors import RouterError
from weave_cli.net.addresses import Cidr
from weave_cli.router_api.aio import AsyncRouterClient


async def test_address_is_requested_again_if_it_was_being_released(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_drivers(tmp_path) as host:
        allocate = AsyncRouterClient.allocate

        async def respond_late(client: AsyncRouterClient, *arguments: Any) -> Cidr:
            cidr = await allocate(client, *arguments)
            await host.release("10.32.0.1")
            return cidr

        monkeypatch.setattr(AsyncRouterClient, "allocate", respond_late)
        assert await host.request() == "10.32.0.1/12"
        assert list(host.router.owned) == ["10.32.0.1"]
        assert host.saved() == {"10.32.0.1": State.GRANTED}


async def time_out(host: Host, **body: Any) -> None:
    with pytest.raises(RouterError, match="does not respond" if body else "within"):
        await host.request(**body)


@pytest.mark.parametrize("body", [{}, {"Address": "10.32.0.1"}])
async def test_late_allocation_is_released(tmp_path: Path, body: dict[str, Any]) -> None:
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.router.ring.clear()
        await time_out(host, **body)
        host.router.ring.set()
        # The address may be released before the test sees it, so check for the release request.
        await until(lambda: any(request.startswith("DELETE ") for request in host.router.requests))
        await until(lambda: not host.router.owned and not host.saved())
        assert host.saved() == {}


@pytest.mark.parametrize("body", [{}, {"Address": "10.32.0.1"}])
async def test_repeated_request_takes_over_pending_allocation(tmp_path: Path, body: dict[str, Any]) -> None:
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.router.ring.clear()
        await time_out(host, **body)
        await time_out(host, **body)
        again = asyncio.create_task(host.request(**body))
        await asyncio.sleep(0)
        host.router.ring.set()
        assert await again == "10.32.0.1/12"
        assert list(host.router.owned) == ["10.32.0.1"]
        assert host.saved() == {"10.32.0.1": State.GRANTED}


@pytest.mark.parametrize("address", ["10.32.0.77", "", "nonsense", "10.32.0.0"])
async def test_releasing_an_unknown_address_succeeds(tmp_path: Path, address: str) -> None:
    async with running_drivers(tmp_path) as host:
        assert await host.release(address) == {}
        assert await host.release(address, "foreign pool") == {}


async def test_release_is_retried_when_the_router_returns(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request()
        await host.router.stop()
        assert await host.release("10.32.0.1") == {}
        assert host.saved() == {"10.32.0.1": State.RELEASING}
        await host.router.start()
        host.runner.resync()
        await until(lambda: not host.saved())
        assert host.router.owned == {}


async def test_late_release_response_keeps_the_next_holders_record(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request()
        free = AsyncRouterClient.release
        requests: list[asyncio.Task[str]] = []

        async def release(client: AsyncRouterClient, address: int) -> bool:
            was_held = await free(client, address)
            requests.append(asyncio.create_task(host.request()))
            await until(lambda: host.router.owned)
            return was_held

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(AsyncRouterClient, "release", release)
            await host.release("10.32.0.1")
            assert await requests[0] == "10.32.0.1/12"
        assert host.saved() == {"10.32.0.1": State.GRANTED}


async def test_retried_release_skips_a_reassigned_address(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.request()
        await host.router.stop()
        await host.release("10.32.0.1")
        await host.router.start()
        assert await host.request(Address="10.32.0.1") == "10.32.0.1/12"
        host.runner.resync()
        await host.request()  # lets pending retries run
        assert sorted(host.router.owned) == ["10.32.0.1", "10.32.0.2"]


async def test_claim_queued_after_a_pending_one_names_the_cause(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, limit_s=0.2) as host:
        host.router.ring.clear()
        for _ in range(2):
            with pytest.raises(RouterError, match=r"10\.32\.0\.9: the host that owns it does not respond"):
                await host.request(Address="10.32.0.9")
