"""Containers whose MTU exceeds the network's, so that large packets would be silently dropped."""

from __future__ import annotations

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.operations import start


def mtu(host: LabHost, container: str) -> str:
    return host.run(f"docker exec {container} sh -c 'cat /sys/class/net/ethwe*/mtu'")


def test_running_containers_follow_when_the_mtu_goes_down(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    start(host, "plugged")
    start(host, "attached", "")
    host.run("weave attach attached")
    assert mtu(host, "plugged") == mtu(host, "attached") == "1450"
    host.run("weave stop && WEAVE_MTU=1300 weave launch --proxy=false", timeout=120)
    seen = host.sh("weave doctor").stdout
    assert "container plugged has an MTU of 1450, but its network allows 1300" in seen, seen
    assert "docker restart plugged" in seen and "ip link set ethwe mtu 1300" in seen
    host.run("weave launch-proxy", timeout=60)
    until(lambda: mtu(host, "plugged") == mtu(host, "attached") == "1300", 20, "the proxy has lowered both")
    assert "but its network allows" not in host.sh("weave doctor").stdout
