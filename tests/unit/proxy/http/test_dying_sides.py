"""Either side of each kind of relay dies while both directions are full."""

import asyncio
import socket
import ssl
from contextlib import ExitStack, asynccontextmanager, suppress

import pytest

from tests.fakes.proxy_harness import running_proxy
from tests.fakes.until import until
from weave_cli.proxy.http.tls import make_context

_POST = b"POST /any HTTP/1.1\r\nHost: d\r\n"
_ENDLESS = b"Content-Length: 9000000000\r\n\r\n"
_OK = b"HTTP/1.1 200 OK\r\n"
#: What the client and Docker send first.
_OPENINGS = {
    "upgraded": (_POST + b"Upgrade: tcp\r\n\r\n", b"HTTP/1.1 101 UPGRADED\r\n\r\n"),
    "raw": (_POST + b"\r\n", _OK + b"\r\n"),
    "raw during the body": (_POST + _ENDLESS, _OK + b"\r\n"),
    "bodies": (_POST + _ENDLESS, _OK + _ENDLESS),
    "HTTP/2": (b"PRI * HTTP/2.0\r\n\r\n", b"settings"),
}
_CHUNK = bytes(16384)
_TIMEOUT_S = 20


def _open(client, listener, request, response):
    client.sendall(request)
    docker, _ = listener.accept()
    assert docker.recv(1000) == request
    docker.sendall(response)
    assert client.recv(1000) == response
    return docker


async def _fill(sock):
    """Send until the proxy accepts no more, and return the number of bytes."""
    sock.setblocking(False)
    sent = refusals = 0
    while refusals < 20:
        refusals += 1
        with suppress(BlockingIOError, ssl.SSLWantWriteError):
            while True:
                sent += sock.send(_CHUNK)
                refusals = 0
        await asyncio.sleep(0.001)
    sock.settimeout(_TIMEOUT_S)
    return sent


@pytest.fixture(params=["unix", "tls"])
def full_relay(request, tmp_path, certificates, port):
    """Opens a relay, and yields the proxy, both outer sockets, and the size of Docker's output."""
    certificate = str(certificates / "cert.pem")
    tls = {"tls": make_context(certificate, str(certificates / "key.pem"), None), "port": port}

    def connect():
        if request.param == "tls":
            plain = socket.create_connection(("127.0.0.1", port), _TIMEOUT_S)
            return ssl.create_default_context(cafile=certificate).wrap_socket(
                plain, server_hostname="127.0.0.1"
            )
        client = socket.socket(socket.AF_UNIX)
        client.connect(str(tmp_path / "weave.sock"))
        return client

    @asynccontextmanager
    async def open_relay(kind):
        async with running_proxy(tmp_path, None, **(tls if request.param == "tls" else {})) as proxy:
            with ExitStack() as stack:
                client = stack.enter_context(await asyncio.to_thread(connect))
                docker = stack.enter_context(
                    await asyncio.to_thread(_open, client, listener, *_OPENINGS[kind])
                )
                await _fill(client)
                yield proxy, client, docker, await _fill(docker)

    with socket.create_server(str(tmp_path / "docker.sock"), family=socket.AF_UNIX) as listener:
        yield open_relay


@pytest.mark.parametrize("kind", _OPENINGS)
async def test_dockers_write_fails_when_the_client_dies(full_relay, kind):
    async with full_relay(kind) as (proxy, client, docker, _):
        client.close()
        with pytest.raises(ConnectionError):
            await asyncio.to_thread(docker.sendall, _CHUNK * 100)
        await until(lambda: not proxy.server._connections)


@pytest.mark.parametrize("kind", _OPENINGS)
async def test_client_finishes_its_write_and_gets_all_output_when_docker_dies(full_relay, kind):
    async with full_relay(kind) as (proxy, client, docker, size):
        docker.close()
        await asyncio.to_thread(client.sendall, _CHUNK * 50)
        output = await asyncio.to_thread(b"".join, iter(lambda: client.recv(1 << 20), b""))
        assert len(output) == size
        client.close()
        await until(lambda: not proxy.server._connections)
