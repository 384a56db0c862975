"""Recovery from killed commands and restored files, and the advice that comes with refusals."""

import json
import re

import pytest

from tests.advice import decided
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.operations import report, start, wait_for_connections
from tests.lab.helpers.stored_config import CONFIG
from tests.lab.launch.containers import LIMIT_S, run
from tests.lab.launch.interrupted_changes import check_recovers, list_levels, wait_for_daemon

_FILE = f"{CONFIG}/config.json"


def kill(host, command, moment):
    run(host, f"(exec env {command}) & {moment}; kill -9 $!")


def test_killed_commands_keep_the_password(host):
    launch = "weave launch --password secret --log-level info"
    kill(host, launch, wait_for_daemon("router", "info"))
    router = host.run("docker ps -aqf 'name=^weave$'")
    run(host, launch)
    assert len(list_levels(host)) == 3

    host.run(f"""sed -i 's/"password": ".*"/"password": "", "disable": []/' {_FILE}""")
    kill(host, "weave relaunch --password secret --log-level debug", wait_for_daemon("router", "debug"))
    until(lambda: not host.run("docker ps -aqf name=weave-recovery"), LIMIT_S, "recovery has ended", every=1)
    assert report(host)["Router"]["Encryption"]
    assert host.run("docker ps -qf 'name=^weave$'") == router
    assert 'unknown key "disable"' in run(host, "weave status")


@pytest.mark.night
def test_a_relaunch_loses_its_terminal_or_the_power(host):
    run(host, "weave launch --encrypt --proxy --log-level info")
    start(host, "web", "--net=weave --restart=always")
    # `script` owns the terminal, as sshd does.
    kill(host, "script -qc 'weave relaunch --log-level debug' /dev/null", wait_for_daemon("proxy", "debug"))
    check_recovers(host)

    relaunch = "(exec env weave relaunch --log-level warning) >/dev/null 2>&1"
    run(host, f"{relaunch} & {wait_for_daemon('router', 'warning')}")
    host.power_off()
    host.boot()
    check_recovers(host)


@pytest.mark.night
def test_a_clone_joins_and_the_password_changes_after_a_revocation(three_hosts):
    one, two, three = three_hosts
    run(one, "weave launch-router --encrypt")
    generated = bytes.fromhex(json.loads(one.run(f"cat {_FILE}"))["password"]).decode()
    for host in (one, two):
        host.run(f"umask 077; echo {generated} >/tmp/old; echo new >/tmp/new")
    run(two, f"weave launch-router --join {one.run('weave invite -q')}")

    join = f"weave launch-router --join {one.run('weave invite -q')}"
    machine_id = three.run("cat /etc/machine-id")
    three.run(f"echo {one.run('cat /etc/machine-id')} >/etc/machine-id")
    try:
        refused = three.sh(join, timeout=LIMIT_S)
        assert_refused(refused, "same peer name as the inviter")
        assert three.name not in one.run("weave status members")
        run(three, join + re.search(r" --name \S+", refused.stderr)[0])
    finally:
        three.run(f"echo {machine_id} >/etc/machine-id")
    with one.terminal(f"weave revoke {three.name}") as terminal:
        terminal.wait_for(f"Revoked {three.name}", within_s=60)
        assert terminal.wait_for_end() == 0

    one.run(f"cp {_FILE} /tmp/backup")
    rotate = "weave relaunch --password-file /tmp/new --password-file /tmp/old"
    assert "rolled back" in run(one, f"! {rotate} --proxy -H tcp://192.0.2.7:12375 --no-detect-tls")
    wait_for_connections(one, 1, timeout=60)
    assert "weave revoke HOST" in run(one, rotate)
    wait_for_connections(one, 1, timeout=60)
    assert f"OldPassword: used by {two.name}" in one.run("weave status")
    run(two, rotate)
    wait_for_connections(one, 1, timeout=60)
    assert report(one)["Router"]["OldPasswordUsers"] == []

    one.run(f"cp /tmp/backup {_FILE}")
    assert_refused(one.sh("weave relaunch"), "weave relaunch --password-file FILE")
    run(one, "weave relaunch --password-file /tmp/new")
    wait_for_connections(one, 1, timeout=60)


@pytest.mark.night
def test_doctor_joins_two_meshes_that_both_have_containers(two_hosts):
    one, two = two_hosts
    for host in two_hosts:
        run(host, "weave launch --proxy=false")
        start(host, "web")
    start(one, "db")
    two.sh("weave connect $HOST1")

    def find_fix():
        findings = json.loads(two.sh("weave doctor -o json", timeout=LIMIT_S).stdout)["data"]["findings"]
        return [row["mend"] for row in findings if "weave reset" in row["mend"]]

    fix = until(find_fix, LIMIT_S, "doctor has a fix")[0]
    run(two, f"docker rm -f web && {decided(fix, 'so remove them first')}")
    wait_for_connections(two, 1, timeout=60)
