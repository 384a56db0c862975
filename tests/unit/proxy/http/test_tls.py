from __future__ import annotations

import asyncio
import socket
import ssl
from pathlib import Path

import pytest

from tests.fakes.proxy_harness import running_proxy
from weave_cli.base.errors import UsageError
from weave_cli.proxy.http import server
from weave_cli.proxy.http.tls import make_context

_HEAD = b"\r\n\r\n"
_SWITCHED = b"HTTP/1.1 101 UPGRADED\r\n\r\n"


def _server(certificates: Path, *, verifies: bool = False) -> ssl.SSLContext:
    pair = (str(certificates / "cert.pem"), str(certificates / "key.pem"))
    return make_context(pair[0], pair[1], ca=pair[0] if verifies else None)


def _client(certificates: Path, *, has_certificate: bool = True) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=str(certificates / "cert.pem"))
    if has_certificate:
        context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")
    return context


async def _respond_after_eof(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond only after the end of the input, as with `docker run -i`."""
    await reader.readuntil(_HEAD)
    writer.write(_SWITCHED)
    stdin = await reader.read()
    writer.write(b"%d bytes, " % len(stdin) + b"y" * 300_000)
    writer.close()


def _attach_with_half_close(port: int, context: ssl.SSLContext, stdin: bytes) -> bytes:
    """Attach over TLS with half-close, which the docker CLI uses but asyncio does not support."""
    with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        tls = context.wrap_bio(incoming, outgoing, server_hostname="127.0.0.1")

        def feed() -> None:
            if outgoing.pending:
                plain.sendall(outgoing.read())
            data = plain.recv(65536)
            incoming.write(data) if data else incoming.write_eof()

        def until(step: object) -> object:
            assert callable(step)
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    feed()

        until(tls.do_handshake)
        tls.write(b"POST /attach HTTP/1.1\r\nHost: d\r\nUpgrade: tcp\r\n\r\n")
        opening = b""
        while _HEAD not in opening:
            part = until(lambda: tls.read(65536))
            assert isinstance(part, bytes)
            opening += part
        for offset in range(0, len(stdin), 65536):
            tls.write(stdin[offset : offset + 65536])
        with pytest.raises(ssl.SSLWantReadError):
            tls.unwrap()
        plain.sendall(outgoing.read())
        output = opening
        while True:
            try:
                part = until(lambda: tls.read(65536))
            except (ssl.SSLZeroReturnError, ssl.SSLEOFError):
                return output
            assert isinstance(part, bytes)
            if not part:
                return output
            output += part


def _try_request(port: int, context: ssl.SSLContext | None) -> bytes:
    """Send a request and return the response; empty if the connection fails."""
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=30) as plain:
            connection = plain if context is None else context.wrap_socket(plain, server_hostname="127.0.0.1")
            with connection:
                connection.sendall(b"GET /info HTTP/1.1\r\nHost: d\r\n\r\n")
                return connection.recv(65536)
    except (ssl.SSLError, ConnectionError):
        return b""


@pytest.mark.parametrize("verifies", [False, True])
async def test_half_close(tmp_path: Path, certificates: Path, verifies: bool, port: int) -> None:
    async with running_proxy(
        tmp_path, _respond_after_eof, tls=_server(certificates, verifies=verifies), port=port
    ):
        output = await asyncio.to_thread(
            _attach_with_half_close, port, _client(certificates, has_certificate=verifies), b"x" * 1_000_000
        )

    assert output == _SWITCHED + b"1000000 bytes, " + b"y" * 300_000


@pytest.mark.parametrize("is_plain", [False, True])
async def test_clients_without_a_certificate_are_rejected(
    tmp_path: Path, certificates: Path, is_plain: bool, port: int
) -> None:
    async with running_proxy(
        tmp_path, _respond_after_eof, tls=_server(certificates, verifies=True), port=port
    ):
        context = None if is_plain else _client(certificates, has_certificate=False)
        response = await asyncio.to_thread(_try_request, port, context)

    assert b"HTTP" not in response


async def test_unfinished_handshakes_are_limited(
    tmp_path: Path, certificates: Path, monkeypatch: pytest.MonkeyPatch, port: int
) -> None:
    monkeypatch.setattr(server, "_MAX_HANDSHAKES", 3)
    async with running_proxy(tmp_path, _respond_after_eof, tls=_server(certificates), port=port):
        connections = [await asyncio.open_connection("127.0.0.1", port) for _ in range(5)]
        for reader, _ in connections[:2]:
            async with asyncio.timeout(25):  # less than the limit of a handshake
                assert await reader.read() == b""
        assert not any(reader.at_eof() for reader, _ in connections[2:])
        assert await asyncio.to_thread(_try_request, port, _client(certificates))
        for _, writer in connections:
            writer.close()


@pytest.mark.parametrize(
    ("files", "reason"),
    [
        (("cert.pem", "cert.pem", None), "cannot use certificate"),
        (("nosuch.pem", "key.pem", None), "No such file"),
        (("cert.pem", "key.pem", "key.pem"), "cannot use the certificates"),
    ],
)
def test_unusable_files_are_reported(
    certificates: Path, files: tuple[str, str, str | None], reason: str
) -> None:
    certificate, key, ca = (None if name is None else str(certificates / name) for name in files)
    assert certificate is not None
    assert key is not None

    with pytest.raises(UsageError, match=reason):
        make_context(certificate, key, ca)
