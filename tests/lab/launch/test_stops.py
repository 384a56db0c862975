"""Containers lose nothing when the plugin or Docker stops at an awkward moment."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from tests.lab.harness import cleanup
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.operations import address
from tests.lab.launch.containers import RUN, SLEEP, run

_CLIENTS = 3
_RESTARTS = 4
#: Docker doubles its delay at each restart, from 0.1 s. It then waits for 13 s.
_FAILED_RUNS = 8


def restart_under_load(host, command):
    """Connecting makes the same calls as a start, but more of them each second."""
    is_done = threading.Event()
    connected = []

    def connect_repeatedly(name):
        with closing(cleanup.connect(host)) as docker:
            while not is_done.is_set():
                docker.connect_container_to_network(name, "weave")
                docker.disconnect_container_from_network(name, "weave")
                connected.append(name)

    def is_busy(since):
        return len(set(connected[since:])) == _CLIENTS or any(client.done() for client in clients)

    with ThreadPoolExecutor(_CLIENTS) as pool:
        clients = [pool.submit(connect_repeatedly, f"client{number}") for number in range(_CLIENTS)]
        try:
            for _ in range(_RESTARTS):
                until(lambda since=len(connected): is_busy(since), 60, "all clients connect")  # noqa: B008
                run(host, command)
        finally:
            is_done.set()
        for client in clients:
            client.result()


@pytest.mark.timeout(600)
def test_no_call_fails_while_the_plugin_restarts(spare_host):
    host = spare_host
    boot_with_systemd(host)
    run(host, "weave launch --proxy=false")
    for number in range(_CLIENTS):
        host.run(f"{RUN} --name client{number} {SLEEP}")
    restart_under_load(host, "docker restart weaveplugin")
    run(host, "weave install-service")
    restart_under_load(host, "systemctl restart weave-plugin")

    host.run("systemctl stop docker.socket docker", timeout=120)  # as in the guide to reboots
    assert host.sh("weave ps").status != 0
    assert host.sh("systemctl is-active docker").stdout == "inactive\n"


@pytest.mark.night
def test_docker_never_waits_for_the_plugin_after_a_slow_container(host):
    run(host, "weave launch --proxy=false")
    script = 'trap "sleep 20; exit" TERM; touch /ready; while :; do sleep 0.5; done'
    host.run(f"docker run -d --name db --net=weave --stop-timeout=60 busybox sh -c '{script}'")
    until(lambda: host.run("docker exec db ls /ready"), 30, "it handles the signal")
    log = host.disk / "dockerd.log"
    logged = len(log.read_text())
    host.stop_engine()
    assert "Unable to connect to plugin" not in log.read_text()[logged:]


def start_failing(host, *other_networks):
    """Return when the container waits for its next restart. It keeps running once /tmp/flag/ok exists."""
    host.run("rm -rf /tmp/flag && mkdir /tmp/flag")
    options = "--name app --restart=always --net=weave --network-alias=api -v /tmp/flag:/flag"
    host.run(f"docker create --init {options} busybox sh -c '[ -e /flag/ok ] && exec sleep 1d'")
    for network in other_networks:
        host.run(f"docker network connect {network} app")
    host.run("docker start app")
    state = "docker inspect -f '{{.RestartCount}}' app"
    until(lambda: int(host.run(state)) >= _FAILED_RUNS, 90, "it is in a restart loop")
    host.run("touch /tmp/flag/ok")


def test_a_container_in_a_restart_loop_returns_after_a_stop_and_a_new_route(host):
    run(host, "weave launch --proxy=false")
    start_failing(host)
    assert_refused(host.sh("weave reset --dry-run"), "network weave: app")
    assert "Network weave stays" in run(host, "weave stop")
    host.run("docker network create --subnet 10.40.1.0/24 media")
    assert "WARNING: the address range 10.32.0.0/12 overlaps" in run(host, "weave launch --resume")
    until(lambda: address(host, "app"), 90, "the container runs")

    run(host, "weave reset --force")
    assert_refused(host.sh("weave launch"), "the default address range 10.32.0.0/12 overlaps")


@pytest.mark.plain_hosts
@pytest.mark.acts("restart a container on a recreated network")
def test_a_container_in_a_restart_loop_returns_after_a_prune(host):
    run(host, "weave launch --proxy=false && weave network create works")
    start_failing(host, "works")
    assert "weave" in host.run("docker system prune -f").split()
    count = "docker exec app ip -o -4 address | grep -c ethwe"
    until(lambda: host.sh(count).stdout.strip() == "2", 90, "the container runs on both networks")
    assert "api" in host.run("docker inspect -f '{{.NetworkSettings.Networks.weave.Aliases}}' app")
