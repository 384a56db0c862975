"""The API over loopback with real parts behind it: calls that wait, callers that go away, a full disk."""

from __future__ import annotations

import asyncio
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import aiohttp
import pytest

from tests.fakes.api_router import THEM, US, ApiRouter, running
from tests.fakes.until import until
from weave_cli.base.errors import HostError, StoreError
from weave_cli.base.names import PeerName
from weave_cli.host.firewall.rules import Exposure
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.http.server import INSTANCE_HEADER, ApiServer, make_application
from weave_cli.router.ipam.allocator import InitialRing
from weave_cli.router.mesh.peers import Peer
from weave_cli.router.mesh.topology_codec import encode_peers


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "weave.db"


WAITING = [
    ("POST", "/ip/c1"),
    ("POST", "/ip/c1/10.33.0.0/24"),
    ("PUT", "/ip/c1/10.32.0.7/12"),
    ("GET", "/ring"),
]


def waiting(router: ApiRouter) -> int:
    view = router.allocator.view()
    return len(view.pending_allocations) + len(view.pending_claims)


@pytest.mark.parametrize(("method", "target"), WAITING)
async def test_client_that_goes_away_gets_nothing_later(path: Path, method: str, target: str) -> None:
    router = ApiRouter(path, setup=InitialRing(peer_count=3))
    async with running(router) as ask:
        call = asyncio.create_task(ask(method, target))
        await until(lambda: bool(router.addresses._waiting))
        assert waiting(router) == (target != "/ring")
        call.cancel()
        await until(lambda: not router.addresses._waiting)
        assert waiting(router) == 0
        divide(router)
        assert router.allocator.view().entries
        assert router.allocator.owned() == {}
        # The same client comes back, and is served.
        assert (await ask("POST", "/ip/c1")).status == 200


def divide(router: ApiRouter) -> None:
    """All of the range becomes ours, as another peer's gossip tells."""
    donor = ApiRouter(router.store._path.with_name("donor.db"), setup=InitialRing(seeds=(US,)))
    try:
        state = donor.allocator.encode_state(router.clock())
    finally:
        donor.store.close()
    router.allocator.on_broadcast(THEM, state, router.clock())
    router.pump()


@pytest.mark.parametrize(
    ("method", "target", "status", "body"),
    [
        ("POST", "/ip/c1", 200, "10.32.0.1/12"),
        ("PUT", "/ip/c1/10.32.0.7/12", 204, ""),
        ("GET", "/ring", 200, ""),
    ],
)
async def test_call_that_waits_is_answered_once_there_is_a_ring(
    path: Path, method: str, target: str, status: int, body: str
) -> None:
    router = ApiRouter(path, setup=InitialRing(peer_count=3))
    async with running(router) as ask:
        call = asyncio.create_task(ask(method, target))
        await until(lambda: bool(router.addresses._waiting))
        divide(router)
        answer = await call
        assert (answer.status, await answer.text()) == (status, body)


async def test_claim_that_may_be_settled_later_is_answered_at_once(path: Path) -> None:
    router = ApiRouter(path, setup=InitialRing(peer_count=3))
    async with running(router) as ask:
        answer = await ask("PUT", "/ip/c1/10.32.0.7/12", data={"noErrorOnUnknown": "true"})
        assert answer.status == 204
        assert router.allocator.owned() == {}
        divide(router)
        assert list(router.allocator.owned()) == ["c1"]


async def test_calls_end_when_we_leave_the_mesh(path: Path) -> None:
    router = ApiRouter(path, setup=InitialRing(peer_count=3))
    async with running(router) as ask:
        calls = [asyncio.create_task(ask(method, target)) for method, target in WAITING]
        await until(lambda: len(router.addresses._waiting) == len(WAITING))
        assert (await ask("DELETE", "/peer")).status == 204
        for call in calls:
            answer = await call
            assert (answer.status, await answer.text()) == (200, "cancelled")
        assert await (await ask("POST", "/ip/late")).text() == "cancelled"
        assert router.has_left


