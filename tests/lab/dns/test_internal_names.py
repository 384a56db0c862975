"""Containers on an `--internal` network resolve its names on all hosts, and no others."""

from __future__ import annotations

from tests.lab.checks import ping, resolves, until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines

_RUN = "docker run -d --init --name"
_SLEEP = "busybox sleep 1d"


@on_engines("20.10", night=("26.1", "28.5"))
def test_names_on_an_internal_network(launched_pair: tuple[LabHost, LabHost]) -> None:
    one, two = launched_pair
    one.run("weave network create --internal --subnet 10.48.0.0/24 shop")
    until(lambda: two.run("docker network inspect shop"), 20, "host 2 has the network")
    two.run(f"{_RUN} postgres --net shop --network-alias db --ip 10.48.0.7 {_SLEEP}")
    two.run(f"{_RUN} public --net weave {_SLEEP}")
    until(lambda: "public" in one.run("weave status dns"), 20, "host 1 knows the names")

    # The first query of a network's first container on this host is answered, too.
    assert "10.48.0.7" in one.run("docker run --rm --net shop --dns 10.48.0.0 busybox nslookup -type=a db.")
    one.run(f"{_RUN} app --net shop $(weave dns-args) --dns 10.48.0.0 {_SLEEP}")
    for name in ("db", "postgres", "db.shop", "db.shop.weave.local", "postgres.weave.local"):
        assert resolves(one, "app", name) == "10.48.0.7", name
    wait_for_ping(one, "app", "db")

    def ask(name: str) -> str:
        return one.sh(f"docker exec app nslookup -type=a {name} 10.48.0.0").stdout

    assert "NXDOMAIN" in ask("public.weave.local")
    assert "REFUSED" in ask("example.com")
    assert not ping(one, "app", "10.48.0.0", timeout=1)
    assert one.sh("docker exec app nc -w1 10.48.0.0 6783 </dev/null").status != 0
    assert "weavebr" not in one.run("ip -o -4 address")

    one.run("docker restart weave")
    until(lambda: resolves(one, "app", "db") == "10.48.0.7", 30, "the restarted router answers")
    one.run("docker network connect weave app")
    until(lambda: resolves(one, "app", "public.weave.local"), 20, "both networks' names resolve")
    assert resolves(one, "app", "db") == "10.48.0.7"
