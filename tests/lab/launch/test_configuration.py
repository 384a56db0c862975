"""The stored configuration on real hosts: `launch --resume`, `relaunch`, lost files and joins."""

import json

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import report, start, wait_for_connections, write_password
from tests.lab.helpers.stored_config import CONFIG, PRUNE, STATE, read_config, read_effective
from tests.lab.launch.containers import DAEMONS, LIMIT_S, list_replaced, list_running

pytestmark = pytest.mark.night

_OPTIONS = "--mesh-network-name=foo --dns-domain corp.internal --no-discovery --rewrite-inspect"
_VARIABLES = (
    "WEAVE_MTU=1300 WEAVE_DOCKER_ARGS='-m 512m -e TOKEN=hidden -l team=ops -v /etc/hostname:/name:ro'"
)


@pytest.mark.plain_hosts
def test_resume_and_relaunch_keep_everything_that_is_not_named(host):
    with host.terminal(f"{_VARIABLES} weave launch {write_password(host, 's3cret')} {_OPTIONS}") as terminal:
        terminal.wait_for("Running router, plugin, proxy; encrypted; 1 host.")
    before = read_effective(host)
    assert host.run(f"stat -c %a:%u {CONFIG} {CONFIG}/config.json").split() == ["700:0", "600:0"]
    shown = host.run(f"{AS_DOCKER_USER} weave status config") + json.dumps(read_config(host))
    assert "--dns-domain=corp.internal" in shown
    assert not any(secret in shown for secret in ("s3cret", b"s3cret".hex(), "hidden"))

    host.run("weave dns-add 10.9.9.9 -h kept.corp.internal")
    host.run(f"weave stop && {PRUNE} && {AS_DOCKER_USER} weave launch --resume", timeout=180)
    assert read_effective(host) == before
    assert host.run("weave dns-lookup kept") == "10.9.9.9"
    host.run("weave stop && docker volume rm weavedb && docker start weave", timeout=120)
    until(lambda: list_running(host) == {*DAEMONS}, LIMIT_S, "it has resumed")
    assert read_effective(host) == before

    assert list_replaced(host, "weave relaunch") == set()
    assert list_replaced(host, "weave relaunch --unset mesh-network-name") == {"weaveplugin"}
    assert host.run("docker network ls --filter driver=weavemesh --format '{{.Name}}'") == "weave"
    assert list_replaced(host, f"{AS_DOCKER_USER} weave relaunch --rewrite-inspect=false") == {"weaveproxy"}
    check_rollback(host)


def check_rollback(host):
    target = start(host, "first")
    before = read_effective(host), read_config(host)
    broken = "WEAVEPLUGIN_DOCKER_ARGS='-e PYTHONHOME=/missing' weave relaunch --log-level debug"
    failed = host.sh(broken, timeout=180)
    assert failed.status == 1 and failed.stderr.count("was rolled back") == 3, failed
    assert (read_effective(host), read_config(host)) == before
    assert start(host, "second") != target
    wait_for_ping(host, "second", target)


@pytest.mark.plain_hosts
def test_a_member_stays_in_its_mesh_until_it_is_revoked(two_hosts):
    one, two = two_hosts
    one.run("WEAVE_PASSWORD=abc weave launch-router --encrypt --port 7000 --dns-domain corp.internal")
    two.run(f"weave launch-router --ephemeral --join {one.run('weave invite -q')}", timeout=120)
    for host, loss in (
        (two, PRUNE),
        (one, f"rm {STATE}/network.json"),
        (two, f"truncate -s 64M {STATE}/network.json"),
        (one, f"rm -r {CONFIG}"),
    ):
        before = read_effective(host)
        host.run(f"weave stop && {loss} && weave launch-router", timeout=120)
        assert read_effective(host) == before, loss
        wait_for_connections(host, 1, timeout=60)

    name = report(two)["Router"]["Name"]
    two.run("weave stop")
    one.run(f"weave revoke {name}")
    assert "this host was revoked" in two.run("weave launch-router 2>&1")


def test_a_killed_join_is_repeated_with_the_address_of_the_token(two_hosts):
    one, two = two_hosts
    one.run("weave launch-router --encrypt", timeout=120)
    # Only the forwarded port is reachable, as for an inviter behind NAT.
    rules = (
        "-t nat {} PREROUTING -p tcp --dport 7000 -j REDIRECT --to-ports 6783",
        "-t nat {} PREROUTING -p udp --dport 7000 -j REDIRECT --to-ports 6783",
        "-t raw {} PREROUTING -p tcp --dport 6783 -j DROP",
    )
    one.run("; ".join(f"iptables {rule.format('-I')}" for rule in rules))
    try:
        assert "weave invite --address" in two.sh(one.run("weave invite")).stderr
        join = f"weave launch-router --join {one.run('weave invite -q --address $HOST1:7000')}"
        two.run(
            f"(exec env {join}) & until test -e {CONFIG}/config.json; do sleep 0.01; done; kill -9 $!",
            timeout=120,
        )
        two.run(join, timeout=120)
        wait_for_connections(two, 1)
        assert two.run("weave expose") != one.run("weave expose")
        one.run("weave stop")
        assert "has reached no other host" in two.run(f"weave stop && {join} 2>&1", timeout=120)
    finally:
        one.run("; ".join(f"iptables {rule.format('-D')}" for rule in rules))


def test_a_host_that_ran_alone_is_told_to_reset(two_hosts):
    one, two = two_hosts
    one.run("weave launch-router && weave expose && weave relaunch --encrypt", timeout=120)
    two.run("weave launch-router && weave expose", timeout=120)
    before = read_config(two)
    failed = two.sh(f"weave relaunch --join {one.run('weave invite -q')}", timeout=120)
    assert failed.status == 1 and "run 'weave reset' here" in failed.stderr, failed
    assert read_config(two) == before and not report(two)["Router"]["Encryption"]
    two.run(f"weave reset --keep-config && weave relaunch --join {one.run('weave invite -q')}", timeout=120)
    two.run("weave reset --keep-config && weave relaunch", timeout=120)
    assert two.run("weave expose") != one.run("weave expose")
