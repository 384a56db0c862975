"""Boots with a real systemd: all containers come up, whether Docker or systemd starts router and plugin."""

import json

import pytest

from tests.lab.datapath.traffic import find_endpoint
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.ipv6 import read_mtu
from tests.lab.helpers.operations import address, report, start
from tests.lab.launch.backups import check_restoration
from tests.lab.launch.containers import LIMIT_S, ON_SHOP, RUN, SLEEP, list_running, run
from tests.lab.launch.interrupted_changes import check_recovers, wait_for_daemon
from weave_cli.base.constants import VIRTUAL_DEVICES

_UNITS = "/etc/systemd/system/weave-router.service /etc/systemd/system/weave-plugin.s*"
_LIST_FILES = f"ls {_UNITS} /var/lib/weave-service"


@pytest.fixture
def booting(spare_host):
    """A host with containers `web` (always) and `kept` (unless-stopped), and one `stopped` by hand."""
    host = spare_host
    boot_with_systemd(host)
    run(host, "weave launch --encrypt --nickname boots --log-level info && weave network create shop")
    host.run(f"{RUN} --restart=always --net=weave --name web {SLEEP}")
    host.run(f"{RUN} --restart=unless-stopped {ON_SHOP} --name kept {SLEEP}")
    host.run(f"{RUN} --restart=unless-stopped --net=weave --name stopped {SLEEP} && docker stop stopped")
    return host


def reboot(host):
    host.power_off()
    host.boot()


def wait_until_up(host):
    """Wait until the expected containers run, and assert that the stopped one stays stopped."""
    until(lambda: {"web", "kept"} <= list_running(host), LIMIT_S, "the containers are up")
    until(lambda: report(host)["Ready"], LIMIT_S, "the router is ready")
    assert "stopped" not in list_running(host)
    known = host.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' web")
    assert address(host, "web") == known


def identify(host):
    router = report(host)["Router"]
    return router["Name"], router["NickName"], router["Encryption"]


@pytest.mark.guarantees("It has a `/run` of its own and writes only its state")
def test_no_container_is_left_down(booting):
    host = booting
    before = identify(host)
    crash_docker_without_the_plugin(host)
    wait_until_up(host)
    check_restoration(host, "docker rm -f weave weaveplugin && docker volume rm weavedb", "shop", "newer")

    run(host, "weave install-service")
    assert list_running(host) == {"web", "kept"}
    host.restart_engine()
    wait_until_up(host)
    reboot(host)
    wait_until_up(host)
    assert identify(host) == before
    start(host, "late", ON_SHOP)
    wait_for_ping(host, "late", "kept", timeout=60)
    check_router_sandbox(host)
    check_plugin_changes_mtus(host)
    host.run("weave network create depot")
    check_restoration(host, "weave stop && rm -r /var/lib/weave-service", "depot", "newest")
    assert host.run("systemctl is-active weave-router") == "active"
    check_router_may_tune_devices_unless_sys_is_read_only(host)


def crash_docker_without_the_plugin(host):
    # A plugin that is killed leaves nothing that Docker would wait for at its start.
    host.run("docker update --restart=no weaveplugin && docker kill weaveplugin")
    assert host.sh("test -S /run/docker/plugins/weavemesh.sock").status != 0
    host.kill_engine()
    host.start_engine()
    host.run("docker update --restart=always weaveplugin && docker start weaveplugin")
    until(lambda: "web" in list_running(host), LIMIT_S, "the container is up")
    # After a crash, Docker treats `unless-stopped` containers as manually stopped, on any network.
    host.run("docker start kept")


def check_router_sandbox(host):
    inside = "nsenter -m -t $(pgrep -of 'weave_cli[.]router ')"
    assert host.run(f"{inside} find /run -type s") == "/run/weave/router/router.sock"
    database = "/var/lib/weave-service/plugin/plugin.db"
    host.run(f"test -f {database} && {inside} test ! -e {database}")
    for directory in ("/etc", "/root", "/usr", "/var/lib/weave-config"):
        host.run(f"{inside} test ! -w {directory}")
    assert "cannot set sysctls" not in host.run("journalctl -u weave-router")


def check_plugin_changes_mtus(host):
    mtu, web = read_mtu(host, "web"), find_endpoint(host, "web")
    web.run("ip link set ethwe0 mtu 1500")
    host.run(f"ip link set {web.port} mtu 1500")
    until(lambda: read_mtu(host, "web") == mtu, 60, "the plugin has lowered the MTU")


