"""The stored configuration on real hosts: `launch --resume`, `relaunch`, prunes, lost files and upgrades."""

import json

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.hosts import AS_DOCKER_USER
from tests.lab.operations import report, start, wait_for_connections, write_password
from tests.lab.other_builds import OTHER, install_release
from tests.lab.stored_config import CONFIG, PRUNE, STATE, read_config, read_effective
from tests.lab.systemd import boot_with_systemd
from tests.releases import RELEASES

_OPTIONS = "--mesh-network-name=foo --dns-domain corp.internal --no-discovery --rewrite-inspect"
_VARIABLES = (
    "WEAVE_MTU=1300 WEAVE_DOCKER_ARGS='-m 512m -e TOKEN=hidden -l team=ops -v /etc/hostname:/name:ro'"
)
_BUILD_S = 300


def list_ids(host):
    return dict(map(str.split, host.run("docker ps --format '{{.Names}} {{.ID}}'").splitlines()))


def list_restarted(host, command):
    before = list_ids(host)
    host.run(command, timeout=120)
    return {name for name, _ in list_ids(host).items() ^ before.items()}


def test_resume_keeps_everything_and_a_plain_launch_names_what_it_drops(host):
    assert_refused(host.sh("WEAVE_JOIN= weave launch"), "WEAVE_JOIN is set, but empty")
    assert_refused(host.sh("weave relaunch"), "no stored configuration")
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
    until(lambda: sorted(list_ids(host)) == ["weave", "weaveplugin", "weaveproxy"], 90, "it has resumed")
    assert read_effective(host) == before

    launched = host.sh("weave stop && weave launch", timeout=180)
    assert launched.status == 0 and not report(host)["Router"]["Encryption"]
    for dropped in (
        "NOT encrypted",
        "--mesh-network-name=foo",
        "--mtu=1300",
        "WEAVE_DOCKER_ARGS",
        "--no-disc",
    ):
        assert dropped in launched.stderr


@pytest.mark.smoke
@pytest.mark.full
def test_relaunch_changes_only_what_is_named_and_rolls_back(host):
    host.run(f"weave launch --encrypt {_OPTIONS}", timeout=120)
    assert list_restarted(host, "weave relaunch") == set()
    assert host.run("weave relaunch --dry-run --conn-limit 7").splitlines() == [
        "set option --conn-limit=7 of the router",
        "replace container weave",
    ]
    assert list_restarted(host, "weave relaunch --conn-limit 7") == {"weave"}
    assert list_restarted(host, "weave relaunch --unset mesh-network-name") == {"weaveplugin"}
    assert host.run("docker network ls --filter driver=weavemesh --format '{{.Name}}'") == "weave"
    assert list_restarted(host, f"{AS_DOCKER_USER} weave relaunch --rewrite-inspect=false") == {"weaveproxy"}
    assert {daemon["name"]: daemon["options"] for daemon in read_config(host)["daemons"]} == {
        "router": {"--conn-limit": 7, "--dns-domain": "corp.internal", "--no-discovery": True},
        "proxy": {"-H": ["unix:///var/run/weave/weave.sock"]},
        "plugin": {},
    }

    target = start(host, "first")
    before = read_effective(host), read_config(host)
    broken = "WEAVEPLUGIN_DOCKER_ARGS='-e PYTHONHOME=/missing' weave relaunch --log-level debug"
    failed = host.sh(broken, timeout=180)
    assert failed.status == 1 and failed.stderr.count("was rolled back") == 3, failed
    assert (read_effective(host), read_config(host)) == before
    assert start(host, "second") != target
    wait_for_ping(host, "second", target)


@pytest.mark.night
def test_relaunch_changes_services_and_rolls_them_back(host):
    boot_with_systemd(host)
    try:
        host.run(f"weave launch --encrypt {_OPTIONS} && weave install-service", timeout=180)
        processes = "systemctl show --value -p MainPID weave-router weave-plugin"
        router, plugin = host.run(processes).split()
        host.run("weave relaunch --nickname changed", timeout=120)
        assert [pid in host.run(processes).split() for pid in (router, plugin)] == [False, True]
        failed = host.sh("weave relaunch --nickname lost --metrics-addr 192.0.2.99:9100", timeout=180)
        assert failed.status == 1 and "The router was rolled back" in failed.stderr, failed
        host.run("weave stop && weave launch && weave relaunch --log-level debug", timeout=180)
        host.power_off()
        host.boot()
        until(lambda: host.sh("weave status").status == 0, 60, "the router is ready")
        status = report(host)
        assert (status["Router"]["NickName"], status["Router"]["Encryption"]) == ("changed", True)
        assert status["DNS"]["Domain"] == "corp.internal."
        start(host, "late", "--net=foo")
    finally:
        host.replace()


