"""What breaks when a project moves to a weave network is named where it happens."""

import pytest

from tests.lab.discovery.discovery_client import discovering, wait_for_containers
from tests.lab.doctor.diagnosis import diagnose
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address

_RUN = "docker run -d --init"
_IDLE = "busybox sleep 1d"
_READ_GATEWAY = "docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' docker_gwbridge"


def test_hidden_ports_and_unlisted_labels(joined_pair):
    """The notes appear on the containers' host, although another one has discovery."""
    front, host = joined_pair
    site = f"{_RUN} -l traefik.enable=true"
    host.run(
        f"{site} --name next --net shop -p 8081:80 busybox sh -c 'exec httpd -fp $(hostname -i):80'"
        f" && {site} --name web --net shop -p 8082:80 busybox httpd -f"
        f" && {site} --name home --net host {_IDLE} && {site} --name blog {_IDLE}"
    )
    until(lambda: "404" in host.sh("docker exec web wget http://next").stderr, 30, "the server listens")
    assert host.sh("curl -s -m5 127.0.0.1:8081").status != 0
    with discovering(front, "shop"):
        wait_for_containers(front, "shop", "next.host2", "web.host2")
        notes = {row["code"]: row["seen"] for row in diagnose(host)}
    assert notes["containers.published"] == (
        f"container next publishes port 80/tcp, but listens only on its weave address {address(host, 'next')}"
    )
    assert notes["discovery.host-network"].endswith(": home")
    assert notes["discovery.edge"].endswith("outside network shop: blog")


@pytest.mark.night
def test_overlaps_with_bridges_and_pools(two_hosts):
    one, two = two_hosts
    one.run("weave launch", timeout=200)
    two.run("weave launch --wait $HOST1", timeout=200)

    def create(name, subnet):
        result = one.sh(f"weave network create --subnet {subnet} {name}", timeout=120)
        assert result.status == 0, result
        return result.stderr

    def list_overlaps(host):
        return [
            row
            for row in diagnose(host)
            if row["code"].startswith("ranges.") and "on this host" in row["seen"]
        ]

    assert "overlaps" not in create("free", "10.99.0.0/24")
    assert "Docker's address pools" in create("pooled", "172.25.0.0/24")
    assert [(row["code"], row["verdict"]) for row in list_overlaps(one)] == [("ranges.pools", "note")]
    one.run("weave network rm pooled")

    one.run("docker network create --subnet 10.98.0.0/24 blog")
    assert "overlaps with Docker's network blog (10.98.0.0/24) on this host" in create("shop", "10.98.0.0/24")
    (finding,) = list_overlaps(one)
    assert "on both cannot start" in finding["why"] and "docker network rm blog" in finding["mend"]
    one.run(f"docker create --init --name both --net shop {_IDLE} && docker network connect blog both")
    assert one.sh("docker start both").status != 0
    one.run("docker rm both && docker network rm blog")
    assert not list_overlaps(one)

    two.run(f"{_RUN} --name web --net weave {_IDLE}")
    gateway = two.run(_READ_GATEWAY).strip()
    assert f"overlaps with docker_gwbridge ({gateway}) on host2" in create("proxy", gateway)
    (finding,) = list_overlaps(two)
    assert "its containers cannot start there" in finding["why"]
    assert two.sh(f"{_RUN} --name traefik --net proxy {_IDLE}").status != 0
    assert "docker network rm docker_gwbridge" in finding["mend"]
    two.run("docker stop web && docker network rm docker_gwbridge && docker start web traefik")
    assert "ranges.routes" not in [row["code"] for row in list_overlaps(two)]

    two.run("docker rm -f web traefik")
    moved = two.run(_READ_GATEWAY).strip()
    warnings = two.sh(f"weave network create --subnet {moved} wiki").stderr
    assert f"docker_gwbridge ({moved}) on this host" not in warnings
    two.run(f"{_RUN} --net wiki {_IDLE}")
