"""A launch that waits for its inviter, with real connections over loopback."""

from __future__ import annotations

import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import replace

import pytest

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import WeaveError
from weave_cli.lifecycle.membership import join_client
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.lifecycle.membership.join_listener import MAX_CLIENTS
from weave_cli.net.host_keys import HostKey
from weave_cli.net.join_messages import BUSY, UNREADABLE, frame_join_message, open_request, seal_response
from weave_cli.net.join_token import JOIN_HEADER, Dial, Token, format_token, parse_token

INVITER = HostKey(bytes(32))


@pytest.fixture
def port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def make_token(port: int) -> Token:
    dial = Dial(port, "server.example.com:7000")
    return Token(inviter=INVITER.public, secret=bytes(range(16)), expires=2**32 - 1, addresses=(), dial=dial)


def connect(port: int, source: str) -> socket.socket:
    for _ in range(1000):
        with suppress(ConnectionRefusedError):
            return socket.create_connection(("127.0.0.1", port), 20, (source, 0))
        time.sleep(0.01)
    raise AssertionError("the launch does not listen")


def read_request(connection: socket.socket) -> bytes:
    connection.sendall(JOIN_HEADER)
    with connection.makefile("rb") as file:
        assert file.read(len(JOIN_HEADER)) == JOIN_HEADER
        return file.read(int.from_bytes(file.read(4), "big"))


def fail(token: Token) -> WeaveError:
    with pytest.raises(WeaveError) as caught:
        JoinClient(token, "server", "127.0.0.1").read_options()
    return caught.value


def test_the_token_has_the_port_and_the_address() -> None:
    assert parse_token(format_token(make_token(6783))) == make_token(6783)
    for port in (0, 65536):
        with pytest.raises(WeaveError, match="mistyped"):
            parse_token(format_token(make_token(port)))


def test_other_clients_neither_end_nor_block_the_wait(port: int) -> None:
    token = make_token(port)
    client = JoinClient(token, "nickname", "127.0.0.1")
    key = client.key.public
    with ThreadPoolExecutor() as pool, ExitStack() as stack:
        options = pool.submit(client.read_options)
        inviter = stack.enter_context(connect(port, "127.0.0.2"))
        request = read_request(inviter)
        assert open_request(request, INVITER)
        assert not any(text.encode() in request for text in (token.secret.hex(), key, "nickname"))

        idle = [stack.enter_context(connect(port, "127.0.0.3")) for _ in range(2 * MAX_CLIENTS)]
        assert idle[0].recv(1) == b""
        idle[-1].sendall(b"weave\1\2")
        assert idle[-1].recv(1) == b""
        forged = seal_response({"options": {}}, request, HostKey(b"x" * 32), key)
        replayed = seal_response({"options": {}}, b"an earlier request", INVITER, key)
        for data in (b"\xff" * 4, *map(frame_join_message, (b"", BUSY, UNREADABLE, forged, replayed))):
            with connect(port, "127.0.0.3") as other:
                read_request(other)
                other.sendall(data)
                assert other.recv(1) == b""

        response = {"options": {"--port": port}, "records": ["x" * 1_000_000]}
        inviter.sendall(frame_join_message(seal_response(response, request, INVITER, key)))
        assert options.result() == {"--port": port}
    assert client.address == "127.0.0.2"


def test_each_failed_wait_has_its_own_error(port: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(join_client, "_DIAL_WAIT_S", 0.01)
    token = make_token(port)
    error = fail(token)
    assert error.code is Code.INVITER_UNREACHABLE
    assert "server.example.com:7000" in error.message
    assert f"TCP port {port} and UDP ports {port} and {port + 1}" in str(error.hint)
    assert fail(replace(token, expires=1)).code is Code.TOKEN_EXPIRED
    with socket.create_server(("127.0.0.1", port)):
        assert fail(token).code is Code.PORT_IN_USE


def test_an_unreachable_inviter_leads_to_dial(port: int) -> None:
    for host in ("127.0.0.1", "localhost"):
        token = replace(make_token(port), dial=None, addresses=(f"{host}:{port}",))
        assert "weave invite --dial" in str(fail(token).hint)
