"""Whether a container on a Docker bridge network can send VXLAN packets to another host."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace, probe_vxlan_as_user


@pytest.mark.night
def test_a_bridge_is_closed_once_the_router_has_seen_it(launched_pair: tuple[LabHost, LabHost]) -> None:
    one, two = launched_pair
    two.run("docker run -d --init --name target --net=weave busybox sleep 1d")

    def start_on_new_bridge(name: str) -> None:
        one.run(f"docker network create {name}")
        one.run(f"docker run -d --init --name {name} --net={name} busybox sleep 1d")

    def gets_through(name: str) -> bool:
        return probe_vxlan_as_user(Namespace.of(one, name), Namespace.of(two, "target"), two.ip)

    start_on_new_bridge("early")
    until(lambda: not gets_through("early"), 60, "the router closes the bridge")

    one.run("docker stop weave")
    start_on_new_bridge("late")
    until(lambda: gets_through("late"), 30, "the probe passes a bridge that the router has not seen")
    assert not gets_through("early")

    one.run("docker start weave")
    until(lambda: not gets_through("late"), 60, "the restarted router closes the bridge")
