from __future__ import annotations

import asyncio
import os
import socket
import stat
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from pytest_mock import MockerFixture

from tests.fakes.api_router import US, ApiRouter, running
from tests.fakes.until import until
from weave_cli.base.control_socket import TcpChanges, control_socket
from weave_cli.base.errors import HostError, RouterError
from weave_cli.cli.doctor.checks.access import explain_refusal
from weave_cli.host.system.tcp_owner import find_tcp_owner, find_tcp_program
from weave_cli.router.http import connections
from weave_cli.router.http.access import find_page, is_change
from weave_cli.router.http.server import ApiServer
from weave_cli.router.ipam.allocator import InitialRing
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.report.refusals import RefusedProgram
from weave_cli.router_api.sync import RouterClient

CHANGES = [
    ("POST", "/connect"),
    ("POST", "/forget"),
    ("POST", "/expose/10.32.0.1/12"),
    ("DELETE", "/expose/10.32.0.1/12"),
    ("DELETE", "/peer"),
    ("PUT", "/network/shop"),
    ("DELETE", "/network/shop"),
    ("POST", "/ip/c1"),
    ("DELETE", "/ip/c1"),
    ("PUT", "/name/c1/10.32.0.1"),
    ("GET", "/inquiry/responder"),
]
READS = ["/status", "/report?format=x", "/metrics", "/ip/c1", "/ip", "/domain", "/network", "/inquiry/facts"]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "weave.db"


@asynccontextmanager
async def read_only_router(path: Path) -> AsyncIterator[ApiRouter]:
    """Its TCP port takes no changes from anybody."""
    router = ApiRouter(path, setup=InitialRing(seeds=(US,)), changes=TcpChanges.NOBODY)
    await router.start()
    try:
        yield router
    finally:
        await router.stop()


async def test_tcp_is_for_reading(path: Path) -> None:
    async with running(ApiRouter(path, setup=InitialRing(seeds=(US,)), changes=TcpChanges.NOBODY)) as ask:
        for target in READS:
            assert (await ask("GET", target)).status == 200, target
        for method, target in CHANGES:
            refused = await ask(method, target)
            assert refused.status == 403, target
            assert "for root" in await refused.text()


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://127.0.0.1:6784"},
        {"Origin": "null"},
        {"Host": "rebound.example:6784"},
        {"Host": "127.0.0.1.example"},
        {"Sec-Fetch-Site": "cross-site"},
    ],
)
async def test_web_pages_neither_change_nor_read(path: Path, headers: Mapping[str, str]) -> None:
    async with running(ApiRouter(path, setup=InitialRing(seeds=(US,)))) as ask:
        for method, target in (("POST", "/ip/c1"), ("GET", "/ip/c1"), ("GET", "/report?format=x")):
            assert (await ask(method, target, headers=headers)).status == 403, target
        assert (await ask("POST", "/ip/c1", headers={"Host": "localhost:6784"})).status == 200


def test_names_of_hosts_count_on_loopback_only() -> None:
    assert find_page({"Host": "monitored.example:6784"}, is_local=False) is None
    assert find_page({}, is_local=True) is None
    assert is_change("GET", "/inquiry/facts/") and not is_change("GET", "/inquiry/facts")


