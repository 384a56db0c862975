"""The password of a network, as an operator gives it: where it ends up, where it does not, whom it admits."""

from __future__ import annotations

import json

from tests.lab.asking import meets, report, start, write_password
from tests.lab.checks import is_refused, pings, until
from tests.lab.hosts import LabHost
from tests.lab.matrix import every_engine
from tests.sealed_overlay import sealed_overlay

TwoHosts = tuple[LabHost, LabHost]

PASSWORD = "corr3ct-h0rse"
OTHER = "b4ttery-st4ple"


def kept(host: LabHost) -> str:
    """What the router's container keeps, with mode and owner; the empty text: nothing."""
    return host.sh("docker exec weave python -c \"print(open('/weave/password').read())\"").stdout.strip()


def is_encrypting(host: LabHost) -> bool:
    return "Encryption: enabled" in host.sh("weave status").stdout


@every_engine
def test_password_is_in_a_file_that_only_root_reads_and_nowhere_else(host: LabHost) -> None:
    host.run(f"weave launch {write_password(host, PASSWORD)}", timeout=120)
    assert kept(host) == PASSWORD
    stat = "import os; s = os.stat('/weave/password'); print(oct(s.st_mode), s.st_uid, s.st_gid)"
    assert host.run(f'docker exec weave python -c "{stat}"') == "0o100600 0 0"
    process = host.run("docker inspect -f '{{.State.Pid}}' weave")
    shown = {
        "docker inspect": host.run("docker inspect weave weaveplugin"),
        "docker logs": host.run("docker logs weave 2>&1; docker logs weaveplugin 2>&1"),
        "docker diff": host.run("docker diff weave"),
        "docker events": host.run("docker events --since 0 --until $(date +%s)"),
        "process list": host.run("ps axww -o args"),
        "environment": host.run(f"tr '\\0' '\\n' < /proc/{process}/environ"),
        "volume": host.run("grep -r . $(docker volume inspect -f '{{.Mountpoint}}' weavedb) || true"),
        "status": host.run("weave status; weave status connections; weave status peers"),
        "report": json.dumps(report(host)),
        "engine's log": host.engine_log(10_000),
    }
    assert {where for where, text in shown.items() if PASSWORD in text} == set()
    assert "/weave/password" in shown["docker diff"]
    assert is_encrypting(host)


def test_password_survives_restarts_and_is_replaced_or_removed_by_the_next_launch(host: LabHost) -> None:
    host.run(f"weave launch-router {write_password(host, PASSWORD)}", timeout=120)
    process = host.run("docker inspect -f '{{.State.Pid}}' weave")
    host.run(f"kill -KILL {process}")
    until(lambda: is_encrypting(host), 30, "the router is back, with its password")
    host.restart_engine()
    until(lambda: is_encrypting(host) and kept(host) == PASSWORD, 60, "and after a restart of the engine")
    host.run("weave stop-router")
    host.run(f"WEAVE_PASSWORD={OTHER} weave launch-router")
    assert (kept(host), is_encrypting(host)) == (OTHER, True)
    host.run("weave stop-router && weave launch-router")
    assert (kept(host), is_encrypting(host)) == ("", False)
    host.run("weave stop-router")
    host.run(f"WEAVE_PASSWORD={OTHER} weave launch-router --password=")
    assert (kept(host), is_encrypting(host)) == ("", False)
    host.run("weave stop-router")
    host.run(f"echo {PASSWORD} | weave launch-router --password-file -")
    assert kept(host) == PASSWORD


def test_password_file_that_others_can_read_starts_nothing(host: LabHost) -> None:
    option = write_password(host, PASSWORD)
    host.run("chmod 640 /run/weave-password")
    refused = host.sh(f"weave launch {option}")
    assert refused.status == 1
    assert "password file /run/weave-password is open to others (mode 0640)" in refused.stderr
    assert "chmod 600 /run/weave-password" in refused.stderr
    assert PASSWORD not in refused.stderr
    assert host.run("docker ps -aq") == ""


