"""Changes of a running host that are interrupted, fail, or cannot take effect at once."""

import re
from pathlib import Path

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.operations import address, list_problems, report, start, wait_for_connections
from tests.lab.stored_config import CONFIG, read_config
from tests.lab.systemd import boot_with_systemd

pytestmark = pytest.mark.timeout(900)

_LIMIT_S = 180
_BAD_OPTION = "--metrics-addr 192.0.2.99:9100"


def wait_for_daemon(name, level):
    """A shell command that waits until a daemon's process has this log level."""
    return f"until pgrep -f 'weave_cli[.]{name} .*--log-level={level}'; do sleep 0.05; done"


def list_levels(host):
    daemons = host.run("pgrep -af ' -m weave_cli[.](router|plugin|proxy) '")
    return sorted(set(re.findall(r"-m weave_cli\.(\w+) .*--log-level=(\w+)", daemons)))


def check_recovers(host):
    """Without any command, all daemons come to run with the stored configuration."""
    jobs = "docker ps -a --format '{{.Names}}' && ls /etc/systemd/system"
    until(lambda: not re.search("weave-recovery|-staged", host.run(jobs)), _LIMIT_S, "the change has ended")
    (level,) = {daemon["options"]["--log-level"] for daemon in read_config(host)["daemons"]}
    assert "WEAVE_" not in host.run("weave status config")
    assert list_levels(host) == [(name, level) for name in ("plugin", "proxy", "router")]
    assert report(host)["Router"]["Encryption"]
    assert "Nothing to restart" in host.run("weave relaunch 2>&1", timeout=_LIMIT_S)
    target = until(lambda: address(host, "web"), 60, "the container runs")
    assert start(host, "late") != target
    wait_for_ping(host, "late", target, timeout=60)
    host.run("docker rm -f late")
    assert not list_problems(host, "daemons.")


@pytest.fixture(params=["containers", pytest.param("services", marks=pytest.mark.night)])
def launched(host, request):
    """Launches the host, and starts the container `web`."""
    if request.param == "services":
        request.addfinalizer(host.replace)
        boot_with_systemd(host)
    host.run("weave launch --encrypt --log-level info", timeout=_LIMIT_S)
    if request.param == "services":
        host.run("weave install-service", timeout=_LIMIT_S)
    start(host, "web", "--net=weave --restart=always")


def test_a_relaunch_is_interrupted(host, launched):
    # `script` owns the terminal, as sshd does.
    terminal = "script -qc 'weave relaunch --log-level debug' /dev/null"
    host.run(f"{terminal} & {wait_for_daemon('proxy', 'debug')}; kill -9 $!", timeout=_LIMIT_S)
    check_recovers(host)

    relaunch = f"(exec env weave relaunch --log-level error {_BAD_OPTION})"
    host.run(f"{relaunch} & {wait_for_daemon('router', 'error')}; kill -9 $!", timeout=_LIMIT_S)
    failed = host.sh(relaunch, timeout=_LIMIT_S)
    assert failed.status == 1 and "192.0.2.99" in failed.stderr, failed
    check_recovers(host)

    relaunch = "(exec env weave relaunch --log-level warning) >/dev/null 2>&1"
    host.run(f"{relaunch} & {wait_for_daemon('router', 'warning')}", timeout=_LIMIT_S)
    host.power_off()
    host.boot()
    check_recovers(host)


@pytest.mark.night
def test_the_disk_fills_during_a_relaunch(host, launched):
    if not host.disk.is_mount():
        pytest.skip("too little memory for a disk of limited size")
    resize = "mount --options-mode ignore -o remount,size={} /var/lib/docker"
    fill = resize.format("$(($(df --output=used /var/lib/docker | tail -1) + 4096))k")
    try:
        host.run(fill)
        failed = host.sh(
            f"weave relaunch --log-level debug & {wait_for_daemon('router', 'debug')};"
            " head -c 64M /dev/zero >/var/lib/docker/filler 2>/dev/null; wait $!",
            timeout=_LIMIT_S,
        )
    finally:
        host.run(f"rm -f /var/lib/docker/filler; {resize.format('50%')}")
    assert failed.status == 1 and re.search("(?i)no space|full", failed.stderr), failed
    check_recovers(host)


