"""With live-restore, containers outlast a restart of Docker, which replaces its socket."""

import pytest

from tests.lab.launch.test_host_changes import check_recovers, wait_for_daemon
from tests.lab.matrix import on_engines
from tests.lab.operations import start

pytestmark = pytest.mark.timeout(900)

_LIMIT_S = 180


@pytest.fixture
def restoring(host):
    host.stop_engine()
    host.start_engine("--live-restore")
    yield host
    host.replace()


@pytest.mark.night
@on_engines("28.5", night=("20.10",))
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
