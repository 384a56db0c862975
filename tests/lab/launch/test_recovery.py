"""Recovery from killed commands and restored files, and the advice that comes with refusals."""

import json
import re

import pytest

from tests.lab.checks import assert_refused, until
from tests.lab.launch.interrupted_changes import check_recovers, list_levels, wait_for_daemon
from tests.lab.operations import report, start, wait_for_connections
from tests.lab.other_builds import DIRECTORY, OTHER, install_release, install_release_environment
from tests.lab.stored_config import CONFIG
from tests.lab.systemd import boot_with_systemd

pytestmark = pytest.mark.timeout(900)

_LIMIT_S = 180
_FILE = f"{CONFIG}/config.json"
_WITHOUT_RECORD = "cd061dc1"


def run(host, command):
    return host.run(f"exec 2>&1; {command}", timeout=_LIMIT_S)


def kill(host, command, moment):
    run(host, f"(exec env {command}) & {moment}; kill -9 $!")


def wait_for_job(host, limit_s=_LIMIT_S):
    until(lambda: not host.run("sleep 1; docker ps -aqf name=weave-recovery"), limit_s, "recovery has ended")


def test_killed_commands_keep_the_password(host):
    launch = "weave launch --password secret --log-level info"
    kill(host, launch, wait_for_daemon("router", "info"))
    router = host.run("docker ps -aqf 'name=^weave$'")
    run(host, launch)
    assert len(list_levels(host)) == 3

    host.run(f"""sed -i 's/"password": ".*"/"password": "", "disable": []/' {_FILE}""")
    kill(host, "weave relaunch --password secret --log-level debug", wait_for_daemon("router", "debug"))
    wait_for_job(host)
    assert report(host)["Router"]["Encryption"]
    assert host.run("docker ps -qf 'name=^weave$'") == router
    assert 'unknown key "disable"' in run(host, "weave status")


@pytest.mark.night
def test_recovery_gives_up_on_the_proxy_and_leaves_the_router_alone(host):
    host.run("ip address add 192.0.2.7/32 dev lo")
    try:
        run(host, "weave launch -H tcp://192.0.2.7:12375 --no-detect-tls")
    finally:
        host.run("ip address del 192.0.2.7/32 dev lo")
    assert "rollback is incomplete" in run(host, "! weave relaunch --log-level debug")
    started = "docker inspect -f '{{.State.StartedAt}}' weave weaveplugin"
    before = host.run(started)
    wait_for_job(host, 420)
    assert host.run(started) == before
    assert re.search("recovery has stopped: .*192.0.2.7", run(host, "weave status"))
    assert "recovery has stopped" in run(host, "docker stop weave && ! weave status")
    run(host, "weave relaunch -H tcp://127.0.0.1:12375")
    assert "WARNING" not in run(host, "weave status")


@pytest.mark.night
def test_recovery_restores_the_swarm_plugin(host, request):
    request.addfinalizer(host.replace)
    run(
        host,
        "docker swarm init --advertise-addr $HOST1 && weave launch-router && weave launch-plugin --managed",
    )
    kill(
        host, "weave relaunch --log-level debug", "while docker plugin ls -q | grep -q .; do sleep 0.1; done"
    )
    wait_for_job(host)
    assert host.run("docker plugin ls --format '{{.Enabled}}'") == "true"
    assert "WARNING" not in run(host, "weave status")


@pytest.mark.night
@pytest.mark.parametrize("supervisor", ["containers", "services"])
def test_a_host_that_an_earlier_release_left_half_changed(host, request, supervisor):
    request.addfinalizer(host.replace)
    if supervisor == "services":
        boot_with_systemd(host)
        old = install_release_environment(host, _WITHOUT_RECORD)
        run(host, f"{old} launch --encrypt --log-level info && {old} install-service")
        stop_job = "systemctl stop weave-recovery"
    else:
        install_release(host, _WITHOUT_RECORD)
        old = OTHER
        run(host, f"{old} launch --encrypt --log-level info")
        stop_job = "docker kill weave-recovery"
    start(host, "web", "--net=weave --restart=always")
    kill(
        host,
        f"{old} relaunch --log-level debug",
        f"{wait_for_daemon('router', 'debug')}; kill -STOP $!; {stop_job}",
    )
    if supervisor == "services":  # after an upgrade in place, the old unit runs this build
        source = host.run("python -c 'import weave_cli; print(*weave_cli.__path__)'")
        run(host, f"cd {DIRECTORY}/lib/python*/site-packages && rm -r weave_cli && cp -r {source} .")
        host.run("systemctl start weave-recovery")
        until(lambda: "weave-recovery" not in host.run("ls /etc/systemd/system"), _LIMIT_S, "it has ended")
        assert [level for _, level in list_levels(host)] == ["info"] * 3
    run(host, "weave relaunch")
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
        refused = three.sh(join, timeout=_LIMIT_S)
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
        findings = json.loads(two.sh("weave doctor -o json", timeout=_LIMIT_S).stdout)["data"]["findings"]
        return re.search(r"(weave reset [^#]+)#.* so (\w+) its containers", json.dumps(findings))

    command, verb = until(find_fix, _LIMIT_S, "doctor has a fix").groups()
    run(two, f"docker {'rm -f' if verb == 'remove' else verb} web && {command}")
    wait_for_connections(two, 1, timeout=60)
