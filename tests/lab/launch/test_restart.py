"""Names, addresses and connections are restored after daemons crash, sockets vanish and the power fails."""

import pytest

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, report, start, wait_for_connections
from tests.lab.helpers.queries import find_pid
from tests.lab.launch.containers import LIMIT_S, ON_SHOP, RUN, SLEEP, list_running, run


def kill_and_wait(host, daemon):
    pid = find_pid(host, daemon)
    host.run(f"kill -KILL {pid}")
    until(lambda: find_pid(host, daemon) != pid, 60, f"Docker has started {daemon} again")


def test_containers_outlast_stopped_and_killed_daemons(launched_pair):
    one, two = launched_pair
    options = "--net=weave $(weave dns-args)"
    in_use = [start(one, "foo", options), start(two, "bar", options)]

    def check_recovered(name):
        until(lambda: " established vxlan " in two.run("weave status connections"), 60, "VXLAN is in use")
        new = start(one, name, options)
        assert new not in ("", *in_use) and address(one, "foo") == in_use[0]
        in_use.append(new)
        for target in ("foo", name):
            wait_for_ping(two, "bar", target, timeout=60)

    check_recovered("first")
    for host in launched_pair:
        run(host, "weave stop-router")
    wait_for_ping(two, "bar", in_use[0])  # the kernel carries VXLAN without the routers
    run(one, "weave launch-router")
    run(two, "weave launch-router $HOST1")
    check_recovered("second")

    for daemon in ("weave", "weaveplugin"):
        kill_and_wait(one, daemon)
        until(lambda: "Plugin" in report(one), 60, "the plugin has registered with the router")
        check_recovered(f"after-{daemon}")


@pytest.mark.acts("start a container", "start a dependent container")
def test_a_host_that_lost_power_comes_back_with_its_containers(joined_pair):
    server, home = joined_pair
    start(server, "client", ON_SHOP)
    always = f"{RUN} --restart=always"
    home.run(f"{always} --name web {ON_SHOP} {SLEEP} && {always} --name db --net=weave {SLEEP}")
    home.run(f"{always} --name sidecar --net=container:web {SLEEP}")

    def identify():
        return report(home)["Router"]["Name"], address(home, "web"), address(home, "db")

    before = identify()
    home.power_off()
    home.boot()
    until(lambda: list_running(home) >= {"web", "db", "sidecar"}, LIMIT_S, "the containers run again")
    assert identify() == before and address(home, "sidecar") == address(home, "web")
    wait_for_connections(home, 1, timeout=60)
    wait_for_ping(server, "client", "web", timeout=60)
    shared = "test -f /run/xtables.lock -a /run/xtables.lock -ef /run/weave/router/xtables.lock"
    until(lambda: home.sh(shared).status == 0, 60, "host and router share the lock of iptables-legacy")


def test_deleted_sockets_are_recreated(launched_host):
    """Router and plugin have the directories mounted, so Docker has to mount the new ones."""
    host = launched_host
    sockets = "ls /run/weave/{router,weave,proxy-addresses}.sock /run/docker/plugins/{weave,weavemesh}.sock"
    for name, removed in (
        ("files", "/run/weave/* /run/docker/plugins/*"),
        ("directories", "/run/weave /run/docker/plugins"),
    ):
        host.run(f"{RUN} --name attached-{name} {SLEEP} && rm -rf {removed}")
        until(lambda: host.run(sockets), 90, "all sockets exist again")
        until(lambda name=name: host.run(f"weave attach attached-{name}"), 60, "the router accepts changes")
        assert start(host, f"plugged-{name}")
        assert host.run("docker -H unix:///run/weave/weave.sock ps -q")
