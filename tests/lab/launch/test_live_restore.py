"""With live-restore, containers outlast a restart of Docker, which replaces its socket."""

import pytest

from tests.lab.checks import until
from tests.lab.launch.interrupted_changes import check_recovers, wait_for_daemon
from tests.lab.matrix import on_engines
from tests.lab.operations import start
from tests.lab.remote_docker import has_no_helper
from weave_cli.cli.forward.frames import SILENCE_LIMIT_S

pytestmark = pytest.mark.timeout(900)

_LIMIT_S = 180


@pytest.fixture
def restoring(host):
    host.stop_engine()
    host.start_engine("--live-restore")
    yield host
    host.replace()


@pytest.mark.night
@on_engines("28.5", "20.10")
def test_a_killed_relaunch_is_undone_after_docker_has_restarted(restoring):
    host = restoring
    host.run("weave launch --encrypt --log-level info", timeout=_LIMIT_S)
    start(host, "web", "--net=weave --restart=always")
    # The command is stopped first, so that it holds the host lock until Docker has its new socket.
    relaunch = "(exec env weave relaunch --log-level debug) >/dev/null 2>&1"
    moment = f"{{ {wait_for_daemon('router', 'debug')}; }} >/dev/null"
    pid = host.run(f"{relaunch} & {moment}; kill -STOP $!; echo $!", timeout=_LIMIT_S)
    job = "docker inspect -f '{{.State.Pid}}' weave-recovery"
    before = host.run(job)
    host.stop_engine()
    host.start_engine("--live-restore")
    assert host.run(job) == before
    host.run(f"kill -KILL {pid}")
    check_recovers(host)


@pytest.mark.night
@on_engines("28.5", "20.10")
def test_the_containers_of_forward_end_while_docker_is_down_and_only_then(restoring):
    host = restoring
    host.run("weave launch --proxy=false", timeout=_LIMIT_S)
    start(host, "web", "--net=weave")
    with host.terminal("exec weave forward web:80 0") as terminal:
        terminal.wait_for("Forwarding 127.0.0.1")
        relay = host.run("docker inspect -f '{{.State.Pid}}' $(docker ps -qf name=weavehelper-)")
        host.stop_engine()
        assert terminal.wait_for_end() == 1
        assert "run 'weave forward' again" in " ".join(terminal.seen.lower().split())
    # The relay gets no end of input, and cannot ask Docker to remove the other container when it gives up.
    host.run(f"while [ -e /proc/{relay}/exe ]; do sleep 1; done", timeout=_LIMIT_S)
    host.start_engine("--live-restore")
    until(lambda: has_no_helper(host), 60, "Docker has removed both containers")

    with host.terminal("exec weave forward web:80 0") as terminal:
        terminal.wait_for("Forwarding 127.0.0.1")
        wait = f"timeout {SILENCE_LIMIT_S + 5} docker wait $(docker ps -qf name=weave-forward-)"
        assert host.sh(wait, timeout=_LIMIT_S).status == 124, "an idle command keeps its container"
