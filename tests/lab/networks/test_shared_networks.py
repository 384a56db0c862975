"""`weave network` on engines that share nothing: the same network on all hosts, isolated from all others."""

from __future__ import annotations

import json

import pytest

from tests.lab.checks import ping, until, wait_for_ping
from tests.lab.hosts import Lab
from tests.lab.operations import launch_joined, networks, start, wait_for_connections


@pytest.mark.smoke
@pytest.mark.full
def test_a_network_is_the_same_on_all_hosts_and_isolated(lab: Lab) -> None:
    host1, host2, late = lab.host(1), lab.host(2), lab.host(3)
    launch_joined((host1, host2))
    scope = "networks of driver weave are local to this host"
    until(lambda: scope in host1.run("docker logs weaveplugin 2>&1"), 30, "the plugin logs its scope")
    host1.run("weave network create --subnet 10.33.1.0/24 red")
    chosen = host2.run("weave network create --opt works.weave.multicast=true blue")
    assert chosen.startswith("10.") and chosen.endswith("/24")
    until(lambda: networks(host1) == networks(host2) == {"red", "blue"}, 30, "both hosts have both networks")
    refused = host2.sh("weave network create --subnet 10.33.1.128/25 green")
    assert refused.status == 1 and "overlaps with 10.33.1.0/24" in refused.stderr
    red1, blue1 = start(host1, "red1", "--net=red"), start(host1, "blue1", "--net=blue")
    red2, blue2 = start(host2, "red2", "--net=red"), start(host2, "blue2", "--net=blue")
    assert len({red1, red2, blue1, blue2}) == 4 and red2.startswith("10.33.1.")
    wait_for_ping(host2, "red2", red1)
    wait_for_ping(host1, "blue1", blue2)
    assert not ping(host2, "red2", blue1, timeout=1) and not ping(host2, "blue2", red1, timeout=1)
    assert "224.0.0.0/4" in host2.run("docker exec blue2 ip route")

    # Without --subnet, a container can be on the automatic network, too, and starts again.
    for host, name in ((host1, "blue1"), (host2, "blue2")):
        host.run(f"docker network connect weave {name} && docker restart -t0 {name}")
    on_weave = "{{.NetworkSettings.Networks.weave.IPAddress}}"
    wait_for_ping(host1, "blue1", blue2)
    wait_for_ping(host1, "blue1", host2.run(f"docker inspect -f '{on_weave}' blue2").strip())
    taken = host1.sh(f"docker run --rm --net=blue --ip={blue2} busybox true")
    assert taken.status and f"address {blue2}/24 is owned by other peer" in taken.stderr
    # Docker keeps a network that fails to connect, and then does not start the container.
    assert host1.sh("docker network connect weave red1").status
    host1.run("docker kill red1")
    remedy = "docker network disconnect weave red1; docker start red1"
    assert remedy in host1.sh("weave doctor").stdout
    host1.run(remedy)

    # A host that joins later gets the networks, and a host that restarts keeps them.
    late.run("weave launch $HOST1", timeout=120)
    wait_for_connections(late, 2)
    until(lambda: networks(late) == {"red", "blue"}, 30, "the host that joined later has them, too")
    red3 = start(late, "red3", "--net=red")
    wait_for_ping(host1, "red1", red3)
    host1.run("weave stop && weave launch $HOST2", timeout=120)
    wait_for_connections(host1, 2)
    wait_for_ping(host1, "red1", red3)

    # Removal applies to the whole mesh, and requires that no container is attached.
    late.run("docker rm -f red3")
    refused = late.sh("weave network rm red")
    assert refused.status == 1 and "network red has containers on host1, host2" in refused.stderr
    rows = json.loads(late.run("weave network ls --output=json"))["data"]["networks"]
    assert {row["name"]: row["hosts"] for row in rows} == {
        "red": ["host1", "host2"],
        "blue": ["host1", "host2"],
    }
    host1.run("docker rm -f red1")
    host2.run("docker rm -f red2")
    late.run("weave network rm red")
    until(
        lambda: networks(host1) == networks(host2) == networks(late) == {"blue"}, 30, "red is gone everywhere"
    )
    assert late.sh("weave network rm red").status == 1