def test_a_member_stays_in_its_mesh_or_refuses_to_start(two_hosts):
    one, two = two_hosts
    one.run("WEAVE_PASSWORD=abc weave launch-router --encrypt --port 7000 --dns-domain corp.internal")
    two.run(f"weave launch-router --ephemeral --join {one.run('weave invite -q')}", timeout=120)
    for host, loss in (
        (one, PRUNE),
        (two, PRUNE),
        (one, f"rm {STATE}/network.json"),
        (two, f"truncate -s 64M {STATE}/network.json"),
        (one, f"rm -r {CONFIG}"),
    ):
        before = read_effective(host)
        host.run(f"weave stop && {loss} && weave launch-router", timeout=120)
        assert read_effective(host) == before, loss
        wait_for_connections(host, 1, timeout=60)
    assert_refused(one.sh("weave relaunch --port 7100"), "--port must be the same on all hosts")
    assert_refused(one.sh("weave relaunch --unset password"), "cannot run without its secret")

    # Without 'weave stop', no copy of the volume exists.
    for loss, message, more in (
        (f"docker stop weave && {PRUNE}", "has lost its key", []),
        (f"weave stop && rm -r {CONFIG} {STATE}/network.json", "its secret is not stored", ["--encrypt"]),
    ):
        two.run(loss)
        for options in ("", "--resume", *more):
            assert_refused(two.sh(f"weave launch {options}"), message)
        two.run(f"weave launch-router --join {one.run('weave invite -q')}", timeout=120)
        wait_for_connections(two, 1, timeout=60)

    name = report(two)["Router"]["Name"]
    two.run("weave stop")
    one.run(f"weave revoke {name}")
    assert "this host was revoked" in two.run("weave launch-router 2>&1")


def test_a_killed_join_is_repeated_with_the_address_of_the_token(lab, two_hosts):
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


@pytest.mark.night
def test_a_host_that_ran_alone_is_told_to_reset(two_hosts):
    one, two = two_hosts
    one.run("weave launch-router && weave expose && weave relaunch --encrypt", timeout=120)
    two.run("weave launch-router && weave expose", timeout=120)
    before = read_config(two)
    failed = two.sh(f"weave relaunch --join {one.run('weave invite -q')}", timeout=120)
    assert failed.status == 1 and "Run 'weave reset' here" in failed.stderr, failed
    assert read_config(two) == before and not report(two)["Router"]["Encryption"]
    two.run(f"weave reset --keep-config && weave relaunch --join {one.run('weave invite -q')}", timeout=120)
    two.run("weave reset --keep-config && weave relaunch", timeout=120)
    assert two.run("weave expose") != one.run("weave expose")


@pytest.mark.parametrize(
    ("commit", "is_stopped"),
    [
        (RELEASES[3], False),
        *(pytest.param(commit, False, marks=pytest.mark.night) for commit in (*RELEASES[:3], *RELEASES[4:])),
        *(pytest.param(commit, True, marks=pytest.mark.night) for commit in RELEASES[2:]),
    ],
)
def test_hosts_of_earlier_releases_migrate(host, commit, is_stopped):
    """The configuration is that of the same launch by this version, although an outdated one is stored."""
    try:
        install_release(host, commit)
        host.run("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=lab -keyout /etc/k.pem -out /etc/c.pem")
        tls = "-H tcp://127.0.0.1:12375 --tlscacert /etc/c.pem --tlscert /etc/c.pem --tlskey /etc/k.pem"
        arguments = f"launch {write_password(host, 's3cret')} {_OPTIONS} {tls} --tlsverify --no-restart"
        host.run(f"{_VARIABLES} weave {arguments}", timeout=120)
        expected = read_effective(host)
        host.run("weave reset && weave launch-router && docker rm -f weave && docker volume rm weavedb")
        host.run(f"{_VARIABLES} {OTHER} {arguments}", timeout=_BUILD_S)
        if is_stopped:
            host.run(f"{OTHER} stop", timeout=120)
        host.run("weave relaunch", timeout=_BUILD_S)
        assert read_effective(host) == expected
        assert len(host.run("docker images -q --filter label=works.weave.content").split()) == 1
    finally:
        host.replace()
