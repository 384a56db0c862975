"""Clients take the reason of an error from its header, never from its text."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.fakes.real_router import THEM, US, ApiRouter, running
from tests.fakes.router_http import CannedResponse, serving
from tests.fakes.until import until
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router_api import endpoints, network_calls
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.error_reasons import (
    Reason,
    RequestRefusedError,
    format_error_header,
    parse_error_header,
)
from weave_cli.router_api.responses import AllocatorState
from weave_cli.router_api.sync import RouterClient


async def read_errors(address: str, call: endpoints.Call[object]) -> set[tuple[Reason, str]]:
    """Send the call with both clients; return the reasons and owners of their errors."""
    async with AsyncRouterClient(address) as client:
        with pytest.raises(RequestRefusedError) as from_async:
            await client.send(call)
    with pytest.raises(RequestRefusedError) as from_sync:
        await asyncio.to_thread(RouterClient(address).send, call)
    return {(caught.value.reason, caught.value.owner) for caught in (from_async, from_sync)}


async def read_canned_errors(response: CannedResponse) -> set[tuple[Reason, str]]:
    with serving({"POST /ip/_": response}) as api:
        return await read_errors(api.address, endpoints.allocate())


@pytest.mark.parametrize("reason", Reason)
async def test_header_overrides_a_misleading_text(reason: Reason) -> None:
    text = "address 10.32.0.9/12 is already owned by c1"
    assert await read_canned_errors((400, text, reason, "c2")) == {(reason, "c2")}


async def test_error_without_a_header_has_no_specific_reason() -> None:
    text = "address 10.32.0.9/12 is already owned by c1"
    assert await read_canned_errors((400, text)) == {(Reason.OTHER, "")}


def test_header_is_safe_for_any_owner() -> None:
    owner = "a&reason=other\r\né"
    header = format_error_header(Reason.ADDRESS_IN_USE, owner)
    assert header.isascii() and header.isprintable()
    assert parse_error_header(header) == (Reason.ADDRESS_IN_USE, owner, None)
    assert len(format_error_header(Reason.ADDRESS_IN_USE, "\U0001f600" * 10_000)) < 4096


@pytest.mark.parametrize("header", ["", "reason=from-a-later-version&owner=c1", "%"])
def test_unknown_reason_is_other(header: str) -> None:
    assert parse_error_header(header) == (Reason.OTHER, "", None)


def test_hint_arrives_whole_or_not_at_all() -> None:
    longest = "\U0001f600" * 400
    header = format_error_header(Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, longest, longest)
    assert len(f"X-Weave-Error: {header}") < 8190, "aiohttp's limit"
    assert parse_error_header(header).hint == longest
    assert parse_error_header(format_error_header(Reason.OTHER, hint=f"{longest}.")).hint is None


async def test_router_sends_the_hint_in_the_header_only(tmp_path: Path) -> None:
    router = ApiRouter(tmp_path / "weave.db")
    async with running(router), AsyncRouterClient(f"127.0.0.1:{router.server.port}") as client:
        with pytest.raises(RequestRefusedError) as caught:
            await client.send(network_calls.remove_network("missing"))
    assert caught.value.message == "there is no network missing"
    assert caught.value.hint == "List networks with 'weave network ls'."


@pytest.mark.parametrize(
    ("call", "reason", "owner"),
    [
        (endpoints.allocate(parse_cidr("10.9.0.0/16")), Reason.SUBNET_OUT_OF_RANGE, ""),
        (endpoints.claim(parse_cidr("10.47.0.1/12"), local_only=True), Reason.OWNED_BY_PEER, ""),
        (endpoints.claim(parse_cidr("10.32.0.1/12"), ident="c2"), Reason.ADDRESS_IN_USE, "c1"),
        (endpoints.claim(parse_cidr("10.32.0.2/12"), ident="c2"), Reason.ADDRESS_IN_USE, ""),
        (endpoints.claim(parse_cidr("10.9.0.1/16"), ident="c2"), Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, "c1"),
        (endpoints.get_report("{{.Missing}}"), Reason.TEMPLATE_FAILED, ""),
        (endpoints.get_report("{{ is owned by other peer "), Reason.OTHER, ""),
        (network_calls.remove_network("missing"), Reason.OTHER, ""),
    ],
)
async def test_router_sends_the_reason(
    tmp_path: Path, call: endpoints.Call[object], reason: Reason, owner: str
) -> None:
    router = ApiRouter(tmp_path / "weave.db", setup=IpamInit(seeds=(US, THEM)))
    async with running(router) as request:
        for path in ("/ip/c1/10.32.0.1/12", "/ip/_/10.32.0.2/12", "/ip/c1/10.9.0.1/16"):
            assert (await request("PUT", path)).status == 204
        assert await read_errors(f"127.0.0.1:{router.server.port}", call) == {(reason, owner)}


async def test_router_sends_the_allocator_state(tmp_path: Path) -> None:
    router = ApiRouter(tmp_path / "weave.db")
    subnet = parse_cidr("10.32.0.0/30")
    async with running(router), AsyncRouterClient(f"127.0.0.1:{router.server.port}") as client:
        assert await client.get_allocator_status() == (AllocatorState.UNAVAILABLE, "idle", {}, False)
        for _ in range(2):
            await client.allocate(subnet)
        assert (await client.get_allocator_status()).state is AllocatorState.READY
        blocked = asyncio.create_task(client.allocate(subnet))
        await until(lambda: router.allocator.view().pending_allocations)
        assert (await client.get_allocator_status()).state is AllocatorState.EXHAUSTED
        blocked.cancel()
