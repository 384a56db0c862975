from __future__ import annotations

import asyncio
from typing import Any, cast

from tests.fakes.until import until
from weave_cli.base.errors import HostError, StoreError
from weave_cli.router.dns.server.address import DnsAddressFollower


class FakeServer:
    def __init__(self) -> None:
        self.listen_address = "172.17.0.1"
        self.log: list[str] = []
        self.refused = ""

    def start(self) -> None:
        if self.listen_address == self.refused:
            raise HostError("the port is in use")
        self.log.append(self.listen_address)

    def stop(self) -> None:
        self.log.append("stop")

    def upstream_servers(self) -> tuple[str, ...]:
        return ("10.0.0.53",)


class FakeStore:
    def __init__(self, text: str | None = None) -> None:
        self.text = text

    def find_text(self, key: str) -> str | None:
        return self.text

    def save_text(self, key: str, text: str) -> None:
        self.text = text


async def test_weavedns_follows_the_bridge_and_redirects_from_former_addresses() -> None:
    server, store = FakeServer(), FakeStore("10.0.0.53 172.17.0.1")
    bridge_address: list[str | None] = [None]
    redirects: list[tuple[str, tuple[str, ...]]] = []

    async def redirect(address: str, former: tuple[str, ...]) -> None:
        redirects.append((address, former))

    follower = DnsAddressFollower(
        cast(Any, server),
        "docker0",
        cast(Any, store),
        redirect=redirect,
        find_address=lambda _: bridge_address[0],
        poll_interval_s=0.01,
    )
    await follower.start()  # Docker has not created its bridge yet
    assert (server.log, redirects) == (["172.17.0.1"], [("172.17.0.1", ())])
    server.refused = "172.30.0.1"
    bridge_address[0] = "172.30.0.1"
    await asyncio.sleep(0.1)
    assert len(redirects) == 1
    server.refused = ""
    await until(lambda: len(redirects) == 2)
    # The host's own name server is at one of the former addresses, so that one is not redirected.
    assert redirects[-1] == ("172.30.0.1", ("172.17.0.1",))
    assert store.text == "10.0.0.53 172.17.0.1 172.30.0.1"
    bridge_address[0] = None
    await asyncio.sleep(0.05)
    assert server.listen_address == "172.30.0.1"
    await follower.stop()


async def test_move_is_completed_after_a_store_error(quick_restarts, mocker, caplog):
    server, store = FakeServer(), FakeStore()
    bridge_address = ["172.17.0.1"]
    redirect = mocker.AsyncMock()
    follower = DnsAddressFollower(
        server,
        "docker0",
        store,
        redirect=redirect,
        find_address=lambda _: bridge_address[0],
        poll_interval_s=0.01,
    )
    await follower.start()
    mocker.patch.object(store, "find_text", side_effect=[StoreError("cannot read"), store.text])
    bridge_address[0] = "172.30.0.1"
    await until(lambda: redirect.await_count == 2)
    redirect.assert_awaited_with("172.30.0.1", ("172.17.0.1",))
    assert server.log == ["172.17.0.1", "stop", "172.30.0.1"]
    assert "Traceback" in caplog.text
    await follower.stop()