def check_router_may_tune_devices_unless_sys_is_read_only(host):
    def can_tune():
        """The lab's kernel may lack WireGuard, so the bridge stands in for its device."""
        pid = host.run("systemctl show --value -p MainPID weave-router")
        return host.sh(f"echo 0 >/proc/{pid}/root{VIRTUAL_DEVICES}/weave/gro_flush_timeout").status == 0

    assert can_tune()
    host.run("mount -o remount,bind,ro /sys")
    run(host, "systemctl restart weave-router && systemctl is-active weave-router")
    assert not can_tune()


@pytest.mark.night
def test_services_are_installed_stopped_and_removed(booting):
    host = booting
    check_failed_installation(host)
    moment = "until test -e /etc/systemd/system/weave-router.service; do sleep 0.05; done"
    run(host, f"weave install-service >/dev/null 2>&1 & {moment}")
    reboot(host)
    check_recovers(host)
    run(host, "weave install-service")
    wait_until_up(host)
    assert "weavedb" not in host.run("docker volume ls")
    assert host.sh(f"systemd-analyze verify --man=no {_UNITS}").stderr == ""

    # Stopped services stay stopped across a boot, and a launch applies its own options.
    run(host, "weave stop")
    assert host.sh("ls /run/docker/plugins/*.sock").stdout == ""
    reboot(host)
    assert "weave-router.service" in run(host, "! weave status")
    run(host, "weave launch --nickname other --no-restart")
    assert host.sh("systemctl is-enabled weave-router weave-plugin").stdout == "disabled\ndisabled\n"
    wait_until_up(host)

    run(host, "weave install-service --uninstall")
    policies = "docker inspect -f '{{.State.Status}} {{.HostConfig.RestartPolicy.Name}}' weave weaveplugin"
    assert host.run(policies).splitlines() == ["running no"] * 2
    assert identify(host)[1:] == ("other", True) and host.sh(_LIST_FILES).stdout == ""


def check_failed_installation(host):
    listed = json.loads(host.run("weave install-service --dry-run -o json"))["data"]["deeds"]
    assert [deed["act"] for deed in listed] == ["write"] * 4
    override = "/etc/systemd/system/weave-plugin.service.d"
    host.run(f"mkdir {override}; printf '[Service]\\nExecStartPre=/bin/false\\n' >{override}/fails.conf")
    assert_refused(host.sh("weave install-service", timeout=LIMIT_S), "weave-plugin.service")
    host.run(f"rm -r {override}")
    assert list_running(host) == {"weave", "weaveplugin", "web", "kept"}
    assert host.sh(_LIST_FILES).stdout == ""


@pytest.mark.night
def test_commands_act_on_services(booting):
    host = booting
    # `chown $USER` is common advice for "permission denied" from the docker command.
    run(host, "chown 1000 /var/run/docker.sock && weave install-service")
    # A killed service is restarted, and Docker waits on its socket meanwhile.
    run(host, "kill -KILL $(pgrep -f 'weave_cli[.]plugin') && docker run --rm --net=weave busybox true")
    assert run(host, "docker $(weave config 2>/dev/null) run --rm busybox hostname -i").startswith("10.")
    assert "journalctl" in run(host, "! weave logs")
    check_relaunch_of_services(host)

    run(host, f"weave relaunch --log-level debug >/dev/null 2>&1 & {wait_for_daemon('router', 'debug')}")
    reboot(host)
    check_recovers(host)
    assert identify(host)[1:] == ("changed", True)
    host.stop_engine()
    assert "the plugin is running" in host.sh("weave doctor").stdout
    host.start_engine()

    run(host, "weave reset --force")
    assert host.sh(f"{_LIST_FILES} /etc/systemd/system/docker.service.d /etc/docker/plugins/*").stdout == ""


def check_relaunch_of_services(host):
    def read_processes_and_dns_socket():
        processes = "systemctl show --value -p MainPID weave-router weave-plugin"
        return host.run(f"{processes}; ss -Hlune sport = :53 | grep -o 'ino:[0-9]*'").split()

    before = read_processes_and_dns_socket()
    run(host, "weave relaunch --nickname changed")
    assert set(before) - set(read_processes_and_dns_socket()) == {before[0]}
    failure = run(host, "! weave relaunch --nickname lost --metrics-addr 192.0.2.99:9100")
    assert "The router was rolled back" in failure
