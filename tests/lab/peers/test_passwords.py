"""The network password: where it is stored, where it must not appear, and which hosts it admits."""

from __future__ import annotations

import json

import pytest

from tests.lab.checks import assert_refused, until
from tests.lab.hosts import LabHost
from tests.lab.operations import report, wait_for_connections, write_password

TwoHosts = tuple[LabHost, LabHost]

PASSWORD = "corr3ct-h0rse"
OTHER = "b4ttery-st4ple"


def stored_password(host: LabHost) -> str:
    """The password stored in the router's container, or ""."""
    return host.sh("docker exec weave python -c \"print(open('/weave/password').read())\"").stdout.strip()


def is_encrypting(host: LabHost) -> bool:
    return "Encryption: enabled" in host.sh("weave status").stdout


def test_password_is_in_a_file_that_only_root_reads_and_nowhere_else(host: LabHost) -> None:
    host.run(f"weave launch {write_password(host, PASSWORD)}", timeout=120)
    assert stored_password(host) == PASSWORD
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
    until(
        lambda: is_encrypting(host) and stored_password(host) == PASSWORD,
        60,
        "the password survives an engine restart",
    )
    host.run("weave stop-router")
    host.run(f"WEAVE_PASSWORD={OTHER} weave launch-router")
    assert (stored_password(host), is_encrypting(host)) == (OTHER, True)
    host.run("weave stop-router && weave launch-router")
    assert (stored_password(host), is_encrypting(host)) == ("", False)
    host.run("weave stop-router")
    host.run(f"WEAVE_PASSWORD={OTHER} weave launch-router --password=")
    assert (stored_password(host), is_encrypting(host)) == ("", False)
    host.run("weave stop-router")
    host.run(f"echo {PASSWORD} | weave launch-router --password-file -")
    assert stored_password(host) == PASSWORD


def test_password_file_that_others_can_read_starts_nothing(host: LabHost) -> None:
    option = write_password(host, PASSWORD)
    host.run("chmod 640 /run/weave-password")
    refused = host.sh(f"weave launch {option}")
    assert refused.status == 1
    assert "password file /run/weave-password is accessible to other users (mode 0640)" in refused.stderr
    assert "chmod 600 /run/weave-password" in refused.stderr
    assert PASSWORD not in refused.stderr
    assert host.run("docker ps -aq") == ""


@pytest.mark.night  # the kernel tier checks the same without Docker
def test_password_mismatch_is_reported(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run(f"weave launch-router {write_password(host1, PASSWORD)}", timeout=120)
    host2.run(f"weave launch-router {write_password(host2, OTHER)} $HOST1", timeout=120)
    reason = "Unable to decrypt TCP msg: the password of the peer is not ours"
    until(
        lambda: reason in host2.run("weave status connections"), 20, "the connecting host reports the reason"
    )
    until(lambda: reason in host1.run("docker logs weave 2>&1"), 20, "the accepting host logs the reason")
    host2.run("weave stop-router && weave launch-router $HOST1")
    reason = "no password specified, but peer requested an encrypted connection"
    until(lambda: reason in host2.run("weave status connections"), 20, "the missing password is reported")


def test_trusted_hosts_send_unencrypted_traffic(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    trusting = f"--trusted-subnets {host1.ip}/32,{host2.ip}/32"
    host1.run(f"weave launch-router {trusting} {write_password(host1, PASSWORD)}", timeout=120)
    host2.run(f"weave launch-router {trusting} {write_password(host2, PASSWORD)} $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    wait_for_connections(host2, 1)
    for host in (host1, host2):
        until(
            lambda host=host: " established unencrypted vxlan " in host.run("weave status connections"),
            20,
            "VXLAN is used",
        )
        assert f"TrustedSubnets: {host1.ip}/32, {host2.ip}/32" in host.run("weave status")
    # Doctor must not advise removing the rules that guard the port while the router is stopped.
    findings = host1.sh("weave stop-router; weave doctor").stdout
    assert (
        "weave's rules are in place" in findings or "weave's rules exist" in findings
    ) and "WEAVE-INPUT" not in findings


def relaunch(host: LabHost, *files: str) -> None:
    options = " ".join(f"--password-file {file}" for file in files)
    host.run(f"weave stop-router; weave launch-router --resume {options}")


def test_hosts_change_the_password_one_after_the_other(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    old, new, other = "/run/weave-old", "/run/weave-new", "/run/weave-other"
    for host in two_hosts:
        host.run(f"umask 077; echo {PASSWORD} > {old}; echo {OTHER} > {new}; echo 0ther > {other}")
    host1.run(f"weave launch-router --password-file {old}", timeout=120)
    host2.run(f"weave launch-router --password-file {old} $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    host2.run("weave expose")  # now both own addresses

    relaunch(host1, new, old)
    wait_for_connections(host1, 1)
    assert "OldPassword: used by host2" in host1.run("weave status")
    assert "host2: connected with the old password" in host1.sh("weave doctor").stdout

    # A host that restarts, or has a wrong password, is not gone, and has one entry.
    host2.run("weave stop-router")
    until(
        lambda: "restarting or stopped; owns" in absent(host1), 20, "host2 is shown as restarting or stopped"
    )
    host2.run(f"weave launch-router --resume --password-file {other}")
    until(lambda: "it has another password; owns" in absent(host1), 30, "the password mismatch is shown")
    relaunch(host1, new, old)
    until(
        lambda: "it has another password; owns" in absent(host1),
        30,
        "the mismatch is shown after a local restart",
    )
    assert_refused(host1.sh("weave rmpeer host2"), "host2) is running and its addresses may be in use")

    relaunch(host2, new)
    wait_for_connections(host1, 1)
    assert "OldPassword: accepted, but no connected host uses it" in host1.run("weave status")
    relaunch(host1, new)
    wait_for_connections(host2, 1)
    assert "OldPassword" not in host1.run("weave status")


def absent(host: LabHost) -> str:
    """The topology's entry for the only absent host, or "" if it is duplicated or shown as gone."""
    lines = " ".join(host.run("weave status topology").partition("Missing hosts:")[2].split())
    return lines if lines.count("host2") == 1 and "gone" not in lines else ""
