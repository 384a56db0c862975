"""The daemons under Docker 29's limit on open files, and under a hard limit that they cannot raise."""

from __future__ import annotations

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.systemd import boot_with_systemd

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
    return _read_process_limits(host, host.run(f"docker inspect -f '{{{{.State.Pid}}}}' {container}"))


def _read_service_limits(host: LabHost, unit: str) -> tuple[int, int]:
    return _read_process_limits(host, host.run(f"systemctl show --property=MainPID --value {unit}"))


def _read_process_limits(host: LabHost, pid: str) -> tuple[int, int]:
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
    _silence_name_servers(one)
    one.run(f"WEAVE_DOCKER_ARGS='--ulimit nofile={_HARD_LIMIT}:{_HARD_LIMIT}' weave launch")
    assert _read_limits(one, "weave") == (_HARD_LIMIT, _HARD_LIMIT)
    _check_under_flood(one, two)
    assert "Too many open files" not in one.run("docker logs weave 2>&1")


@pytest.mark.night
@pytest.mark.timeout(600)
def test_services_work_with_a_limit_of_1024(hosts) -> None:
    one, two = hosts
    boot_with_systemd(one)
    _silence_name_servers(one)
    for unit, limits in (("weave-router", "1024:1024"), ("weave-plugin", "1024:4096")):
        folder = f"/etc/systemd/system/{unit}.service.d"
        one.run(f"mkdir {folder} && cat >{folder}/limit.conf", stdin=f"[Service]\nLimitNOFILE={limits}\n")
    one.run("weave launch && weave install-service", timeout=240)
    _check_under_flood(one, two)
    assert _read_service_limits(one, "weave-router") == (1024, 1024)
    assert _read_service_limits(one, "weave-plugin") == (4096, 4096)
    log = one.run("journalctl --no-pager -u weave-router")
    assert "weaveDNS listens" in log and "Too many open files" not in log
    assert "journalctl" in one.sh("weave logs").stderr


def _silence_name_servers(host: LabHost) -> None:
    for address in _SILENT:
        host.run(f"python -m tests.lab.dns_client serve {address} silent >/dev/null 2>&1 &")
    host.run("cat >/etc/resolv.conf", stdin="".join(f"nameserver {address}\n" for address in _SILENT))


def _check_under_flood(one: LabHost, two: LabHost) -> None:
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
