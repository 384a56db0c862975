"""The daemons under Docker 29's limit on open files, and under a hard limit that they cannot raise."""

import pytest

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.queries import find_pid
from tests.lab.launch.containers import SLEEP, run

_SILENT = ("127.0.0.61", "127.0.0.62", "127.0.0.63")
_HARD_LIMIT = 512
_NETWORKS = ("shop", "blog", "wiki")


def _read_limits(host, container):
    soft, hard = host.run(f"grep 'open files' /proc/{find_pid(host, container)}/limits").split()[3:5]
    return int(soft), int(hard)


@pytest.mark.guarantees("Each daemon raises its limit on open files to the hard limit.")
def test_each_daemon_raises_its_limit(launched_host):
    launched_host.run(f"docker run -d --init --name plain {SLEEP}")
    soft, hard = _read_limits(launched_host, "plain")
    assert soft == 1024
    for daemon in ("weave", "weaveplugin", "weaveproxy"):
        assert _read_limits(launched_host, daemon) == (hard, hard), daemon


@pytest.mark.guarantees("Traffic cannot use up the file descriptors that containers and peers need.")
def test_containers_start_and_a_peer_joins_while_all_pools_are_full(spare_pair):
    one, two = spare_pair
    _silence_name_servers(one)
    run(one, f"WEAVE_DOCKER_ARGS='--ulimit nofile={_HARD_LIMIT}:{_HARD_LIMIT}' weave launch --proxy=false")
    assert _read_limits(one, "weave") == (_HARD_LIMIT, _HARD_LIMIT)
    _check_under_flood(one, two)
    assert "Too many open files" not in one.run("docker logs weave 2>&1")


def _silence_name_servers(host):
    for address in _SILENT:
        host.run(f"python -m tests.lab.programs.dns_client serve {address} silent >/dev/null 2>&1 &")
    host.run("cat >/etc/resolv.conf", stdin="".join(f"nameserver {address}\n" for address in _SILENT))


def _check_under_flood(one, two):
    for name in _NETWORKS:
        one.run(f"weave network create {name} && weave discovery enable {name}")
    sockets = " ".join(f"/var/lib/weave-discovery/{name}/docker.sock" for name in _NETWORKS)
    one.run(f"python -m tests.lab.programs.flood {sockets} >/run/flood 2>&1 &")
    until(lambda: one.run("cat /run/flood") == "full", 60, "the pools are full")

    for name in _NETWORKS:
        one.run(f"docker run -d --init --net {name} --name {name}-db --network-alias db {SLEEP}")
    # Its first query arrives before its record does, and must not compete with the forwarded ones.
    one.run("docker run --rm --net shop busybox nslookup -type=a db. 172.17.0.1")
    run(two, "weave launch --proxy=false $HOST1")
    until(lambda: two.run("docker network inspect shop"), 60, "host 2 has the network")
    two.run(f"docker run -d --init --net shop --name app $(weave dns-args) {SLEEP}")
    wait_for_ping(two, "app", "db", timeout=60)

    assert one.run("cat /run/flood") == "full", "the flood has lasted"
