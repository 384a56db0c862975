"""Queries wait in the UDP socket while one server replaces another."""

import socket

import dns.message
import pytest

from tests.fakes.names import FakeNames
from weave_cli.host.system import socket_handover
from weave_cli.router.dns.server.server import DnsServer


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(socket_handover, "_PATH", "handover.sock")
    monkeypatch.setattr("weave_cli.router.dns.server.server._WAKE_LIMIT_S", 20)
    servers = []

    def start(address, port=0):
        server = DnsServer(
            address,
            port,
            FakeNames(),
            domain="weave.local.",
            is_complete=lambda: True,
            may_recurse=lambda _: False,
        )
        servers.append(server)
        server.start()
        return server

    yield start
    for server in servers:
        server.stop()


@pytest.mark.parametrize("address", ["127.0.0.1", "0.0.0.0"])
def test_new_server_responds_to_a_query_from_before_its_start(start, address):
    query = dns.message.make_query("version.bind", "TXT", "CH")
    old = start(address)
    with socket_handover.serve_handover(), socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(20)
        client.connect(("127.0.0.1", old.port))
        old.stop()
        client.send(query.to_wire())
        start(address, old.port)
        assert dns.message.from_wire(client.recv(512)).id == query.id


def test_server_with_another_address_opens_a_new_socket(start):
    old = start("0.0.0.0")
    with socket_handover.serve_handover():
        old.stop()
        assert start("127.0.0.1", old.port)._running._udp.getsockname() == ("127.0.0.1", old.port)


def test_port_is_free_again_if_no_server_collects_the_socket(start, tmp_path):
    old = start("127.0.0.1")
    with socket_handover.serve_handover():
        old.stop()
    assert not (tmp_path / "handover.sock").exists()
    assert start("127.0.0.1", old.port).port == old.port
