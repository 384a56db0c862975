"""A TCP connection between containers survives an upgrade of both hosts."""

from __future__ import annotations

from typing import Final

import pytest

import weave_cli
from tests.lab.checks import ping, until
from tests.lab.hosts import LabHost
from tests.lab.operations import address, report, wait_for_connections
from tests.lab.upgrades.older_builds import DIRECTORY, OLDER, install_older

#: Earlier releases had Docker find the guest end by an alternative name, so that it could not move it back.
_KEPT_IN_CONTAINERS: Final = """
def join_reply(endpoint_id, *, multicast_route, _reply=join_reply):
    from concurrent.futures import ThreadPoolExecutor
    from pyroute2 import IPRoute

    reply = _reply(endpoint_id, multicast_route=multicast_route)
    interface = reply["InterfaceName"]
    name, interface["SrcName"] = interface["SrcName"], interface["SrcName"].replace("vethwg", "vethwx")

    def add_name():
        with IPRoute() as netlink:
            (index,) = netlink.link_lookup(ifname=name)
            netlink.link("property_add", index=index, altname=interface["SrcName"])

    ThreadPoolExecutor().submit(add_name).result()
    return reply
"""


def echoed(host: LabHost) -> int:
    """The number of lines echoed back to the client."""
    return int(host.run("docker exec client wc -l /echoed").split()[0])


def _check_still_echoing(host: LabHost) -> None:
    before = echoed(host)
    until(lambda: echoed(host) > before + 3, 30, "lines come back over the connection")


@pytest.mark.night  # test_upgrade_releases.py checks the same with one host, from a real release
def test_connections_outlive_an_upgrade(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    older = install_older(host1)
    install_older(host2)
    host1.run(f"{older} launch", timeout=120)
    host2.run(f"{older} launch $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    assert report(host1)["Version"] == report(host2)["Version"] == OLDER
    host2.run("docker run -d --init --name server --net weave busybox nc -l -p 5000 -e cat")
    host1.run("docker run -d --init --name ended --net weave busybox sleep 1d && docker stop ended")
    sends = "while :; do echo alive; sleep 0.1; done | nc $0 5000 >/echoed"
    host1.run(
        f"docker run -d --init --name client --net weave busybox sh -c '{sends}' {address(host2, 'server')}"
    )
    until(lambda: echoed(host1) > 3, 30, "the connection is established")

    for host, peer in ((host1, "$HOST2"), (host2, "$HOST1")):
        host.run("weave stop", timeout=120)
        host.run(f"weave launch {peer}", timeout=120)
        wait_for_connections(host, 1, timeout=60)
        _check_still_echoing(host1)
    assert report(host1)["Version"] == report(host2)["Version"] == weave_cli.__version__
    # Stopped containers rejoin the same network.
    host1.run("docker start ended && docker exec ended ping -c1 -W5 -q " + address(host2, "server"))
    assert len({address(host1, "ended"), address(host1, "client"), address(host2, "server")}) == 3


def test_endpoints_of_earlier_releases_are_left_and_deleted(host: LabHost) -> None:
    older = install_older(host)
    host.run(f"cat >>{DIRECTORY}/weave_cli/plugin/protocol.py", stdin=_KEPT_IN_CONTAINERS)
    host.run(f"{older} launch", timeout=120)
    for name in ("left", "restarted", "removed", "lost"):
        host.run(f"docker run -d --init --name {name} --net=weave busybox sleep 1d")
    process = host.run("docker inspect -f '{{.State.Pid}}' left")
    assert "altname vethwx" in host.run(f"nsenter -t {process} -n ip link show ethwe0")
    host.run("weave stop && weave launch", timeout=180)

    host.run("docker network disconnect weave left")
    until(lambda: "ethwe" not in host.run("docker exec left ip -o link"), 5, "the interface is gone")
    host.run("docker network connect weave left && docker restart restarted && docker rm -f removed")
    assert ping(host, "left", address(host, "restarted"))
    host.run("docker rm -f left restarted lost")
    until(lambda: "vethw" not in host.run("ip -br link"), 5, "no pair is left on the host")