@pytest.fixture(params=["netlink", "/proc"])
def way_to_owner(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "/proc":
        monkeypatch.setattr("weave_cli.host.system.tcp_owner._ask_kernel", lambda *_: None)
    else:
        monkeypatch.setattr("weave_cli.host.system.tcp_owner._find_row", lambda *_: None)


@pytest.mark.usefixtures("way_to_owner")
def test_owner_of_a_connection_is_known_on_this_host_only() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        there = listener.getsockname()
        with socket.create_connection(there) as client:
            here = client.getsockname()
            assert find_tcp_owner(here, there) == os.getuid()
            assert find_tcp_owner(("203.0.113.9", here[1]), there) is None
        with socket.socket(socket.AF_INET6) as mapped:
            mapped.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            mapped.connect(("::ffff:127.0.0.1", there[1]))
            here = ("127.0.0.1", mapped.getsockname()[1])
            assert find_tcp_owner(here, there) == os.getuid()


@pytest.mark.usefixtures("way_to_owner")
def test_closed_connection_has_no_owner() -> None:
    """The kernel goes on listing it, with the user ID of root."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        there = listener.getsockname()
        client = socket.create_connection(there)
        here = client.getsockname()
        accepted, _ = listener.accept()
        with accepted:
            client.close()
            ports = (f":{here[1]:04X} ", f":{there[1]:04X} ")
            lines = Path("/proc/net/tcp").read_text().splitlines()
            listed = [line for line in lines if all(port in line for port in ports)]
            assert len(listed) == 2
            assert find_tcp_owner(here, there) is None


async def test_root_may_be_let_in_over_tcp(path: Path) -> None:
    """As who runs this test: the lab has others, too."""
    async with running(ApiRouter(path, setup=InitialRing(seeds=(US,)), changes=TcpChanges.ROOT)) as ask:
        for target in ("/ip/c1", "/forget"):
            assert (await ask("POST", target)).status == (200 if os.getuid() == 0 else 403)


async def test_clients_change_it_through_its_socket(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "weave_cli.router_api.ways.control_socket", lambda address, _="": f"{path.parent}/{address}"
    )
    async with read_only_router(path) as router:
        address = f"127.0.0.1:{router.server.port}"
        place = path.parent / address
        place.touch()
        place.unlink()
        for_root = ApiServer(router, str(place))
        async with AsyncRouterClient(address) as client:
            with pytest.raises(RouterError, match="for root"):
                await client.allocate()
            await for_root.start()
            assert stat.S_IMODE(place.stat().st_mode) == 0o600
            assert str(await client.allocate()) == "10.32.0.1/12"
            plain = RouterClient(address)
            assert str(await asyncio.to_thread(plain.allocate, ident="c1")) == "10.32.0.2/12"
            await for_root.stop()
            assert not place.exists()
            # One that was killed leaves it, and an older router has none.
            with socket.socket(socket.AF_UNIX) as dead:
                dead.bind(str(place))
            assert await client.list_owned() != {}
            assert await asyncio.to_thread(plain.list_owned)
            await for_root.start()
            await for_root.stop()


def test_socket_belongs_to_the_address() -> None:
    assert control_socket("127.0.0.1:6784") == "/run/weave/router.sock"
    assert control_socket("10.0.0.1:7784", "/weavedb") == "/weavedb/router-10.0.0.1:7784.sock"


async def test_socket_that_cannot_be_is_named(path: Path) -> None:
    async with read_only_router(path) as router:
        with pytest.raises(HostError, match=f"cannot listen on {path}/x.sock"):
            await ApiServer(router, f"{path}/x.sock").start()


async def read_status(router: ApiRouter) -> bytes:
    reader, writer = await asyncio.open_connection("127.0.0.1", router.server.port)
    try:
        writer.write(b"GET /status HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        return await reader.readline()
    finally:
        writer.close()


@pytest.mark.parametrize("beginning", [b"", b"GET /sta", b"POST /ip/c1 HTTP/1.1\r\nHost: "])
async def test_unfinished_requests_keep_nobody_out(
    path: Path, monkeypatch: pytest.MonkeyPatch, beginning: bytes
) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 30)
    async with read_only_router(path) as router:
        silent = [await asyncio.open_connection("127.0.0.1", router.server.port) for _ in range(60)]
        for _, writer in silent:
            writer.write(beginning)
        assert await read_status(router) == b"HTTP/1.1 200 OK\r\n"
        await until(lambda: sum(reader.at_eof() or bool(reader.exception()) for reader, _ in silent) >= 30)
        for _, writer in silent:
            writer.close()


async def test_user_with_most_connections_loses_them(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 10)
    monkeypatch.setattr(connections, "find_user", lambda one: int(one.get_extra_info("peername")[0][-1]))

    async def ask(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"GET /domain HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await reader.readuntil(b"200 OK")

    async with read_only_router(path) as router:
        opened = []
        for user in (1, *[2] * 20, 3):
            opened.append(
                await asyncio.open_connection(
                    "127.0.0.1", router.server.port, local_addr=(f"127.0.0.{user}", 0)
                )
            )
            await ask(*opened[-1])
        await ask(*opened[0])
        for _, writer in opened:
            writer.close()


async def test_unfinished_request_ends_in_time(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "_HEAD_S", 0.2)
    async with read_only_router(path) as router:
        reader, writer = await asyncio.open_connection("127.0.0.1", router.server.port)
        writer.write(b"GET /status HTTP/1.1\r\n")
        assert await reader.read() == b""
        writer.close()


@pytest.mark.parametrize(
    ("pieces", "status"),
    [((b"GET /domain HT", b"TP/1.1\r\nHost: localhost\r\n", b"\r\n"), b"200"), ((b"\x16\x03\x01",), b"400")],
)
async def test_first_request_may_come_in_pieces_or_be_none(
    path: Path, pieces: tuple[bytes, ...], status: bytes
) -> None:
    async with read_only_router(path) as router:
        reader, writer = await asyncio.open_connection("127.0.0.1", router.server.port)
        for piece in pieces:
            writer.write(piece)
            await asyncio.sleep(0.02)
        assert (await reader.readline()).split()[1] == status
        writer.close()


async def test_refused_programs_are_told_to_the_operator_once(
    path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Programs written for Weave Net do not look at the answer."""
    router = ApiRouter(path, setup=InitialRing(seeds=(US,)), changes=TcpChanges.NOBODY)
    async with running(router) as ask:

        async def read_refused() -> list[dict[str, object]] | None:
            report = await (await ask("GET", "/report", headers={"Accept": "application/json"})).json()
            found: list[dict[str, object]] | None = report.get("RefusedPrograms")
            return found

        assert await read_refused() is None
        for number in range(3):
            await ask("PUT", f"/name/c%1b{number}/10.32.0.1", headers={"User-Agent": "scope/1.13"})
        for number in range(100):
            await ask("POST", "/connect", headers={"User-Agent": f"made-up-{number}"})
        refused = await read_refused()
    assert refused is not None
    first, *others = refused
    assert (first["Program"], first["User"], first["Count"]) == ("scope/1.13", os.getuid(), 3)
    assert first["Request"] == r"PUT /name/c\x1b2/10.32.0.1"
    assert len(others) < 20
    told = [record.getMessage() for record in caplog.records if "scope" in record.getMessage()]
    assert len(told) == 1 and "WEAVE_HTTP_CHANGES=" in told[0]


def test_doctor_names_the_program_and_both_ways_out() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as client:
            process = find_tcp_program(client.getsockname())
    assert process is not None and process.pid == os.getpid()
    told: RefusedProgram = {
        "Program": "Go-http-client/1.1",
        "User": 0,
        "Address": "127.0.0.1:50000",
        "Request": "PUT /name/c1/10.32.0.1",
        "Count": 7,
    }
    found = explain_refusal(told, "scope (pid 8)", "/run/weave/router.sock")
    assert "changes by scope (pid 8), Go-http-client/1.1 of user 0: 7" in found.seen
    assert "/run/weave/router.sock" in found.mend and "WEAVE_HTTP_CHANGES=root" in found.mend
    found = explain_refusal({**told, "User": 1000}, "", "/x")
    assert "WEAVE_HTTP_CHANGES=anyone" in found.mend


async def test_plugin_does_not_wait_for_the_templates_of_users(path: Path, mocker: MockerFixture) -> None:
    rendering = mocker.patch("weave_cli.router.http.template.process.render_apart")
    async with (
        read_only_router(path) as router,
        AsyncRouterClient(f"127.0.0.1:{router.server.port}") as client,
    ):
        assert await client.own_name() == US
    rendering.assert_not_called()
