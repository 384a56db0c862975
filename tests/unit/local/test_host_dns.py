"""The daemons change only their own settings in systemd-resolved."""

import asyncio
import logging
import socket
from contextlib import nullcontext
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from weave_cli.host.system.resolved import LinkDns
from weave_cli.local import host_dns
from weave_cli.router_api import aio


class FakeResolved:
    def __init__(self):
        self.links = {}

    def is_registered(self, link):
        return self.links.get(link.link_index) == link

    def register(self, link):
        self.links[link.link_index] = link

    def revert(self, link_index):
        del self.links[link_index]


@pytest.mark.acts("configure systemd-resolved")
@pytest.mark.guarantees("`--no-dns` prevents this")
async def test_a_link_is_registered_while_the_host_is_exposed_with_dns(monkeypatch):
    resolved = FakeResolved()
    exposure = {"Device": "lo", "DNSServer": "10.33.0.1", "Domain": "shop.weave.local"}
    responses = [[exposure | {"DNSServer": ""}], [exposure], []]
    seen = []

    def respond(_request):
        seen.append(list(resolved.links.values()))
        if not responses:
            raise asyncio.CancelledError
        return responses.pop(0)

    monkeypatch.setattr(
        aio, "AsyncRouterClient", lambda _: nullcontext(AsyncMock(**{"send.side_effect": respond}))
    )
    monkeypatch.setattr(host_dns, "open_resolved", lambda _: nullcontext(resolved))
    monkeypatch.setattr(host_dns, "has_run", lambda _: True)
    monkeypatch.setattr(host_dns, "time_to_tick", lambda _: 0)
    with pytest.raises(asyncio.CancelledError):
        await host_dns.keep_resolved_current("", Path("/"))
    assert seen == [[], [], [LinkDns(socket.if_nametoindex("lo"), "10.33.0.1", "shop.weave.local")], []]


@pytest.mark.refrains("configure systemd-resolved")
def test_settings_that_the_operator_has_replaced_are_not_reverted(monkeypatch, caplog):
    caplog.set_level(logging.INFO)
    resolved = FakeResolved()
    monkeypatch.setattr(host_dns, "open_resolved", lambda _: nullcontext(resolved))
    ours = LinkDns(socket.if_nametoindex("lo"), "10.33.0.1", "shop.weave.local")
    for before in (set(), {ours}):
        host_dns.update_resolved(Path("/"), before, {ours})
    assert caplog.messages == ["registered 10.33.0.1 with systemd-resolved for shop.weave.local"]

    theirs = ours._replace(server="192.0.2.53")
    resolved.register(theirs)
    host_dns.update_resolved(Path("/"), {ours}, set())
    assert resolved.is_registered(theirs) and len(caplog.messages) == 1
