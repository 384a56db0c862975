"""Which failed starts the plugin repeats, and which it leaves to the operator."""

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address
from tests.lab.launch.containers import LIMIT_S, RUN, SLEEP, find_state_file, list_running, run
from weave_cli.engine.event_log import MAX_EVENTS

_DAEMONS = {"weave", "weaveplugin"}
#: Takes three seconds to stop, so it needs the plugin after that would have exited.
_SLOW = "sh -c 'trap \"sleep 3; exit\" TERM; sleep 1d & wait'"
_DOCKER_WAITS = "Unable to connect to plugin"


def _fail_to_start(host, *names):
    """Start them at the same time, because Docker waits 15 s for the plugin in each."""
    run(host, f"docker stop weaveplugin; for name in {' '.join(names)}; do docker start $name & done; wait")
    assert list_running(host).isdisjoint(names)


def _wait_until_running(host, *names):
    until(lambda: list_running(host) >= set(names), 120, f"the plugin starts {names}")


def _list_named(host, phrase):
    return set(decided(find_fix(host, phrase)).split()[2:])


@pytest.mark.acts("start a container")
@pytest.mark.refrains("start a container")
def test_a_script_stops_and_starts_all_containers(host):
    run(host, "weave launch --proxy=false && weave network create shop")
    run(host, f"docker run -d --name db --net shop busybox {_SLOW}")
    run(host, f"{RUN} --name web --net shop {SLEEP}")
    run(host, f"{RUN} --name retired --net shop {SLEEP}")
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
    always = f"{RUN} --restart=always --net shop"
    failed_runs = f"{always} --name new {SLEEP} & {always} {SLEEP}"
    run(host, f"docker start db & docker start web & docker start retired & {failed_runs}; wait")
    assert list_running(host) == set()
    host.run(f"touch -d '1 hour ago' {find_state_file(host, 'web')}")
    run(host, "docker update --restart=no retired && docker start weave weaveplugin")
    until(lambda: {"db", "new"} <= list_running(host), 90, "the plugin starts the containers")
    fix = find_fix(host, "failed to start while weave was not running: web, retired")
    assert list_running(host) == {"weave", "weaveplugin", "db", "new"}
    run(host, decided(fix))
    assert "failed to start" not in host.sh("weave doctor", timeout=LIMIT_S).stdout
    assert (address(host, "db"), address(host, "web")) == before
    wait_for_ping(host, "web", "db")


@pytest.mark.night
@pytest.mark.plain_hosts
def test_a_job_does_not_run_again_after_a_prune(host):
    run(host, "weave launch --proxy=false")
    run(host, "docker run --name job --net weave busybox echo ran")
    run(host, f"{RUN} --name web --net weave {SLEEP} && docker stop web")
    _fail_to_start(host, "job")
    host.run(f"touch -d '6 minutes ago' {find_state_file(host, 'job')}")
    run(host, "docker start weaveplugin")
    assert _list_named(host, "failed to start while weave was not running") == {"job"}
    run(host, "docker network prune -f")
    until(lambda: "connected container job" in run(host, "docker logs weaveplugin"), 60, "job is reconnected")

    # The start of `web` shows that the plugin has looked at both.
    run(host, "docker start web && docker stop web")
    _fail_to_start(host, "web")
    run(host, "docker start weaveplugin")
    _wait_until_running(host, "web")
    assert _list_named(host, "failed to start while weave was not running") == {"job"}
    assert host.run("docker logs job") == "ran"


