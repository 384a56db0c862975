"""With live-restore, containers outlast a restart of Docker, which replaces its socket."""

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import names, start
from tests.lab.helpers.queries import find_pid
from tests.lab.helpers.remote_docker import has_no_helper
from tests.lab.helpers.stored_config import CONFIG
from tests.lab.launch.containers import DAEMONS, LIMIT_S, ON_SHOP, RUN, SLEEP, list_running, run
from tests.lab.launch.interrupted_changes import check_recovers, wait_for_daemon
from weave_cli.cli.forward.frames import SILENCE_LIMIT_S


@pytest.fixture
def restoring(spare_host):
    restart_docker(spare_host)
    return spare_host


def restart_docker(host, *containers):
    """Assert that these containers keep their processes."""
    before = [find_pid(host, name) for name in containers]
    host.stop_engine()
    host.start_engine("--live-restore")
    assert [find_pid(host, name) for name in containers] == before


@pytest.mark.guarantees("It opens no port, and only root can read or write its record")
def test_daemons_and_the_recovery_job_outlast_a_restart_of_docker(restoring):
    host = restoring
    run(host, "weave launch --encrypt --log-level info && weave network create shop")
    start(host, "web", "--net=weave --restart=always")
    start(host, "db", ON_SHOP)
    check_first_use_of_proxy(host)
    restart_docker(host, *DAEMONS, "web", "db")
    check_daemons_follow_docker(host)

    # The command is stopped first, so that it holds the host lock until Docker has its new socket.
    relaunch = "(exec env weave relaunch --log-level debug) >/dev/null 2>&1"
    moment = f"{{ {wait_for_daemon('router', 'debug')}; }} >/dev/null"
    pid = run(host, f"{relaunch} & {moment}; kill -STOP $!; echo $!")
    assert host.run(f"stat -c %a:%u {CONFIG} {CONFIG}/change.json").split() == ["700:0", "600:0"]
    assert f"pid={find_pid(host, 'weave-recovery')}," not in host.run("ss -Hlntup")
    restart_docker(host, "weave-recovery")
    host.run(f"kill -KILL {pid}")
    check_recovers(host)


def check_first_use_of_proxy(host):
    assert list_running(host) == {"weave", "weaveplugin", "web", "db"}
    first = host.sh(f"{AS_DOCKER_USER} weave env", timeout=LIMIT_S)
    assert first.stdout == "export DOCKER_HOST=unix:///var/run/weave/weave.sock ORIG_DOCKER_HOST=\n", first
    assert "Started the proxy" in first.stderr


def check_daemons_follow_docker(host):
    start(host, "plugged", ON_SHOP)
    wait_for_ping(host, "plugged", "db", timeout=60)
    run(host, f"eval $(weave env) && {RUN} --name proxied {SLEEP}")
    wait_for_ping(host, "proxied", "web", timeout=60)
    host.run("docker rm -f plugged proxied db")
    until(lambda: {row["Hostname"] for row in names(host)} == {"web.weave.local."}, 60, "the names are gone")


@pytest.mark.night
def test_the_containers_of_forward_end_while_docker_is_down_and_only_then(restoring):
    host = restoring
    run(host, "weave launch --proxy=false")
    start(host, "web", "--net=weave")
    with host.terminal("exec weave forward web:80 0") as terminal:
        terminal.wait_for("Forwarding 127.0.0.1")
        relay = host.run("docker inspect -f '{{.State.Pid}}' $(docker ps -qf name=weavehelper-)")
        host.stop_engine()
        assert terminal.wait_for_end() == 1
        assert "run 'weave forward' again" in " ".join(terminal.seen.lower().split())
    # The relay gets no end of input, and cannot ask Docker to remove the other container when it gives up.
    host.run(f"while [ -e /proc/{relay}/exe ]; do sleep 1; done", timeout=LIMIT_S)
    host.start_engine("--live-restore")
    until(lambda: has_no_helper(host), 60, "Docker has removed both containers")

    with host.terminal("exec weave forward web:80 0") as terminal:
        terminal.wait_for("Forwarding 127.0.0.1")
        wait = f"timeout {SILENCE_LIMIT_S + 5} docker wait $(docker ps -qf name=weave-forward-)"
        assert host.sh(wait, timeout=LIMIT_S).status == 124, "an idle command keeps its container"
