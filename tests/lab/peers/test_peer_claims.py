"""The effect of false or hostile claims by peers and unauthenticated clients."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import LabHost
from tests.lab.mesh_claims import NICKNAME
from tests.lab.operations import established, launch_joined, report, wait_for_connections, write_password
from tests.sealed_overlay import sealed_overlay

_REPOSITORY: Final = Path(__file__).parents[3]
_HOSTILE_NICKNAME: Final = "a;id\x1b]0;title\x07"


def test_mesh_with_a_password(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    for host in two_hosts:
        write_password(host, "corr3ct-h0rse")
    launch_joined(two_hosts, "--password-file /run/weave-password --conn-limit 5")
    for host in two_hosts:
        until(
            lambda: f" established encrypted   {sealed_overlay()} " in host.run("weave status connections"),  # noqa: B023
            30,
            "frames are encrypted",
        )
    check_client_without_the_password_cannot_become_a_peer(host1, host2)
    check_forwarder_is_unprivileged_and_restarted(host1, host2)


def check_client_without_the_password_cannot_become_a_peer(host1: LabHost, host2: LabHost) -> None:
    before = report(host1)["Router"]
    name = report(host2)["Router"]["Name"]
    host2.run(f"cd {_REPOSITORY} && python -m tests.lab.mesh_claims $HOST1 {name}", timeout=60)
    after = report(host1)["Router"]
    assert after["TerminationCount"] == before["TerminationCount"], "a connection was displaced"
    assert established(host1) == established(host2) == 1
    assert NICKNAME not in host1.run("weave status peers; docker logs weave 2>&1")


def check_forwarder_is_unprivileged_and_restarted(host1: LabHost, host2: LabHost) -> None:
    process = host1.run("pgrep -f weave_cli.router.datapath.forwarder")
    status = host1.run(f"grep -E '^(Uid|CapEff|NoNewPrivs)' /proc/{process}/status").split()
    assert status == [*("Uid:", *["65528"] * 4), "CapEff:", "0" * 16, "NoNewPrivs:", "1"]
    for host, name in ((host1, "c1"), (host2, "c2")):
        host.run(f"docker run -d --init --net weave $(weave dns-args) --name {name} busybox sleep 1d")
    address = host2.run("docker exec c2 hostname -i")
    wait_for_ping(host1, "c1", "c2")
    # A forwarder that dies is restarted with its full state.
    host1.run(f"kill -9 {process}")
    until(
        lambda: host1.sh(f"docker exec c1 ping -c1 -W1 {address}").status == 0,
        30,
        "frames are forwarded again",
    )


def test_peer_names_are_escaped_for_shells_and_terminals(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch-router", timeout=120)
    host2.run(f"weave launch-router --nickname '{_HOSTILE_NICKNAME}' $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    shown = host1.run("weave status peers; weave status connections; weave report; docker logs weave 2>&1")
    assert "a;id\\x1b]0;title\\x07" in shown
    assert "\x1b" not in shown and "\x07" not in shown
    offered = host1.run(
        "_WEAVE_COMPLETE=bash_complete COMP_LINE='weave connectivity test ' COMP_POINT=24 weave || true"
    )
    assert ";" not in offered


@pytest.mark.night  # 1,024 networks take minutes; unit tests check the limit
@pytest.mark.timeout(2700)
def test_network_beyond_the_limit_is_refused_and_harms_no_connection(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    host1, host2 = two_hosts
    for host, peer in ((host1, ""), (host2, "$HOST1")):
        host.run(f"WEAVE_NO_PLUGIN=1 weave launch --proxy=false {peer}", timeout=120)
    wait_for_connections(host1, 1)
    api = "curl -sS --unix-socket /run/weave/router.sock"
    host1.run(f"{api} -X PUT 'http://localhost/network/job-[1-1024]'", timeout=1200)
    host1.run(f"{api} -X DELETE 'http://localhost/network/job-[1-1000]'", timeout=1200)
    refused = host1.sh("weave network create another")
    assert refused.status == 1 and "1024 names are in use" in refused.stderr
    until(lambda: host2.run("weave network ls").count("job-") == 24, 60, "the other host knows them")
    assert report(host1)["Router"]["TerminationCount"] == report(host2)["Router"]["TerminationCount"] == 0
    host1.run(f"{api} -f -X PUT http://localhost/network/job-1")
