"""A target's name is looked up until it leads to another host."""

import pytest

from tests.unit.router.assembled.hosts import eventually, settle
from weave_cli.router.peers import configured_peers


@pytest.mark.parametrize("wrong", ["0.0.0.0", "127.0.0.1"])
async def test_name_that_has_led_to_this_host_is_looked_up_again(mesh, monkeypatch, wrong):
    home, server = mesh.add_hosts(2)
    addresses = [wrong]
    monkeypatch.setattr(configured_peers, "resolve_peer", lambda _: addresses)
    monkeypatch.setattr(configured_peers, "is_own_address", lambda address: address == wrong)
    await server.start()
    await home.start("server.test")
    await settle()
    assert not home.reaches(server)
    addresses[:] = [server.ip]
    await eventually(lambda: home.reaches(server))
