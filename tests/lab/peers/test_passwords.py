"""The network password: where it is stored, where it must not appear, and which hosts it admits."""

from __future__ import annotations

import json
import re

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.operations import report, wait_for_connections, write_password
from tests.lab.helpers.queries import find_pid

TwoHosts = tuple[LabHost, LabHost]

PASSWORD = "corr3ct-h0rse"
OTHER = "b4ttery-st4ple"


def stored_password(host: LabHost) -> str:
    """The password stored in the router's container, or ""."""
    return host.sh("docker exec weave python -c \"print(open('/weave/password').read())\"").stdout.strip()


def is_encrypting(host: LabHost) -> bool:
    return "Encryption: enabled" in host.sh("weave status").stdout


@pytest.mark.guarantees("Only root and Docker users can read [the files that hold it]")
def test_password_is_kept_secret_until_a_launch_replaces_it(host: LabHost) -> None:
    host.run(f"weave launch --proxy=false {write_password(host, PASSWORD)}", timeout=120)
    check_password_is_only_in_a_file_for_root(host)
    host.run("weave stop-plugin")
    check_password_survives_restarts(host)
    for launch, password in (
        (f"WEAVE_PASSWORD={OTHER} weave launch-router", OTHER),
        ("WEAVE_PASSWORD= weave launch-router", OTHER),
        (f"echo {PASSWORD} | weave launch-router --password-file -", PASSWORD),
        ("! weave launch-router --password= && weave relaunch --unset password", ""),
    ):
        host.run(f"weave stop-router && {launch}", timeout=120)
        assert (stored_password(host), is_encrypting(host)) == (password, bool(password)), launch


def check_password_is_only_in_a_file_for_root(host: LabHost) -> None:
    assert stored_password(host) == PASSWORD
    stat = "import os; s = os.stat('/weave/password'); print(oct(s.st_mode), s.st_uid, s.st_gid)"
    assert host.run(f'docker exec weave python -c "{stat}"') == "0o100600 0 0"
    process = find_pid(host, "weave")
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


def check_password_survives_restarts(host: LabHost) -> None:
    process = find_pid(host, "weave")
    host.run(f"kill -KILL {process}")
    until(lambda: find_pid(host, "weave") != process and is_encrypting(host), 60, "the router is back")
    host.restart_engine()
    until(lambda: is_encrypting(host), 60, "the router is back after an engine restart")
    assert stored_password(host) == PASSWORD


def relaunch(host: LabHost, *files: str) -> None:
    options = " ".join(f"--password-file {file}" for file in files)
    host.run(f"weave stop-router; weave launch-router --resume {options}")


@pytest.mark.night
def test_hosts_change_the_password_one_after_the_other(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    old, new, other = "/run/weave-old", "/run/weave-new", "/run/weave-other"
    for host in two_hosts:
        host.run(f"umask 077; echo {PASSWORD} > {old}; echo {OTHER} > {new}; echo 0ther > {other}")
    launch = f"weave launch-router --trusted-subnets $HOST1/32,$HOST2/32 --password-file {old}"
    host1.run(launch, timeout=120)
    host2.run(f"{launch} $HOST1", timeout=120)
    until(
        lambda: " established unencrypted vxlan " in host1.run("weave status connections"), 60, "VXLAN works"
    )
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
    # Doctor must not advise removing the rules that guard the port while the router is stopped.
    findings = host2.sh("weave doctor").stdout
    assert re.search("weave's rules (are in place|exist)", findings) and "WEAVE-INPUT" not in findings
    host2.run(f"weave launch-router --resume --password-file {other}")
    until(lambda: "it has another password; owns" in absent(host1), 30, "the password mismatch is shown")
    relaunch(host1, new, old)
    until(
        lambda: "it has another password; owns" in absent(host1),
        30,
        "the mismatch is shown after a local restart",
    )
    assert_refused(host1.sh("weave rmpeer host2"), "host2) may be in use: a router runs at its address")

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
