from __future__ import annotations

import asyncio
from typing import Any, cast

import pytest

from tests.fakes.until import until
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, StoreError
from weave_cli.host.firewall.facts import DnsRedirection
from weave_cli.router.dns.server.address import DnsAddressFollower


class FakeServer:
    def __init__(self) -> None:
        self.listen_address = "172.17.0.1"
        self.port = 53
        self.spare_port = None
        self.busy_ports = set()
        self.open_port = None
        self.log: list[str] = []
        self.refused = ""

    def start(self) -> None:
        if self.listen_address == self.refused:
            raise HostError("the port is in use")
        if (port := self.spare_port or self.port) in self.busy_ports:
            raise HostError("in use by dnsmasq", code=Code.PORT_IN_USE)
        self.open_port = port
        self.log.append(self.listen_address)

    def stop(self) -> None:
        if self.open_port:
            self.log.append("stop")
        self.open_port = None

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

    async def redirect(redirection) -> None:
        redirects.append(redirection[:2])

    follower = DnsAddressFollower(
        cast(Any, server),
        "docker0",
        cast(Any, store),
        redirect=redirect,
        find_address=lambda _: bridge_address[0],
        poll_interval_s=0.01,
    )
    await follower.start(resumes=False)  # Docker has not created its bridge yet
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
    await follower.start(resumes=False)
    mocker.patch.object(store, "find_text", side_effect=[StoreError("cannot read"), store.text])
    bridge_address[0] = "172.30.0.1"
    await until(lambda: redirect.await_count == 2)
    redirect.assert_awaited_with(DnsRedirection("172.30.0.1", ("172.17.0.1",)))
    assert server.log == ["172.17.0.1", "stop", "172.30.0.1"]
    assert "Traceback" in caplog.text
    await follower.stop()


@pytest.fixture
def follow(mocker, monkeypatch, tmp_path):
    """Starts a follower, and returns it with its server and its redirections."""
    monkeypatch.chdir(tmp_path)

    async def start(*, bridge="docker0", busy=(), resumes=True):
        server, redirect = FakeServer(), mocker.AsyncMock()
        server.busy_ports = set(busy)
        follower = DnsAddressFollower(
            server, bridge, FakeStore(), redirect=redirect, find_address=lambda _: None, poll_interval_s=0.01
        )
        await follower.start(resumes=resumes)
        return follower, server, redirect

    return start


async def test_a_busy_port_53_is_redirected_for_all_of_its_addresses(follow):
    follower, server, redirect = await follow(busy={53}, resumes=False)
    assert (server.open_port, follower.error) == (253, "")
    follower.set_exposed(["10.32.0.1"])
    await until(lambda: redirect.await_count == 2)
    redirect.assert_awaited_with(DnsRedirection("172.17.0.1", (), ("172.17.0.1", "10.32.0.1")))


async def test_port_53_is_free_until_a_start_without_a_container_that_publishes_it(follow):
    follower, server, redirect = await follow()
    await follower.set_published(False)
    assert (server.open_port, redirect.await_args.args) == (53, (DnsRedirection("172.17.0.1"),))
    await follower.set_published(True)
    assert server.open_port == 253

    follower, server, _ = await follow()
    assert server.open_port == 253
    await follower.set_published(False)
    assert server.open_port == 253
    _, server, _ = await follow()
    assert server.open_port == 53


@pytest.mark.parametrize(("bridge", "busy"), [(None, {53}), ("docker0", {53, 253})])
async def test_a_router_that_resumes_waits_for_its_port(follow, bridge, busy):
    with pytest.raises(HostError, match="in use"):
        await follow(bridge=bridge, busy=busy, resumes=False)
    follower, server, _ = await follow(bridge=bridge, busy=busy)
    assert (server.open_port, follower.error) == (None, "in use by dnsmasq")
    server.busy_ports.clear()
    await until(lambda: not follower.error)
    assert server.open_port


async def test_an_address_that_the_user_has_chosen_is_never_redirected(follow):
    follower, server, redirect = await follow(bridge=None)
    await follower.set_published(True)
    assert (server.open_port, redirect.called) == (53, False)
