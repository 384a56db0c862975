from __future__ import annotations

import socket

from weave_cli.host.system.tcp_info import read_round_trip_us


def test_round_trip_on_loopback_is_short() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client, server.accept()[0] as accepted:
            accepted.sendall(b"x")
            assert client.recv(1) == b"x"
            client.sendall(b"x")
            assert accepted.recv(1) == b"x"
            round_trip = read_round_trip_us(client)
            assert round_trip is not None and 0 < round_trip < 1_000_000


def test_unconnected_socket_has_no_round_trip() -> None:
    with socket.socket() as unconnected:
        assert read_round_trip_us(unconnected) is None
    assert read_round_trip_us(unconnected) is None
