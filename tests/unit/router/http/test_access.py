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

from tests.fakes.real_router import US, ApiRouter, running
from tests.fakes.until import until
from weave_cli.base.control_socket import TcpChanges, control_socket
from weave_cli.base.errors import HostError, RouterError
from weave_cli.cli.doctor.checks.access import explain_refusal
from weave_cli.host.system import tcp_owner
from weave_cli.host.system.tcp_owner import find_tcp_owner, find_tcp_program
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.http import connections
from weave_cli.router.http.access import detect_browser_request, is_change
from weave_cli.router.http.server import ApiServer
from weave_cli.router.http.template import process
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.report.reports import RefusedProgram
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
    """A router that accepts no changes over TCP."""
    router = ApiRouter(path, setup=IpamInit(seeds=(US,)), changes=TcpChanges.NOBODY)
    await router.start()
    try:
        yield router
    finally:
        await router.stop()


@pytest.mark.guarantees("no client; the default")
async def test_tcp_is_read_only(path: Path) -> None:
    async with running(ApiRouter(path, setup=IpamInit(seeds=(US,)), changes=TcpChanges.NOBODY)) as request:
        for target in READS:
            assert (await request("GET", target)).status == 200, target
        for method, target in CHANGES:
            refused = await request(method, target)
            assert refused.status == 403, target
            assert "only root" in await refused.text()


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
@pytest.mark.guarantees("Requests from web pages")
async def test_requests_from_web_pages_are_refused(path: Path, headers: Mapping[str, str]) -> None:
    async with running(ApiRouter(path, setup=IpamInit(seeds=(US,)))) as request:
        for method, target in (("POST", "/ip/c1"), ("GET", "/ip/c1"), ("GET", "/report?format=x")):
            assert (await request(method, target, headers=headers)).status == 403, target
        assert (await request("POST", "/ip/c1", headers={"Host": "localhost:6784"})).status == 200


def test_host_header_is_checked_only_on_loopback() -> None:
    assert detect_browser_request({"Host": "monitored.example:6784"}, is_local=False) is None
    assert detect_browser_request({}, is_local=True) is None
    assert is_change("GET", "/inquiry/facts/") and not is_change("GET", "/inquiry/facts")


