"""Backup scripts, consoles and updaters treat weave's containers like any other."""

import json
import time

import pytest

from tests.advice import covers
from tests.lab.checks import until, wait_for_ping
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.launch.containers import LIMIT_S, find_state_file, list_running, run
from tests.lab.matrix import on_engines
from tests.lab.operations import address, list_problems, report, wait_for_connections, write_password
from tests.lab.recreate import RECREATE
from tests.lab.stored_config import STATE

pytestmark = pytest.mark.timeout(900)

_PASSWORD = "corr3ct-h0rse"
_DAEMONS = ("weave", "weaveplugin", "weaveproxy")
#: Takes three seconds to stop, so it needs the plugin after that would have exited.
_SLOW = "sh -c 'trap \"sleep 3; exit\" TERM; sleep 1d & wait'"
_DOCKER_WAITS = "Unable to connect to plugin"


@covers("plugin.failed-starts: while weave was not running")
@on_engines("28.5", night=("20.10",))
def test_a_script_stops_and_starts_all_containers(host):
    run(host, "weave launch --proxy=false && weave network create shop")
    run(host, f"docker run -d --name db --net shop busybox {_SLOW}")
    run(host, "docker run -d --init --name web --net shop busybox sleep 1d")
    run(host, "docker run -d --init --name retired --net shop busybox sleep 1d")
    before = address(host, "db"), address(host, "web")

    # A signal that reloads a container does not keep the plugin running.
    run(host, "docker kill -s CONT db && docker stop weaveplugin")
    assert host.run("docker inspect -f '{{.State.ExitCode}}' weaveplugin") == "0"
    assert "timed out" not in run(host, "docker logs weaveplugin")
    run(host, "docker start weaveplugin")
    until(lambda: "plugin" in host.run("weave status"), 60, "the plugin is back")

    waits = host.engine_log(100_000).count(_DOCKER_WAITS)
    run(host, "docker stop $(docker ps -q)")
    assert host.engine_log(100_000).count(_DOCKER_WAITS) == waits
    assert "vethwe" not in host.run("ip -o link")

    # At the same time, because Docker waits 15 s for the plugin in each.
    failed_run = "docker run -d --restart=always --name new --net shop busybox sleep 1d"
    run(host, f"docker start db & docker start web & docker start retired & {failed_run}; wait")
    assert list_running(host) == set()
    host.run(f"touch -d '1 hour ago' {find_state_file(host, 'web')}")
    run(host, "docker update --restart=no retired && docker start weave weaveplugin")
    until(lambda: "db" in list_running(host), 90, "the plugin starts the container")
    fix = find_fix(host, "failed to start while weave was not running: web, retired")
    assert list_running(host) == {"weave", "weaveplugin", "db"}
    run(host, fix)
    assert "failed to start" not in host.sh("weave doctor", timeout=LIMIT_S).stdout
    assert (address(host, "db"), address(host, "web")) == before
    wait_for_ping(host, "web", "db")


@pytest.mark.night
@on_engines("20.10", "28.5")
def test_only_the_time_of_the_failed_start_counts(host):
    """A backup may take hours, and a restart of Docker does not make an old failure recent."""
    run(host, "weave launch --proxy=false")
    for name in ("old", "db"):
        run(host, f"docker run -d --init --name {name} --net weave busybox sleep 1d")
    run(host, "docker stop $(docker ps -q) && ! docker start old")
    files = " ".join(find_state_file(host, name) for name in ("old", "db"))
    run(host, "docker update --restart=no weave weaveplugin")
    host.stop_engine()
    host.run(f"""sed -i 's/"FinishedAt":"..../"FinishedAt":"2020/' {files}""")
    host.start_engine()
    time.sleep(31)  # the plugin attributes earlier changes of the file to Docker's start
    run(host, "! docker start db && docker start weave weaveplugin")
    until(lambda: "db" in list_running(host), 90, "the plugin starts the container")
    assert find_fix(host, "failed to start while weave was not running").startswith("docker start old  #")


@on_engines("28.5", night=("20.10",))
def test_recreated_daemons_keep_the_password_and_the_peers(two_hosts):
    one, two = two_hosts
    run(one, f"weave launch {write_password(one, _PASSWORD)}")
    run(two, f"weave launch-router {write_password(two, _PASSWORD)}")
    run(one, "weave connect $HOST2 && docker run -d --init --name web --net weave busybox sleep 1d")
    wait_for_connections(one, 1)

    run(one, " && ".join(f"{RECREATE} {name}" for name in _DAEMONS))
    wait_for_connections(one, 1, timeout=60)
    router = report(one)["Router"]
    assert router["Encryption"] and router["Targets"] == [two.ip]
    run(one, f"{RECREATE} web")
    assert address(one, "web")
    shown = run(one, f"docker inspect {' '.join(_DAEMONS)}; cat {STATE}/container.json")
    assert _PASSWORD not in shown and _PASSWORD.encode().hex() not in shown
    assert "Nothing to restart" in run(one, "weave relaunch")
    assert not list_problems(one, "daemons.", "plugin.")

    # Without the copy, the router stays down until the command that it names is run.
    run(two, f"rm {STATE}/container.json && {RECREATE} weave")
    until(lambda: "Run 'weave relaunch'" in run(two, "docker logs weave"), 60, "the router refuses")
    run(two, "weave relaunch")
    wait_for_connections(two, 1, timeout=60)
    assert report(two)["Router"]["Encryption"]


@pytest.mark.night
def test_the_recreated_container_of_a_stopped_host_launches(host):
    run(host, "weave launch-router --encrypt && weave stop")
    run(host, f"{RECREATE} weave")
    until(lambda: report(host)["Router"]["Encryption"], LIMIT_S, "the router runs")
    until(lambda: list_running(host) == {"weave"}, LIMIT_S, "the launch has ended")
    assert json.loads(host.run("docker inspect weave"))[0]["HostConfig"]["RestartPolicy"]["Name"] == "always"
