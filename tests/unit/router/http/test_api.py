"""The API over loopback with real services: blocking calls, clients that disconnect, a full disk."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import aiohttp
import pytest

from tests.fakes.real_router import THEM, US, ApiRouter, running
from tests.fakes.records import make_record
from tests.fakes.until import until
from weave_cli.base.errors import HostError, StoreError
from weave_cli.host.firewall.facts import Exposure
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.http.server import ApiServer
from weave_cli.router.mesh.peers import Peer
from weave_cli.router.mesh.topology_codec import encode_peers
from weave_cli.router_api.container_records import format_record
from weave_cli.router_api.endpoints import INSTANCE_HEADER


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "weave.db"


BLOCKING_CALLS = [
    ("POST", "/ip/c1"),
    ("POST", "/ip/c1/10.33.0.0/24"),
    ("PUT", "/ip/c1/10.32.0.7/12"),
    ("GET", "/ring"),
]


def count_pending(router: ApiRouter) -> int:
    view = router.allocator.view()
    return len(view.pending_allocations) + len(view.pending_claims)


@pytest.mark.parametrize(("method", "target"), BLOCKING_CALLS)
async def test_disconnect_cancels_the_pending_request(path: Path, method: str, target: str) -> None:
    router = ApiRouter(path, setup=IpamInit(peer_count=3))
    async with running(router) as request:
        call = asyncio.create_task(request(method, target))
        await until(lambda: bool(router.addresses._waiting))
        assert count_pending(router) == (target != "/ring")
        call.cancel()
        await until(lambda: not router.addresses._waiting)
        assert count_pending(router) == 0
        create_ring(router)
        assert router.allocator.view().entries
        assert router.allocator.owned() == {}
        # The same client reconnects and is served.
        assert (await request("POST", "/ip/c1")).status == 200


def create_ring(router: ApiRouter) -> None:
    """Deliver another peer's gossip that gives us the whole range."""
    donor = ApiRouter(router.store.path.with_name("donor.db"), setup=IpamInit(seeds=(US,)))
    try:
        state = donor.allocator.sender.encode_state(router.clock())
    finally:
        donor.store.close()
    router.allocator.exchange.on_broadcast(THEM, state, router.clock())
    router.pump()


@pytest.mark.parametrize(
    ("method", "target", "status", "body"),
    [
        ("POST", "/ip/c1", 200, "10.32.0.1/12"),
        ("PUT", "/ip/c1/10.32.0.7/12", 204, ""),
        ("GET", "/ring", 200, ""),
    ],
)
async def test_blocking_call_returns_once_there_is_a_ring(
    path: Path, method: str, target: str, status: int, body: str
) -> None:
    router = ApiRouter(path, setup=IpamInit(peer_count=3))
    async with running(router) as request:
        call = asyncio.create_task(request(method, target))
        await until(lambda: bool(router.addresses._waiting))
        create_ring(router)
        response = await call
        assert (response.status, await response.text()) == (status, body)


async def test_claim_with_no_error_on_unknown_returns_immediately(path: Path) -> None:
    router = ApiRouter(path, setup=IpamInit(peer_count=3))
    async with running(router) as request:
        response = await request("PUT", "/ip/c1/10.32.0.7/12", data={"noErrorOnUnknown": "true"})
        assert response.status == 204
        assert router.allocator.owned() == {}
        create_ring(router)
        assert list(router.allocator.owned()) == ["c1"]


async def test_calls_end_when_we_leave_the_mesh(path: Path) -> None:
    router = ApiRouter(path, setup=IpamInit(peer_count=3))
    async with running(router) as request:
        calls = [asyncio.create_task(request(method, target)) for method, target in BLOCKING_CALLS]
        await until(lambda: len(router.addresses._waiting) == len(BLOCKING_CALLS))
        assert (await request("DELETE", "/peer")).status == 204
        for call in calls:
            response = await call
            assert (response.status, await response.text()) == (200, "cancelled")
        assert await (await request("POST", "/ip/late")).text() == "cancelled"
        assert router.has_left


