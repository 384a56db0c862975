"""Hosts with public addresses and no password, of which only one has named the other."""

import pytest

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, connections, list_problems, start, wait_for_connections
from tests.lab.helpers.other_builds import OTHER, install_release
from tests.lab.helpers.queries import enter
from tests.lab.launch.containers import RUN, run
from tests.lab.peers.health import wait_until_ok

#: The last release that admitted any address.
_OPEN_RELEASE = "fd6526b6"
_SERVER = "198.51.100.1"


def _make_public(*hosts):
    for host in hosts:
        host.run(f"ip address add 198.51.100.{host.number}/24 dev eth0")


def _list_overlays(host):
    return [(entry["Attrs"] or {}).get("name") for entry in connections(host)]


@pytest.mark.guarantees("were in the mesh")
def test_an_upgrade_keeps_the_peers_and_refuses_strangers(spare_trio):
    server, home, stranger = spare_trio
    _make_public(*spare_trio)
    for host, peer in ((server, ""), (home, _SERVER)):
        install_release(host, _OPEN_RELEASE)
        run(host, f"{OTHER} launch --wait {peer}")
    server.run(f"{RUN} --name echo --net=weave busybox nc -l -p 5000 -e cat")
    sends = f"while echo alive; do sleep 0.2; done | nc {address(server, 'echo')} 5000 >/echoed"
    start(home, "client")
    wait_for_ping(home, "client", address(server, "echo"), timeout=60)
    home.run(f"docker exec -d client sh -c '{sends}'")

    def read_echoes():
        return home.sh(f"{enter(home, 'client')} cat /echoed").stdout

    for host, upgrade in ((server, "weave relaunch"), (home, "weave stop && weave launch --resume")):
        until(lambda: _list_overlays(server) == _list_overlays(home) == ["vxlan"], 60, "vxlan is in use")
        run(host, upgrade)
        wait_for_connections(host, 1, timeout=60)
        before = read_echoes()
        until(lambda before=before: len(read_echoes()) > len(before), 60, "the connection still works")
    until(lambda: _list_overlays(server) == _list_overlays(home) == ["vxlan"], 60, "vxlan is in use")
    assert "-s 198.51.100.2/32" in server.run("iptables -S WEAVE-PEERS")

    with stranger.terminal("weave launch --host 198.51.100.3") as terminal:
        hint = " ".join(terminal.wait_for("Running router", within_s=120).split())
        assert terminal.wait_for_end() == 0
    assert 0 < hint.index("weave relaunch --encrypt") < hint.index("weave connect OTHER_HOST")
    assert "admits only private addresses" in stranger.sh(f"weave connect {_SERVER}").stderr
    with stranger.terminal("NO_COLOR=1 weave status") as terminal:
        status = " ".join(terminal.wait_for("--details").split())
    assert "does not admit this host's public address" in status
    assert 0 < status.index("weave relaunch --encrypt") < status.index("weave connect ADDRESS")
    wait_until_ok(server, 2)
    assert not list_problems(server, "firewall.")

    server.run("weave connect 198.51.100.3")
    until(lambda: _list_overlays(stranger) == ["vxlan"] * 2, 60, "the server has introduced the new host")
