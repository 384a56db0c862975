"""`weave launch --encrypt`, `invite`, `launch --join` and `revoke` on real hosts."""

from __future__ import annotations

import base64
import json
import re

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER, Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.copies import copy_host
from tests.lab.helpers.operations import (
    at_once,
    established,
    list_problems,
    names,
    report,
    start,
    wait_for_connections,
    write_password,
)

_STATE = "$(docker volume inspect -f '{{.Mountpoint}}' weavedb)"
_SHARED = "--ipalloc-range 10.2.0.0/16 --port 7000 --dns-domain shop.test --ipv6"
_NAMED = "--net=weave $(weave dns-args)"


def read_password(host: LabHost) -> str:
    return bytes.fromhex(json.loads(host.run(f"cat {_STATE}/network.json"))["password"]).decode()


def read_secret(host: LabHost) -> str:
    """The secret that the last revocation has issued."""
    return str(json.loads(host.run(f"cat {_STATE}/members.json"))["secret"])


def list_peers(host: LabHost) -> set[str]:
    return {peer["NickName"] for peer in report(host)["Router"]["Peers"]}


def wait_for_mesh(*hosts: LabHost) -> None:
    """Wait until these hosts are connected to each other, and to no other one."""
    wanted = ({host.name for host in hosts}, len(hosts) - 1)
    until(lambda: all((list_peers(h), established(h)) == wanted for h in hosts), 120, f"mesh of {wanted[0]}")


def list_inviters(host: LabHost) -> dict[str, str | None]:
    members = json.loads(host.run("weave status members -o json"))["data"]["members"]
    return {member["nickname"]: member["invitedBy"] for member in members}


def list_owners(host: LabHost) -> set[str]:
    return {entry["Nickname"] for entry in report(host)["IPAM"]["Entries"] or ()}


def assert_untouched(host: LabHost) -> None:
    assert (
        host.run("docker ps -aq; docker volume ls -q; ip -o link show type bridge | grep weave || true") == ""
    )


@pytest.mark.parametrize("family", [4, pytest.param(6, marks=pytest.mark.night)])
@pytest.mark.guarantees(
    "they then appear in `weave status members`, and can be revoked", "Let `--encrypt` generate the secret"
)
@pytest.mark.plain_hosts
def test_hosts_join_with_a_token_and_one_is_revoked(lab: Lab, family: int) -> None:
    one, *others = three_hosts = lab.hosts(3)
    for host in three_hosts:
        lab.set_families(host, family)
    one.run(f"weave launch --encrypt {_SHARED}", timeout=120)
    assert one.run(f"stat -c %a:%u {_STATE}/network.json {_STATE}/members.json").split() == ["600:0"] * 2
    secret = read_password(one)
    assert len(base64.b64decode(secret)) == 32
    line = one.run("weave invite")
    token = line.split()[3]
    assert line == f"weave launch --join {token}"

    # A failed join changes nothing, and leaves the token valid. Of two hosts, one wins.
    assert_refused(others[0].sh(f"weave launch --join {token} --port 6783"), "the inviter has 7000")
    results = at_once(*(lambda host=host: host.sh(line, timeout=180) for host in others))
    assert sorted(result.status for result in results) == [0, 1], results
    assert not any("cannot reach each other" in result.stderr for result in results)
    two, three = others if results[0].status == 0 else reversed(others)
    assert_refused(max(results, key=lambda result: result.status), "the token has already been used")
    assert_untouched(three)
    assert [connection["State"] for connection in report(two)["Router"]["Connections"]] == ["established"]
    containers = two.run("docker ps -q")
    two.run(f"weave launch --join {token[:40]} {token[40:]}")
    assert two.run("docker ps -q") == containers

    # Any member invites. The token is in a file from Windows, and the user is not root.
    second = two.run("weave invite --uses 2 --expires 10m -q")
    three.run(f"echo {second} | fold -w 60 | sed 's/$/\\r/' | iconv -t UTF-16 >/tmp/token")
    three.run(f"{AS_DOCKER_USER} weave launch --join-file /tmp/token", timeout=180)
    invitation, uses, _ = two.run("weave invite ls").split()
    assert (uses, two.run(f"weave invite rm {invitation}; weave invite ls")) == ("1/2", "")
    assert list_inviters(one) == {one.name: None, two.name: one.name, three.name: two.name}
    overview = json.loads(one.run("curl -s localhost:6784/overview"))
    joined = {host["label"]: host["joined"] for host in overview["hosts"]}
    assert re.fullmatch(rf"joined 20\S+Z, invited by {two.name}", joined[three.name])

    # The secret and the options outlast a stop, and appear nowhere.
    three.run("weave stop && weave launch", timeout=120)
    for host in three_hosts:
        wait_for_connections(host, 2, timeout=60)
        start(host, host.name, _NAMED)
    wait_for_ping(three, three.name, f"{one.name}.shop.test")
    assert (
        " 10.2." in (addresses := three.run(f"docker exec {three.name} ip address"))
        and "inet6 fd" in addresses
    )
    for host in three_hosts:
        text = host.run("docker inspect weave weaveplugin; docker logs weave 2>&1; weave report")
        assert secret not in text and "weave1_" not in text

    assert one.run(f"weave revoke --dry-run {two.name}").startswith(f"revoke host {two.name}\n")
    assert list_owners(one) == {host.name for host in three_hosts}
    three.run(f"docker exec -d {three.name} sh -c 'ping -q -i 0.1 -c 60 {one.name} >/pings'")
    assert f"Invited by {two.name}, and still members: {three.name}" in one.run(
        f"weave revoke {two.name} 2>&1"
    )
    assert list_owners(one) == {one.name, three.name}
    until(
        lambda: "60 packets received" in three.run(f"docker exec {three.name} cat /pings"),
        30,
        "no ping is lost",
    )
    assert two.sh(f"docker exec {two.name} ping -c1 -W1 {start(one, 'target')}").status != 0
    until(lambda: "Revoked: this host is no longer a member" in two.run("weave status"), 30, "the host knows")
    assert "revoked" in " ".join(list_problems(two))
    for host in (one, three):
        until(
            lambda host=host: not any(entry["Hostname"].startswith(two.name) for entry in names(host)),
            30,
            "its names are gone",
        )
        assert [
            problem
            for problem in list_problems(host, "connections", "daemons", "names")
            if "no WireGuard" not in problem
        ] == []

    assert_refused(two.sh("weave invite"), "no longer a member")

    # After a reset it has no secret, and can be invited again.
    two.run(f"docker rm -f {two.name} && weave reset")
    assert_untouched(two)
    # Its firewall drops all UDP at first. The join succeeds, with a warning.
    rule = "INPUT -t mangle -p udp --dport 7000:7001 -j DROP"
    iptables = "iptables" if family == 4 else "ip6tables"
    two.run(f"{iptables} -w -I {rule}")
    joined = two.sh(f"WEAVE_JOIN={three.run('weave invite -q')} weave launch", timeout=120)
    two.run(f"{iptables} -w -D {rule}")
    assert joined.status == 0 and "UDP packets reach it, but none come back" in joined.stderr, joined
    wait_for_connections(two, 2, timeout=60)
    assert list_inviters(one)[two.name] == three.name