@pytest.fixture(params=["netlink", "/proc"])
def owner_lookup(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "/proc":
        monkeypatch.setattr(tcp_owner, "find_tcp_socket", lambda *_: None)
    else:
        monkeypatch.setattr(tcp_owner, "_find_row", lambda *_: None)


@pytest.mark.usefixtures("owner_lookup")
def test_owner_of_a_connection_is_known_on_this_host_only() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server_address = listener.getsockname()
        with socket.create_connection(server_address) as client:
            client_address = client.getsockname()
            assert find_tcp_owner(client_address, server_address) == os.getuid()
            assert find_tcp_owner(("203.0.113.9", client_address[1]), server_address) is None
        with socket.socket(socket.AF_INET6) as mapped:
            mapped.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            mapped.connect(("::ffff:127.0.0.1", server_address[1]))
            client_address = ("127.0.0.1", mapped.getsockname()[1])
            assert find_tcp_owner(client_address, server_address) == os.getuid()


@pytest.mark.usefixtures("owner_lookup")
def test_remote_client_does_not_belong_to_the_listener_on_its_source_port() -> None:
    with socket.create_server(("", 0)) as listener:
        port = listener.getsockname()[1]
        assert find_tcp_owner(("203.0.113.9", port), ("127.0.0.1", 6784)) is None


def test_listener_on_the_former_port_of_a_client_is_not_that_client() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        assert find_tcp_program(listener.getsockname()) is None


@pytest.mark.usefixtures("owner_lookup")
def test_closed_connection_has_no_owner() -> None:
    """The kernel still lists it, with the user ID of root."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        server_address = listener.getsockname()
        client = socket.create_connection(server_address)
        client_address = client.getsockname()
        accepted, _ = listener.accept()
        with accepted:
            client.close()
            ports = (f":{client_address[1]:04X} ", f":{server_address[1]:04X} ")
            lines = Path("/proc/net/tcp").read_text().splitlines()
            listed = [line for line in lines if all(port in line for port in ports)]
            assert len(listed) == 2
            assert find_tcp_owner(client_address, server_address) is None


async def test_changes_from_root_can_be_allowed_over_tcp(path: Path) -> None:
    """The lab tests cover other users."""
    async with running(ApiRouter(path, setup=IpamInit(seeds=(US,)), changes=TcpChanges.ROOT)) as request:
        for target in ("/ip/c1", "/forget"):
            assert (await request("POST", target)).status == 200


async def test_clients_make_changes_through_the_root_socket(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        "weave_cli.router_api.transport.control_socket", lambda address, _="": f"{path.parent}/{address}"
    )
    async with read_only_router(path) as router:
        address = f"127.0.0.1:{router.server.port}"
        socket_path = path.parent / address
        socket_path.touch()
        socket_path.unlink()
        root_server = ApiServer(router, str(socket_path))
        async with AsyncRouterClient(address) as client:
            with pytest.raises(RouterError, match="only root"):
                await client.allocate()
            await root_server.start()
            assert stat.S_IMODE(socket_path.stat().st_mode) == 0o600
            assert str(await client.allocate()) == "10.32.0.1/12"
            sync_client = RouterClient(address)
            assert str(await asyncio.to_thread(sync_client.allocate, ident="c1")) == "10.32.0.2/12"
            await root_server.stop()
            assert not socket_path.exists()
            # A killed router leaves a stale socket, so clients fall back to TCP.
            with socket.socket(socket.AF_UNIX) as dead:
                dead.bind(str(socket_path))
            assert await client.list_owned() != {}
            assert await asyncio.to_thread(sync_client.list_owned)
            await root_server.start()
            await root_server.stop()


def test_socket_path_depends_on_the_address() -> None:
    assert control_socket("127.0.0.1:6784") == "/run/weave/router.sock"
    assert control_socket("10.0.0.1:7784", "/weavedb") == "/weavedb/router-10.0.0.1:7784.sock"


async def test_listen_error_names_the_socket(path: Path) -> None:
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


@pytest.mark.parametrize("prefix", [b"", b"GET /sta", b"POST /ip/c1 HTTP/1.1\r\nHost: "])
async def test_unfinished_requests_do_not_block_other_clients(
    path: Path, monkeypatch: pytest.MonkeyPatch, prefix: bytes
) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 30)
    async with read_only_router(path) as router:
        silent = [await asyncio.open_connection("127.0.0.1", router.server.port) for _ in range(60)]
        for _, writer in silent:
            writer.write(prefix)
        assert await read_status(router) == b"HTTP/1.1 200 OK\r\n"
        await until(lambda: sum(reader.at_eof() or bool(reader.exception()) for reader, _ in silent) >= 30)
        for _, writer in silent:
            writer.close()


@pytest.mark.guarantees("it closes the oldest connection of the user or host that has the most")
async def test_user_with_most_connections_loses_them(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "MAX_CONNECTIONS", 10)
    monkeypatch.setattr(
        connections, "find_user", lambda transport: int(transport.get_extra_info("peername")[0][-1])
    )

    async def request(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"GET /domain HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await reader.readuntil(b"200 OK")

    async with read_only_router(path) as router:
        streams = []
        for user in (1, *[2] * 20, 3):
            streams.append(
                await asyncio.open_connection(
                    "127.0.0.1", router.server.port, local_addr=(f"127.0.0.{user}", 0)
                )
            )
            await request(*streams[-1])
        await request(*streams[0])
        for _, writer in streams:
            writer.close()


async def test_unfinished_request_times_out(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connections, "_HEADER_TIMEOUT_S", 0.2)
    async with read_only_router(path) as router:
        reader, writer = await asyncio.open_connection("127.0.0.1", router.server.port)
        writer.write(b"GET /status HTTP/1.1\r\n")
        assert await reader.read() == b""
        writer.close()


@pytest.mark.parametrize(
    ("pieces", "status"),
    [((b"GET /domain HT", b"TP/1.1\r\nHost: localhost\r\n", b"\r\n"), b"200"), ((b"\x16\x03\x01",), b"400")],
)
async def test_first_request_may_be_fragmented_or_invalid(
    path: Path, pieces: tuple[bytes, ...], status: bytes
) -> None:
    async with read_only_router(path) as router:
        reader, writer = await asyncio.open_connection("127.0.0.1", router.server.port)
        for piece in pieces:
            writer.write(piece)
            await asyncio.sleep(0.02)
        assert (await reader.readline()).split()[1] == status
        writer.close()


async def test_refused_programs_are_logged_once(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """Programs written for Weave Net ignore the response."""
    router = ApiRouter(path, setup=IpamInit(seeds=(US,)), changes=TcpChanges.NOBODY)
    async with running(router) as request:

        async def read_refused() -> list[dict[str, object]] | None:
            report = await (await request("GET", "/report", headers={"Accept": "application/json"})).json()
            programs: list[dict[str, object]] | None = report.get("RefusedPrograms")
            return programs

        assert await read_refused() is None
        for number in range(3):
            await request("PUT", f"/name/c%1b{number}/10.32.0.1", headers={"User-Agent": "scope/1.13"})
        for number in range(100):
            await request("POST", "/connect", headers={"User-Agent": f"made-up-{number}"})
        refused = await read_refused()
    assert refused is not None
    first, *others = refused
    assert (first["Program"], first["User"], first["Count"]) == ("scope/1.13", os.getuid(), 3)
    assert first["Request"] == r"PUT /name/c\x1b2/10.32.0.1"
    assert len(others) < 20
    messages = [record.getMessage() for record in caplog.records if "scope" in record.getMessage()]
    assert len(messages) == 1 and "WEAVE_HTTP_CHANGES=" in messages[0]


def test_doctor_names_the_program_and_both_fixes() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        with socket.create_connection(listener.getsockname()) as client:
            process = find_tcp_program(client.getsockname())
    assert process is not None and process.pid == os.getpid()
    program: RefusedProgram = {
        "Program": "Go-http-client/1.1",
        "User": 0,
        "Address": "127.0.0.1:50000",
        "Request": "PUT /name/c1/10.32.0.1",
        "Count": 7,
    }
    finding = explain_refusal(program, "scope (pid 8)", "/run/weave/router.sock")
    assert "7 changes by scope (pid 8), Go-http-client/1.1 of user 0;" in finding.message
    assert "/run/weave/router.sock" in str(finding.fix) and "WEAVE_HTTP_CHANGES=root" in str(finding.fix)
    finding = explain_refusal({**program, "User": 1000}, "", "/x")
    assert "WEAVE_HTTP_CHANGES=anyone" in str(finding.fix)


async def test_plugin_does_not_wait_for_the_templates_of_users(path: Path, mocker: MockerFixture) -> None:
    rendering = mocker.patch.object(process, "render_in_subprocess")
    async with (
        read_only_router(path) as router,
        AsyncRouterClient(f"127.0.0.1:{router.server.port}") as client,
    ):
        assert await client.own_name() == US
    rendering.assert_not_called()
