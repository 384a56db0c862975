"""The daemons under Docker 29's limit on open files, and under a hard limit that they cannot raise."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost

_SLEEP = "busybox sleep 1d"
_SILENT = ("127.0.0.61", "127.0.0.62", "127.0.0.63")
_HARD_LIMIT = 512
_NETWORKS = ("shop", "blog", "wiki")


@pytest.fixture
def hosts(two_hosts):
    """The first one is replaced afterwards."""
    yield two_hosts
    two_hosts[0].replace()


def _read_limits(host: LabHost, container: str) -> tuple[int, int]:
    pid = host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {container}")
    soft, hard = host.run(f"grep 'open files' /proc/{pid}/limits").split()[3:5]
    return int(soft), int(hard)


def test_each_daemon_raises_its_limit(launched_host) -> None:
    launched_host.run(f"docker run -d --init --name plain {_SLEEP}")
    soft, hard = _read_limits(launched_host, "plain")
    assert soft == 1024
    for daemon in ("weave", "weaveplugin", "weaveproxy"):
        assert _read_limits(launched_host, daemon) == (hard, hard), daemon


@pytest.mark.night
def test_containers_start_and_a_peer_joins_while_all_pools_are_full(hosts) -> None:
    one, two = hosts
    for address in _SILENT:
        one.run(f"python -m tests.lab.dns_client serve {address} silent >/dev/null 2>&1 &")
    one.run("cat >/etc/resolv.conf", stdin="".join(f"nameserver {address}\n" for address in _SILENT))
    one.run(f"WEAVE_DOCKER_ARGS='--ulimit nofile={_HARD_LIMIT}:{_HARD_LIMIT}' weave launch")
    assert _read_limits(one, "weave") == (_HARD_LIMIT, _HARD_LIMIT)
    for name in _NETWORKS:
        one.run(f"weave network create {name} && weave discovery enable {name}")
    sockets = " ".join(f"/var/lib/weave-discovery/{name}/docker.sock" for name in _NETWORKS)
    one.run(f"python -m tests.lab.flood {sockets} >/run/flood 2>&1 &")
    until(lambda: one.run("cat /run/flood") == "full", 60, "the pools are full")

    for name in _NETWORKS:
        one.run(f"docker run -d --init --net {name} --name {name}-db --network-alias db {_SLEEP}")
    # Its first query arrives before its record does, and must not compete with the forwarded ones.
    one.run("docker run --rm --net shop busybox nslookup -type=a db. 172.17.0.1")
    two.run("weave launch $HOST1")
    until(lambda: two.run("docker network inspect shop"), 60, "host 2 has the network")
    two.run(f"docker run -d --init --net shop --name app $(weave dns-args) {_SLEEP}")
    wait_for_ping(two, "app", "db", timeout=60)

    assert one.run("cat /run/flood") == "full", "the flood has lasted"
    assert "Too many open files" not in one.run("docker logs weave 2>&1")