async def test_allocation_fails_if_it_cannot_be_stored(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    router = ApiRouter(path)
    async with running(router) as request:

        def refuse(statements: object) -> None:
            raise StoreError("cannot write weave.db: database or disk is full")

        with monkeypatch.context() as full:
            full.setattr(router.store, "_write", refuse)
            response = await request("POST", "/ip/c1")
        assert response.status == 400
        assert await response.text() == "cannot write weave.db: database or disk is full\n"
        assert router.addresses._waiting == {}
        assert await (await request("POST", "/ip/c2")).text() != ""
        assert set(router.journal.load().holdings) == set(router.allocator.owned())


@pytest.mark.parametrize(
    ("target", "status"),
    [
        ("/status", 200),
        ("/nope", 404),
        ("/connect", 405),
        ("/ip/c/x/y", 400),
        ("/report?format=%7B%7B.X%7D%7D", 500),
    ],
)
async def test_every_response_has_the_instance_header(path: Path, target: str, status: int) -> None:
    async with running(ApiRouter(path)) as request:
        response = await request("GET", target)
        assert (response.status, response.headers.get(INSTANCE_HEADER)) == (status, "4711")


async def test_status_is_unavailable_until_the_router_is_ready(path: Path) -> None:
    router = ApiRouter(path)
    router.is_ready = False
    async with running(router) as request:
        early = await request("GET", "/status")
        others = [(await request("GET", target)).status for target in ("/status/peers", "/ipinfo/tracker")]
        router.is_ready = True
        late = await request("GET", "/status")
        assert (early.status, others, late.status) == (503, [200, 200], 200)
        assert await early.text() == await late.text()


@pytest.mark.parametrize("value", ["1", "t", "true", "True", "TRUE"])
async def test_parameters_come_from_query_and_form_alike(path: Path, value: str) -> None:
    router = ApiRouter(path)
    async with running(router) as request:
        await request("POST", f"/ip/queried?check-alive={value}")
        await request("POST", "/ip/posted", data={"check-alive": value})
        await request("POST", "/ip/plain", data={"check-alive": "no"})
        holdings = router.journal.load().holdings
        assert {ident: holding.is_container for ident, holding in holdings.items()} == {
            "queried": True,
            "posted": True,
            "plain": False,
        }


@pytest.mark.parametrize(
    ("nickname", "shown"),
    [
        (b"h\xf4te".decode("utf-8", "surrogateescape"), "h?te"),
        ("a\n<- 10.0.0.9 forged\x1b]0;title\x07", r"a\n<- 10.0.0.9 forged\x1b]0;title\x07"),
    ],
)
async def test_odd_nicknames_of_peers_are_escaped(path: Path, nickname: str, shown: str) -> None:
    router = ApiRouter(path)
    router.meet(encode_peers([Peer(name=THEM, nickname=nickname, uid=2, version=1)]), nickname=nickname)
    async with running(router) as request:
        for target in ("/status/connections", "/status/peers", "/report?format={{.Router.Peers}}"):
            response = await request("GET", target)
            assert response.status == 200
            assert shown in await response.text()
        response = await request("GET", "/report", headers={"Accept": "application/json"})
        assert shown in {peer["NickName"] for peer in (await response.json())["Router"]["Peers"]}


async def test_container_records_are_put_listed_reported_and_removed(path: Path) -> None:
    record = format_record(make_record("db")._replace(service="a\x1b]0;title\x07"))
    async with running(ApiRouter(path)) as request:
        for text in ("", "{", "[]", *(json.dumps({**record, key: "x"}) for key in ("Health", "ContainerID"))):
            assert (await request("PUT", "/container/db", data={"record": text})).status == 400
        assert await (await request("GET", "/container")).text() == "[]\n"
        assert (await request("PUT", "/container/db", data={"record": json.dumps(record)})).status == 204
        assert json.loads(await (await request("GET", "/container")).text()) == [record]
        report = await (await request("GET", "/report", headers={"Accept": "application/json"})).json()
        origin = report["Router"]["Name"]
        assert report["DNS"]["Containers"] == [{**record, "Service": r"a\x1b]0;title\x07", "Origin": origin}]
        for _ in range(2):
            assert (await request("DELETE", "/container/db")).status == 204
        assert await (await request("GET", "/container")).text() == "[]\n"


async def test_connection_attributes_are_escaped(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    attributes = {"name": "sleeve", "why": "waiting for UDP heartbeat from a\x1b]0;title\x07", "mtu": 1400}
    monkeypatch.setattr("tests.fakes.real_router._Connections.attributes", lambda *_: attributes)
    router = ApiRouter(path)
    router.meet(encode_peers([Peer(name=THEM, nickname="a", uid=2, version=1)]), nickname="a")
    async with running(router) as request:
        text = await (await request("GET", "/status/connections")).text()
        assert r"from a\x1b]0;title\x07" in text and "\x1b" not in text


async def test_addresses_stay_exposed_until_hidden(path: Path) -> None:
    router = ApiRouter(path)
    async with running(router) as request:
        assert (await request("POST", "/expose/10.32.5.1/12")).status == 204
        assert (await request("POST", "/expose/10.3.0.1/16?skipNAT=true")).status == 204
        assert router.exposed == (
            Exposure(parse_cidr("10.32.5.1/12")),
            Exposure(parse_cidr("10.3.0.1/16"), masquerades=False),
        )
        assert (await request("POST", "/expose/10.3.0.1/16")).status == 204
        assert router.exposed[1].masquerades, "the last request wins"
        assert (await request("DELETE", "/expose/10.32.5.1/12")).status == 204
        assert (await request("DELETE", "/expose/10.9.9.9/24")).status == 204
        assert [exposure.cidr for exposure in router.exposed] == [parse_cidr("10.3.0.1/16")]


async def test_failed_exposure_is_reported_and_not_stored(path: Path) -> None:
    router = ApiRouter(path)
    async with running(router) as request:
        bad = await request("POST", "/expose/10.3.0.1/16?skipNAT=maybe")
        assert (bad.status, await bad.text()) == (400, "unable to parse skipNAT option: maybe\n")
        router.refusal = HostError("the kernel does not like it")
        refused = await request("POST", "/expose/10.3.0.1/16")
        assert refused.status == 500
        assert await refused.text() == "unable to expose: the kernel does not like it\n"
        router.refusal = None
        assert (await request("POST", "/expose/10.4.0.1/16")).status == 204
        assert [exposure.cidr for exposure in router.exposed] == [parse_cidr("10.4.0.1/16")]


async def test_read_only_server_has_only_status_routes(path: Path) -> None:
    router = ApiRouter(path)
    read_only = ApiServer(router, "127.0.0.1:0", is_read_only=True)
    async with running(router), aiohttp.ClientSession() as session:
        await read_only.start()
        base = f"http://127.0.0.1:{read_only.port}"
        statuses = {}
        for method, target in (
            *(("GET", "/status"), ("GET", "/status/peers"), ("GET", "/report?format=x")),
            *(("POST", "/ip/c1"), ("POST", "/connect"), ("DELETE", "/peer"), ("GET", "/domain")),
        ):
            async with session.request(method, base + target) as response:
                statuses[target] = response.status
        await read_only.stop()
    assert statuses.pop("/status") in (200, 503)
    assert statuses == {
        **{"/status/peers": 200, "/report?format=x": 200},
        **dict.fromkeys(("/ip/c1", "/connect", "/peer", "/domain"), 404),
    }
