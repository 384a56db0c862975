"""A member of an encrypted mesh is stopped, resumed, changed and reset while its containers run."""

import pytest

from tests.lab.helpers.checks import assert_refused, wait_for_ping
from tests.lab.helpers.operations import address, report, start, wait_for_connections
from tests.lab.helpers.stored_config import PRUNE
from tests.lab.launch.after_reset import assert_nothing_left
from tests.lab.launch.containers import ON_SHOP, RUN, SLEEP, list_replaced, list_running, run

_LIST_STATE = "docker ps -aq; docker network ls -q; ls /run/docker/plugins"


@pytest.mark.smoke
@pytest.mark.full
@pytest.mark.plain_hosts
def test_a_member_is_stopped_resumed_relaunched_and_reset(joined_pair):
    server, home = joined_pair
    addresses = [start(server, "db", ON_SHOP), start(home, "web", ON_SHOP)]
    name = report(home)["Router"]["Name"]

    def check_member():
        wait_for_connections(home, 1, timeout=60)
        router = report(home)["Router"]
        assert (router["Name"], router["Encryption"], address(home, "web")) == (name, True, addresses[1])
        wait_for_ping(home, "web", "db", timeout=60)
        wait_for_ping(server, "db", "web", timeout=60)

    check_member()
    run(home, "weave stop")
    assert list_running(home) == {"web"}
    run(home, f"{PRUNE} && weave launch --resume")
    check_member()

    assert list_replaced(home, "weave relaunch --nickname changed") == {"weave"}
    assert report(home)["Router"]["NickName"] == "changed"
    check_member()
    home.run(f"{RUN} --name ended --net=shop {SLEEP}")
    assert address(home, "ended") not in ("", *addresses)
    home.run("docker stop ended")

    check_reset(home)
    wait_for_connections(server, 0, timeout=60)


def check_reset(host):
    before = host.run(_LIST_STATE)
    refused = host.sh("weave reset")
    assert_refused(refused, "  network shop: web, ended (stopped)\n")
    assert "--force" in refused.stderr and host.run(_LIST_STATE) == before

    host.run(f"{RUN} --name attached {SLEEP} && weave attach 10.2.1.1/24 attached")
    host.run("weave expose && weave attach-bridge")
    assert "Disconnected from network shop: web, ended (stopped)." in run(host, "weave reset --force")
    assert_nothing_left(host)
    assert run(host, "weave reset") == ""
