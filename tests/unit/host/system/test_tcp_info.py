from __future__ import annotations

import socket

from weave_cli.host.system.tcp_info import read_round_trip_us


def test_round_trip_on_loopback_is_short() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as here, server.accept()[0] as there:
            there.sendall(b"x")
            assert here.recv(1) == b"x"
            here.sendall(b"x")
            assert there.recv(1) == b"x"
            told = read_round_trip_us(here)
            assert told is not None and 0 < told < 1_000_000


def test_unconnected_socket_has_no_round_trip() -> None:
    with socket.socket() as unconnected:
        assert read_round_trip_us(unconnected) is None
    assert read_round_trip_us(unconnected) is None
