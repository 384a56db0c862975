"""The start order of a restarting router, whose containers are already querying weaveDNS."""

from __future__ import annotations

import asyncio
import socket
from pathlib import Path

import dns.asyncquery
import dns.message
import pytest

from tests.fakes.names import FakeNames
from tests.fakes.until import until
from weave_cli.net.addresses import parse_address
from weave_cli.router.assembly import Router
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router.dns.server.sockets import SENTINEL, hold_sockets
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.options import parse_options


async def _wait_for_dns(router: Router) -> NameRecordService:
    names = router.names
    assert names is not None
    await until(lambda: names.server.port)
    return names


async def test_dns_responds_before_the_data_path_is_ready(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def prepare() -> None:
        await asyncio.Event().wait()

    monkeypatch.chdir(tmp_path)
    options = ["--dns-listen-address=127.0.0.1:0", "--http-addr=127.0.0.1:0", "--port=16783", "--resume"]
    for is_restart in (False, True):
        router = Router(parse_options([f"--state-dir={tmp_path}", "--name=7a:00:00:00:00:01", *options]))
        monkeypatch.setattr(router._datapath.core, "prepare", prepare)
        starting = asyncio.create_task(router.start(asyncio.Event()))
        names = await _wait_for_dns(router)
        if not is_restart:
            names.add("web.weave.local.", "c1", parse_address("10.32.0.5"))
        query = dns.message.make_query("web.weave.local.", "A")
        response = await dns.asyncquery.udp(query, "127.0.0.1", port=names.server.port, timeout=10)
        assert [str(data) for rrset in response.answer for data in rrset] == ["10.32.0.5"]
        starting.cancel()
        await asyncio.gather(starting, return_exceptions=True)
        await router.stop()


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
            SENTINEL.touch()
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
