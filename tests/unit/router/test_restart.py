"""A restarting router opens the sockets of weaveDNS first, because containers are already sending queries."""

from __future__ import annotations

import socket
from pathlib import Path

import dns.message
import pytest

from tests.fakes.names import FakeNames
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router.dns.server.sockets import RESTART_MARKER, hold_sockets


def test_queries_wait_while_a_restarted_router_is_being_imported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    listen = f"--dns-listen-address=127.0.0.1:{port}"
    served = FakeNames(addresses={"web.weave.local.": [1]})
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(10)
        client.connect(("127.0.0.1", port))
        for arguments in ([listen], [listen, "--no-dns"], []):
            hold_sockets(arguments)  # the first start
            client.send(b"?")
            with pytest.raises(ConnectionRefusedError):
                client.recv(512)
            RESTART_MARKER.touch()
        hold_sockets([listen])
        client.send(dns.message.make_query("web.weave.local.", "A").to_wire())
        server = DnsServer(
            "127.0.0.1",
            port,
            served,
            domain="weave.local.",
            is_complete=lambda: True,
            may_recurse=lambda client: True,
        )
        server.start()
        try:
            assert dns.message.from_wire(client.recv(512)).answer
        finally:
            server.stop()
