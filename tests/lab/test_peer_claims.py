"""What a peer, or whoever calls itself one, can do to other hosts by what it says."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from tests.lab.asking import established, launch_joined, meets, report, write_password
from tests.lab.checks import pings, until
from tests.lab.hosts import LabHost
from tests.lab.mesh_claims import NICKNAME

_REPOSITORY: Final = Path(__file__).parents[2]
_ODD: Final = "a;id\x1b]0;title\x07"


def test_nobody_is_a_peer_without_the_password(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    for host in two_hosts:
        write_password(host, "corr3ct-h0rse")
    launch_joined(two_hosts, "--password-file /run/weave-password --conn-limit 5")
    before = report(one)["Router"]
    name = report(two)["Router"]["Name"]
    two.run(f"cd {_REPOSITORY} && python -m tests.lab.mesh_claims $HOST1 {name}", timeout=60)
    after = report(one)["Router"]
    assert after["TerminationCount"] == before["TerminationCount"], "a connection was displaced"
    assert established(one) == established(two) == 1
    assert NICKNAME not in one.run("weave status peers; docker logs weave 2>&1")


def test_names_of_peers_reach_no_shell_and_no_terminal(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("weave launch", timeout=120)
    two.run(f"weave launch --nickname '{_ODD}' $HOST1", timeout=120)
    meets(one, 1)
    shown = one.run("weave status peers; weave status connections; weave report; docker logs weave 2>&1")
    assert "a;id\\x1b]0;title\\x07" in shown
    assert "\x1b" not in shown and "\x07" not in shown
    offered = one.run(
        "_WEAVE_COMPLETE=bash_complete COMP_LINE='weave connectivity test ' COMP_POINT=24 weave || true"
    )
    assert ";" not in offered


def test_who_carries_frames_is_nobody(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    for host in two_hosts:
        write_password(host, "corr3ct-h0rse")
    launch_joined(two_hosts, "--password-file /run/weave-password")
    process = one.run("pgrep -f weave_cli.router.datapath.forwarder")
    status = one.run(f"grep -E '^(Uid|CapEff|NoNewPrivs)' /proc/{process}/status").split()
    assert status == [*("Uid:", *["65528"] * 4), "CapEff:", "0" * 16, "NoNewPrivs:", "1"]
    for host, name in ((one, "c1"), (two, "c2")):
        host.run(f"docker run -d --init --net weave --name {name} -h {name}.weave.local busybox sleep 1d")
    address = two.run("docker exec c2 hostname -i")
    pings(one, "c1", address)
    # One that dies is replaced, with all that it needs.
    one.run(f"kill -9 {process}")
    until(
        lambda: one.sh(f"docker exec c1 ping -c1 -W1 {address}").status == 0, 30, "frames are carried again"
    )


def test_network_beyond_the_limit_is_refused_and_harms_no_connection(
    two_hosts: tuple[LabHost, LabHost],
) -> None:
    one, two = two_hosts
    for host, peer in ((one, ""), (two, "$HOST1")):
        host.run(f"WEAVE_NO_PLUGIN=1 weave launch --proxy=false {peer}", timeout=120)
    meets(one, 1)
    api = "curl -sS --unix-socket /run/weave/router.sock"
    one.run(f"{api} -X PUT 'http://localhost/network/job-[1-1024]'", timeout=120)
    one.run(f"{api} -X DELETE 'http://localhost/network/job-[1-1000]'", timeout=120)
    refused = one.sh("weave network create another")
    assert refused.status == 1 and "1024 names are in use" in refused.stderr
    until(lambda: two.run("weave network ls").count("job-") == 24, 60, "the other host knows them")
    assert report(one)["Router"]["TerminationCount"] == report(two)["Router"]["TerminationCount"] == 0
    one.run(f"{api} -f -X PUT http://localhost/network/job-1")