async def test_address_that_cannot_be_remembered_is_not_given(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    router = ApiRouter(path)
    async with running(router) as ask:

        def refuse(statements: object) -> None:
            raise StoreError("cannot write weave.db: database or disk is full")

        with monkeypatch.context() as full:
            full.setattr(router.store, "_write", refuse)
            answer = await ask("POST", "/ip/c1")
        assert answer.status == 400
        assert await answer.text() == "cannot write weave.db: database or disk is full\n"
        assert router.addresses._waiting == {}
        assert await (await ask("POST", "/ip/c2")).text() != ""
        assert set(router.store.load().holdings) == set(router.allocator.owned())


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
async def test_every_answer_says_which_life_of_the_router_gave_it(
    path: Path, target: str, status: int
) -> None:
    async with running(ApiRouter(path)) as ask:
        answer = await ask("GET", target)
        assert (answer.status, answer.headers.get(INSTANCE_HEADER)) == (status, "4711")


async def test_status_is_unavailable_until_the_router_is_ready(path: Path) -> None:
    router = ApiRouter(path)
    router.is_ready = False
    async with running(router) as ask:
        early = await ask("GET", "/status")
        others = [(await ask("GET", target)).status for target in ("/status/peers", "/ipinfo/tracker")]
        router.is_ready = True
        late = await ask("GET", "/status")
        assert (early.status, others, late.status) == (503, [200, 200], 200)
        assert await early.text() == await late.text()


@pytest.mark.parametrize("word", ["1", "t", "true", "True", "TRUE"])
async def test_parameters_come_from_query_and_form_alike(path: Path, word: str) -> None:
    router = ApiRouter(path)
    async with running(router) as ask:
        await ask("POST", f"/ip/queried?check-alive={word}")
        await ask("POST", "/ip/posted", data={"check-alive": word})
        await ask("POST", "/ip/plain", data={"check-alive": "no"})
        holdings = router.store.load().holdings
        assert {ident: one.is_container for ident, one in holdings.items()} == {
            "queried": True,
            "posted": True,
            "plain": False,
        }


async def test_dead_peer_is_taken_over_by_its_nickname(path: Path) -> None:
    router = ApiRouter(path, setup=InitialRing(seeds=(US, PeerName(0x99))))
    async with running(router) as ask:
        answer = await ask("DELETE", "/peer/00:00:00:00:00:99")
        assert await answer.text() == "524288 IPs taken over from 00:00:00:00:00:99\n"
        assert {entry.peer for entry in router.allocator.view().entries} == {US}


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
    async with running(router) as ask:
        for target in ("/status/connections", "/status/peers", "/report?format={{.Router.Peers}}"):
            answer = await ask("GET", target)
            assert answer.status == 200
            assert shown in await answer.text()
        answer = await ask("GET", "/report", headers={"Accept": "application/json"})
        assert shown in {peer["NickName"] for peer in (await answer.json())["Router"]["Peers"]}


async def test_what_a_connection_waits_for_is_escaped(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    attributes = {"name": "sleeve", "why": "waiting for UDP heartbeat from a\x1b]0;title\x07", "mtu": 1400}
    monkeypatch.setattr("tests.fakes.api_router._Connections.attributes", lambda *_: attributes)
    router = ApiRouter(path)
    router.meet(encode_peers([Peer(name=THEM, nickname="a", uid=2, version=1)]), nickname="a")
    async with running(router) as ask:
        text = await (await ask("GET", "/status/connections")).text()
        assert r"from a\x1b]0;title\x07" in text and "\x1b" not in text


async def test_without_an_allocator_no_peer_has_anything_to_take_over(path: Path) -> None:
    router = ApiRouter(path)
    application = make_application(
        cast(
            Any,
            SimpleNamespace(
                instance="1",
                addresses=None,
                names=None,
                exposures=None,
                isolated_networks=None,
                networks=None,
                ipv6_subnets=None,
            ),
        )
    )
    router.server._application = application
    async with running(router) as ask:
        answer = await ask("DELETE", "/peer/host2")
        assert (answer.status, await answer.text()) == (200, "")


async def test_exposures_are_wanted_of_the_host_until_they_are_hidden(path: Path) -> None:
    router = ApiRouter(path)
    async with running(router) as ask:
        assert (await ask("POST", "/expose/10.32.5.1/12")).status == 204
        assert (await ask("POST", "/expose/10.3.0.1/16?skipNAT=true")).status == 204
        assert router.exposed == (
            Exposure(parse_cidr("10.32.5.1/12")),
            Exposure(parse_cidr("10.3.0.1/16"), masquerades=False),
        )
        assert (await ask("POST", "/expose/10.3.0.1/16")).status == 204
        assert router.exposed[1].masquerades, "what was said last counts"
        assert (await ask("DELETE", "/expose/10.32.5.1/12")).status == 204
        assert (await ask("DELETE", "/expose/10.9.9.9/24")).status == 204
        assert [one.cidr for one in router.exposed] == [parse_cidr("10.3.0.1/16")]


async def test_refused_exposures_are_told_and_not_remembered(path: Path) -> None:
    router = ApiRouter(path)
    async with running(router) as ask:
        bad = await ask("POST", "/expose/10.3.0.1/16?skipNAT=maybe")
        assert (bad.status, await bad.text()) == (400, "unable to parse skipNAT option: maybe\n")
        router.refusal = HostError("the kernel does not like it")
        refused = await ask("POST", "/expose/10.3.0.1/16")
        assert refused.status == 500
        assert await refused.text() == "unable to expose: the kernel does not like it\n"
        router.refusal = None
        assert (await ask("POST", "/expose/10.4.0.1/16")).status == 204
        assert [one.cidr for one in router.exposed] == [parse_cidr("10.4.0.1/16")]


async def test_teller_answers_questions_and_takes_no_orders(path: Path) -> None:
    router = ApiRouter(path)
    teller = ApiServer(router, "127.0.0.1:0", is_read_only=True)
    async with running(router), aiohttp.ClientSession() as session:
        await teller.start()
        base = f"http://127.0.0.1:{teller.port}"
        statuses = {}
        for method, target in (
            *(("GET", "/status"), ("GET", "/status/peers"), ("GET", "/report?format=x")),
            *(("POST", "/ip/c1"), ("POST", "/connect"), ("DELETE", "/peer"), ("GET", "/domain")),
        ):
            async with session.request(method, base + target) as answer:
                statuses[target] = answer.status
        await teller.stop()
    assert statuses.pop("/status") in (200, 503)
    assert statuses == {
        **{"/status/peers": 200, "/report?format=x": 200},
        **dict.fromkeys(("/ip/c1", "/connect", "/peer", "/domain"), 404),
    }