@pytest.mark.night
@pytest.mark.plain_hosts
def test_a_plain_network_is_encrypted_and_a_failed_join_is_rolled_back(lab: Lab) -> None:
    one, two, three = lab.hosts(3)
    one.run("weave launch", timeout=120)
    two.run("weave launch --wait $HOST1", timeout=120)
    address = start(one, "foo")
    start(two, "bar")
    assert_refused(one.sh("weave invite"), "weave relaunch --encrypt")
    one.run("weave stop-router && weave launch-router --encrypt")
    two.run(f"weave stop-router && weave launch-router --join {one.run('weave invite -q')}")
    wait_for_ping(two, "bar", address)

    line = one.run("weave invite")
    for port in (6783, 6784):
        lab.block_udp(port, three)
    assert_refused(three.sh(line, timeout=180), "cannot connect to the inviter")
    assert_untouched(three)
    lab.unblock()
    three.run(line, timeout=120)
    three.run(f"docker rm -f weave && {line}", timeout=120)  # a member whose router is stopped
    wait_for_connections(three, 2, timeout=60)
    three.run("weave stop")
    assert_refused(three.sh(f"weave launch {write_password(three, 'other')}"), "is not this password")

    # A host that was revoked while it was stopped still takes itself for a member.
    one.run(f"weave revoke {three.name}")
    assert_refused(three.sh(one.run("weave invite"), timeout=120), "first run 'weave reset'")
    assert three.run("docker ps -q --filter label=works.weave") == ""


@pytest.mark.night
def test_a_member_with_a_password_file_keeps_its_key_when_it_joins(lab: Lab) -> None:
    one, two, three = hosts = lab.hosts(3)
    for host in hosts:
        host.run(f"weave launch-router {write_password(host, 'correct horse')} $HOST1", timeout=120)
    wait_for_mesh(*hosts)
    keys = {member["Key"] for member in report(one)["Router"]["Members"]}
    invitations = two.run("weave invite >/dev/null && weave invite ls")
    for host in (two, three):
        host.run("weave stop-router")
    one.run(f"weave revoke {three.name}")

    two.run(f"weave launch-router --join {one.run('weave invite -q')}", timeout=120)
    assert {member["Key"] for member in report(one)["Router"]["Members"]} < keys
    assert two.run("weave invite ls") == invitations and read_secret(two) == read_secret(one)
    two.run("weave stop-router && weave launch-router", timeout=120)
    wait_for_mesh(one, two)

    line = one.run("weave invite").replace("launch", "launch-router")
    assert_refused(three.sh(line), "To join with this token, first run 'weave reset'")
    three.run(f"weave reset && {line}", timeout=120)
    wait_for_mesh(*hosts)


@pytest.mark.night
def test_membership_survives_services_reboots_and_copies(lab: Lab) -> None:
    one, two = lab.hosts(2)
    try:
        boot_with_systemd(one)
        one.run(f"weave launch {write_password(one, 'correct horse')} && weave install-service", timeout=180)
        two.run(one.run("weave invite"), timeout=120)
        two.power_off()
        copy = copy_host(lab, two, 3)
        two.boot()
        wait_for_connections(one, 1, timeout=60)
        copy.boot()
        until(lambda: "is a copy of" in copy.run("weave status"), 60, "the copy is detected")
        copy.run("weave rejoin", timeout=120)
        wait_for_connections(one, 2, timeout=60)
        assert_refused(one.sh(f"weave revoke {two.name}"), "several hosts are named")

        # The original is off while its copy is revoked, and the revoking host reboots.
        two.power_off()
        one.run(f"weave revoke {report(copy)['Router']['Name']}")
        one.power_off()
        one.boot()
        two.boot()
        for host in (one, two):
            wait_for_connections(host, 1, timeout=120)
        assert list_inviters(two) == {one.name: None, two.name: one.name}

        # As a service, a host joins a network and keeps its secret without options.
        one.run("weave reset --force && weave launch && weave install-service && weave stop", timeout=180)
        one.run(two.run("weave invite"), timeout=120)
        one.run("weave stop && weave launch && weave install-service --uninstall", timeout=180)
        wait_for_connections(one, 1, timeout=60)
    finally:
        one.replace()
        lab.host(3).replace()