@pytest.mark.night
@on_engines("20.10", "28.5")
def test_containers_that_were_changed_after_the_failure_stay_down(host, engine):
    run(host, "weave launch --proxy=false && docker network create other")
    names = ("renamed", "connected", "disconnected", "unchanged")
    for name in names:
        run(host, f"{RUN} --name {name} --net weave {SLEEP}")
    run(host, f"{RUN} --name db --net weave --restart always {SLEEP}")
    run(host, "docker network connect other disconnected && docker network connect bridge unchanged")
    run(host, f"docker stop db {' '.join(names)} && docker update --cpu-shares 512 unchanged")
    _fail_to_start(host, "db", *names)
    run(host, "docker update --restart=no db && docker stop db && docker rename db db-old")
    run(host, "docker rename renamed other-name")
    if engine == "28.5":  # it reports no disconnection, which must not make an old failure recent
        host.run("touch -d '1 hour ago' $(docker inspect -f '{{.HostnamePath}}' disconnected)")
    run(host, "docker network connect other connected && docker network disconnect other disconnected")
    run(host, "docker start weaveplugin")
    _wait_until_running(host, "unchanged")
    down = _list_named(host, "failed to start while weave was not running")
    assert down == {"db-old", "other-name", "connected", "disconnected"}
    assert list_running(host) == {*_DAEMONS, "unchanged"}


@pytest.mark.night
def test_a_backup_on_a_busy_host_gets_its_containers_back(host):
    """A backup may take hours, and a restart of Docker does not make an old failure recent."""
    run(host, "weave launch --proxy=false")
    for name, policy in (("old", "no"), ("db", "no"), ("retired", "unless-stopped")):
        run(host, f"{RUN} --name {name} --net weave --restart {policy} {SLEEP}")
    run(host, "docker stop $(docker ps -q) && ! docker start old && docker update --restart=no weaveplugin")
    files = " ".join(find_state_file(host, name) for name in ("old", "db"))
    host.stop_engine()
    host.run(f"""sed -i 's/"FinishedAt":"..../"FinishedAt":"2020/' {files}""")
    host.start_engine()
    # Without events, a failure right after Docker's start looks like an old one that Docker has saved again.
    until(lambda: int(host.run("ps -o etimes= $(cat /run/docker.pid)")) > 30, 60, "Docker has run for 30 s")
    _fail_to_start(host, "db", "retired")
    run(host, "docker update --restart=no retired")
    tag = "curl -sf --unix-socket /run/docker.sock -X POST http://docker/images/busybox/tag?repo=busybox"
    run(host, f"for _ in $(seq {MAX_EVENTS}); do {tag} || exit; done")
    assert "retired" not in run(host, "docker events --since 1 --until 0s")
    run(host, "docker start weaveplugin")
    _wait_until_running(host, "db")
    assert _list_named(host, "failed to start while weave was not running") == {"old", "retired"}


@pytest.mark.night
def test_containers_follow_those_that_they_need_after_docker_restarts(host):
    run(host, "weave launch --proxy=false")
    always = f"{RUN} --restart always"
    run(host, f"{always} --name app --net weave --ipc shareable {SLEEP} && docker network connect bridge app")
    run(host, f"{always} --name db --net weave {SLEEP}")
    options = {
        "net": "--net container:app",
        "pid": "--pid container:app",
        "ipc": "--ipc container:app",
        "link": "--link app:server",
        "chain": "--pid container:net",
        "both": "--net container:db --pid container:chain",
        "member": "--net weave --pid container:pid",
    }
    for name, option in options.items():
        run(host, f"{always} --name {name} {option} {SLEEP}")
    run(host, f"{RUN} --name old --pid container:db {SLEEP}")
    run(host, f"{RUN} --name plain {SLEEP} && {always} --name unrelated --pid container:plain {SLEEP}")
    host.restart_engine()
    _wait_until_running(host, "app", "db", *options)
    log = run(host, "docker logs weaveplugin")
    assert all(log.count(f"started container {name},") == 1 for name in options), log
    assert "could not start" not in log
    assert list_running(host) == {*_DAEMONS, "app", "db", *options}

    # Only the containers that the plugin starts are followed.
    run(host, "docker stop db && ! docker start old && docker start db")
    assert _list_named(host, "one that they need was down") == {"old"}
    run(host, decided(find_fix(host, "one that they need was down")))
    assert "failed to start" not in host.sh("weave doctor", timeout=120).stdout