@pytest.mark.night
def test_the_power_fails_during_install_service(host):
    boot_with_systemd(host)
    try:
        host.run("weave launch --encrypt --log-level info", timeout=_LIMIT_S)
        start(host, "web", "--net=weave --restart=always")
        for option, loop in (("", "until"), ("--uninstall", "while")):
            moment = f"{loop} test -e /etc/systemd/system/weave-router.service; do sleep 0.05; done"
            host.run(f"weave install-service {option} >/dev/null 2>&1 & {moment}", timeout=_LIMIT_S)
            host.power_off()
            host.boot()
            check_recovers(host)
            host.run(f"weave install-service {option}", timeout=_LIMIT_S)
    finally:
        host.replace()


def test_status_and_doctor_show_what_is_pending(host):
    def check_pending(text):
        assert text in " ".join(list_problems(host, "daemons."))
        with host.terminal("weave status") as terminal:
            terminal.wait_for_end()
        assert text in " ".join(terminal.seen.split()) and not re.search("(?m)^OK", terminal.seen)

    host.run("weave launch --nickname first", timeout=_LIMIT_S)
    host.run(f"sed -i s/first/edited/ {CONFIG}/config.json")
    check_pending("--nickname")
    start(host, "web")
    changes = host.run("weave relaunch --ipalloc-default-subnet 10.33.0.0/16 2>&1", timeout=_LIMIT_S)
    assert "Set option --nickname=edited" in changes and report(host)["Router"]["NickName"] == "edited"
    check_pending("instead of 10.33.0.0/16")
    host.run("docker rm -f web weaveproxy")
    check_pending("not running")
    host.run("weave relaunch", timeout=_LIMIT_S)
    assert start(host, "web").startswith("10.33.") and not list_problems(host, "daemons.")

    with host.terminal(f"weave relaunch {_BAD_OPTION}") as terminal:
        terminal.wait_for(r"(?s)Error: .*192\.0\.2\.99.*was rolled back", within_s=_LIMIT_S)
        assert terminal.wait_for_end() == 1


def test_reset_uses_the_stored_name_and_its_advice_keeps_the_secret(host):
    host.run("WEAVE_CONTAINER_NAME=mesh weave launch --encrypt --proxy=false", timeout=_LIMIT_S)
    secret = host.run(f"grep password {CONFIG}/config.json")
    host.run("docker run --name stopped --net=weave busybox true")
    refused = host.sh("weave reset --keep-config")
    assert_refused(refused, "stopped")
    host.run(re.search(r"weave reset( --[a-z-]+)+", refused.stderr)[0], timeout=_LIMIT_S)
    assert host.run("docker ps -q") == ""
    assert host.run(f"grep password {CONFIG}/config.json") == secret
    host.run("weave relaunch && docker top mesh && weave reset --force", timeout=_LIMIT_S)
    assert host.run("docker ps -q; docker volume ls -q") == ""


@pytest.mark.night
def test_a_host_that_is_cut_off_is_told_how_to_revert(two_hosts):
    one, two = two_hosts
    one.run("weave launch-router --password right", timeout=_LIMIT_S)
    two.run("echo right >/tmp/old; chmod 600 /tmp/old; weave launch-router --password right $HOST1")
    wait_for_connections(two, 1)
    assert_refused(two.sh('weave relaunch --password ""'), "--password is empty")
    for option in ("--port 7000", "--password wrong"):
        warning = two.run(f"weave relaunch {option} 2>&1", timeout=_LIMIT_S)
        revert = re.search(r"(?s)is cut off.*go back: ([^\n]+)", warning)
        assert revert, warning
        two.run(revert[1].replace("OLD_PASSWORD_FILE", "/tmp/old"), timeout=_LIMIT_S)
        wait_for_connections(two, 1, timeout=60)


@pytest.mark.night
def test_the_guide_changes_a_generated_password(three_hosts):
    guide = (Path(__file__).parents[3] / "docs/guides/encryption.md").read_text()
    section = guide.partition("## Changing the password")[2].replace("/root/", "/tmp/")
    commands = re.findall(r"(?s)```\n(.*?)```", section)[:3]
    one, two, three = three_hosts
    one.run("weave launch-router --encrypt", timeout=_LIMIT_S)
    two.run(f"weave launch-router --join {one.run('weave invite -q')}", timeout=_LIMIT_S)
    for command in ["umask 077; echo a-new-and-long-password >/tmp/new-password", *commands]:
        for host in (one, two):
            host.run(command, timeout=_LIMIT_S)
            wait_for_connections(host, 1, timeout=60)
    three.run(f"weave launch-router --join {two.run('weave invite -q')}", timeout=_LIMIT_S)
    wait_for_connections(three, 2, timeout=60)
    for host in three_hosts:
        assert f'"{b"a-new-and-long-password".hex()}"' in host.run(f"cat {CONFIG}/config.json")
