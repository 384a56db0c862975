"""Many readers of the TCP port neither delay root's socket, nor cause work after they have gone."""

import asyncio

from tests.fakes.real_router import US, ApiRouter, running
from weave_cli.net.ipam_init import IpamInit
from weave_cli.router.http.server import ApiServer

_READERS = 100
_REQUEST = b"GET /status/peers HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"


async def test_readers_yield_to_the_control_socket_and_end_with_their_connection(tmp_path, mocker):
    router = ApiRouter(tmp_path / "weave.db", setup=IpamInit(seeds=(US,)))
    async with running(router):
        public = ApiServer(router, "127.0.0.1:0")
        servers = public, ApiServer(router, f"{tmp_path}/s")
        for server in servers:
            await server.start()
        readers = [await asyncio.open_connection("127.0.0.1", public.port) for _ in range(_READERS)]
        reader, writer = await asyncio.open_unix_connection(f"{tmp_path}/s")

        async def ask_as_root():
            writer.write(b"GET /no-such-page HTTP/1.1\r\nHost: localhost\r\n\r\n")
            await reader.readuntil(b"not found\n")

        for client, connection in readers:  # all have been accepted when each has had a response
            connection.write(b"GET /no-such-page HTTP/1.1\r\nHost: localhost\r\n\r\n")
            await client.readuntil(b"not found\n")
        reports = mocker.spy(router, "report")
        for _, connection in readers:
            connection.write(_REQUEST * 10)
        await ask_as_root()
        assert reports.call_count < _READERS / 4
        await readers[0][0].readuntil(b"200 OK")

        for _, connection in readers:
            connection.transport.abort()
        for _ in range(_READERS):
            await ask_as_root()
        assert reports.call_count < _READERS / 2
        writer.close()
        for server in servers:
            await server.stop()


async def test_a_reader_does_not_wait_for_all_requests_of_another_user(tmp_path, mocker):
    router = ApiRouter(tmp_path / "weave.db", setup=IpamInit(seeds=(US,)))
    async with running(router):
        server = ApiServer(router, "127.0.0.1:0")
        await server.start()
        readers = [await asyncio.open_connection("127.0.0.1", server.port) for _ in range(_READERS + 1)]
        for client, connection in readers:
            connection.write(b"GET /no-such-page HTTP/1.1\r\nHost: localhost\r\n\r\n")
            await client.readuntil(b"not found\n")
        reader, writer = readers[-1]
        own_address = writer.get_extra_info("sockname")
        mocker.patch(
            "weave_cli.router.http.access.find_tcp_owner", lambda client, _: int(client == own_address)
        )
        reports = mocker.spy(router, "report")
        for _, connection in readers[:-1]:
            connection.write(_REQUEST * 10)
        await readers[0][0].readuntil(b"200 OK")
        writer.write(_REQUEST)
        await reader.readuntil(b"200 OK")
        assert reports.call_count < _READERS / 4
        for _, connection in readers:
            connection.transport.abort()
        await server.stop()