def test_hosts_with_different_passwords_say_so(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    one.run(f"weave launch-router {write_password(one, PASSWORD)}", timeout=120)
    two.run(f"weave launch-router {write_password(two, OTHER)} $HOST1", timeout=120)
    reason = "Unable to decrypt TCP msg: the password of the peer is not ours"
    until(lambda: reason in two.run("weave status connections"), 20, "the dialler tells the reason")
    until(lambda: reason in one.run("docker logs weave 2>&1"), 20, "so does the log of the other")
    two.run("weave stop-router && weave launch-router $HOST1")
    reason = "no password specified, but peer requested an encrypted connection"
    until(lambda: reason in two.run("weave status connections"), 20, "a missing password is told as well")


def test_containers_behind_the_same_password_meet_by_sealed_frames(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    one.run(f"weave launch {write_password(one, PASSWORD)}", timeout=120)
    two.run(f"weave launch {write_password(two, PASSWORD)} $HOST1", timeout=120)
    meets(one, 1)
    meets(two, 1)
    start(one, "foo", "--net=weave -h foo.weave.local")
    start(two, "bar", "--net=weave $(weave dns-args)")
    pings(two, "bar", "foo")
    for host in (one, two):
        until(
            lambda: f" established encrypted   {sealed_overlay()} " in host.run("weave status connections"),  # noqa: B023
            30,
            "frames are encrypted",
        )


def test_trusted_hosts_talk_in_clear_behind_the_same_password(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    trusting = f"--trusted-subnets {one.ip}/32,{two.ip}/32"
    one.run(f"weave launch-router {trusting} {write_password(one, PASSWORD)}", timeout=120)
    two.run(f"weave launch-router {trusting} {write_password(two, PASSWORD)} $HOST1", timeout=120)
    meets(one, 1)
    meets(two, 1)
    for host in (one, two):
        assert " established unencrypted vxlan " in host.run("weave status connections")
        assert f"TrustedSubnets: {one.ip}/32, {two.ip}/32" in host.run("weave status")
    # Doctor must not advise removing what guards the port meanwhile.
    findings = one.sh("weave stop-router; weave doctor").stdout
    assert "our rules are there" in findings and "WEAVE-INPUT" not in findings


def relaunch(host: LabHost, *files: str) -> None:
    options = " ".join(f"--password-file {file}" for file in files)
    host.run(f"weave stop-router; weave launch-router --resume {options}")


def test_hosts_change_the_password_one_after_the_other(two_hosts: TwoHosts) -> None:
    one, two = two_hosts
    old, new, other = "/run/weave-old", "/run/weave-new", "/run/weave-other"
    for host in two_hosts:
        host.run(f"umask 077; echo {PASSWORD} > {old}; echo {OTHER} > {new}; echo 0ther > {other}")
    one.run(f"weave launch-router --password-file {old}", timeout=120)
    two.run(f"weave launch-router --password-file {old} $HOST1", timeout=120)
    meets(one, 1)
    two.run("weave expose")  # now both own addresses

    relaunch(one, new, old)
    meets(one, 1)
    assert "OldPassword: used by host2" in one.run("weave status")
    assert "host2: connected with the old password" in one.sh("weave doctor").stdout

    # A host that restarts, or has a wrong password, is not gone, and has one entry.
    two.run("weave stop-router")
    until(lambda: "restarting or stopped; owns" in absent(one), 20, "it may come back")
    two.run(f"weave launch-router --resume --password-file {other}")
    until(lambda: "it has another password; owns" in absent(one), 30, "the true reason")
    relaunch(one, new, old)
    until(lambda: "it has another password; owns" in absent(one), 30, "also after our own restart")
    is_refused(one.sh("weave rmpeer host2"), "host2) runs, and its addresses may be in use")

    relaunch(two, new)
    meets(one, 1)
    assert "OldPassword: accepted, but no connected host uses it" in one.run("weave status")
    relaunch(one, new)
    meets(two, 1)
    assert "OldPassword" not in one.run("weave status")


def absent(host: LabHost) -> str:
    """What the topology says of the only host that is not there; nothing if it calls it gone."""
    lines = " ".join(host.run("weave status topology").partition("Not there:")[2].split())
    return lines if lines.count("host2") == 1 and "gone" not in lines else ""
