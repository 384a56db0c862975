"""The daemons change only their own settings in systemd-resolved."""

import logging
import socket
from contextlib import nullcontext
from pathlib import Path

import pytest

from weave_cli.attach import host_dns
from weave_cli.host.system.resolved import LinkDns


class FakeResolved:
    def __init__(self):
        self.links = {}

    def is_registered(self, link):
        return self.links.get(link.link_index) == link

    def register(self, link):
        self.links[link.link_index] = link

    def revert(self, link_index):
        del self.links[link_index]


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
