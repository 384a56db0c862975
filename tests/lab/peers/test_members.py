"""`weave launch --encrypt`, `invite`, `launch --join` and `revoke` on real hosts."""

from __future__ import annotations

import base64
import json
import re

import pytest

from tests.lab.checks import assert_refused, until, wait_for_ping
from tests.lab.copies import copy_host
from tests.lab.host_snapshot import take_snapshot
from tests.lab.hosts import AS_DOCKER_USER, Lab, LabHost
from tests.lab.operations import (
    at_once,
    connections,
    established,
    list_problems,
    names,
    report,
    start,
    wait_for_connections,
    write_password,
)
from tests.lab.other_builds import OTHER, install_release
from tests.lab.systemd import boot_with_systemd
from tests.lab.upgrades.older_builds import install_older
from weave_cli.net.join_token import MAX_JOIN_REQUEST

_STATE = "$(docker volume inspect -f '{{.Mountpoint}}' weavedb)"
_SHARED = "--ipalloc-range 10.2.0.0/16 --port 7000 --dns-domain shop.test --ipv6"
_NAMED = "--net=weave $(weave dns-args)"
_NOT_ADMITTED = "this host was revoked, or needs an invitation"
#: Lab hosts share the machine's clock, so it is shifted inside the command.
_CLOCK_AHEAD = "import time\nreal = time.time\ntime.time = lambda: real() + 7200\n"
#: Prints the responses to one request that is too long, and to short ones until the router is busy.
_ASK_WITHOUT_TOKEN = f"""
import socket, sys
from weave_cli.net.join_token import JOIN_HEADER

def ask(size, body):
    with socket.create_connection((sys.argv[1], 6783), 10) as client, client.makefile("rb") as file:
        client.sendall(JOIN_HEADER + size.to_bytes(4, "big") + body)
        try:
            return file.read(int.from_bytes(file.read(11)[7:], "big")).decode() or "closed"
        except ConnectionResetError:
            return "closed"

print(ask({MAX_JOIN_REQUEST + 1}, b""))
for _ in range(1000):
    print(response := ask(1, b"x"))
    if response == "busy":
        break
"""

both_families = pytest.mark.parametrize("family", [4, 6])


def use_family(lab: Lab, family: int, count: int) -> list[LabHost]:
    """Return hosts that have addresses of this IP version only."""
    hosts = lab.hosts(count)
    for host in hosts:
        lab.set_families(host, family)
    return hosts


def locate(host: LabHost, family: int) -> str:
    return host.environment[f"HOST{host.number}" + "_IPV6" * (family == 6)]


def join(host: LabHost, inviter: LabHost, command: str = "launch") -> None:
    host.run(f"weave {command} --join {inviter.run('weave invite -q')}", timeout=120)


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


def wait_until_refused(host: LabHost) -> None:
    until(lambda: _NOT_ADMITTED in str(connections(host)), 90, f"{host.name} is refused")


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
def test_hosts_join_with_a_token_and_one_is_revoked(lab: Lab, family: int) -> None:
    one, *others = three_hosts = use_family(lab, family, 3)
    one.run(f"weave launch --encrypt {_SHARED}", timeout=120)
    assert one.run(f"stat -c %a:%u {_STATE}/network.json {_STATE}/members.json").split() == ["600:0"] * 2
    secret = read_password(one)
    assert len(base64.b64decode(secret)) == 32
    line = one.run("weave invite")
    token = line.split()[3]
    assert line == f"weave launch --join {token}  # valid for one host, for one hour"

    # A failed join changes nothing, and leaves the token valid. Of two hosts, one wins.
    assert_refused(others[0].sh(f"weave launch --join {token} --port 6783"), "the inviter has 7000")
    results = at_once(*(lambda host=host: host.sh(line, timeout=180) for host in others))
    assert sorted(result.status for result in results) == [0, 1], results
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
        text = host.run("docker inspect weave weaveplugin weaveproxy; docker logs weave 2>&1; weave report")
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

    # After a reset it has no secret, and can be invited again.
    two.run(f"docker rm -f {two.name} && weave reset")
    assert_untouched(two)
    two.run(f"WEAVE_JOIN={three.run('weave invite -q')} weave launch", timeout=120)
    wait_for_connections(two, 2, timeout=60)
    assert list_inviters(one)[two.name] == three.name


@pytest.mark.night
@both_families
def test_each_bad_token_has_its_own_error_and_a_pasted_one_works(lab: Lab, family: int) -> None:
    one, two, three = use_family(lab, family, 3)
    one.run("WEAVE_MTU=1340 weave launch-router --encrypt", timeout=120)
    expired, token = one.run("weave invite -q --expires 1s"), one.run("weave invite -q")
    removed = json.loads(one.run("weave invite -o json"))["data"]["invitations"][0]
    for wrong in ("''", removed["token"]):
        assert_refused(one.sh(f"weave invite rm {wrong}"), "not the ID of an invitation")
    one.run(f"weave invite rm {removed['id']}")
    misled = one.run(f"weave invite -q --address {locate(three, family)}")
    until(lambda: len(one.run("weave invite ls").splitlines()) == 2, 10, "an invitation has expired")
    two.run("mkdir -p /tmp/clock && cat >/tmp/clock/sitecustomize.py", stdin=_CLOCK_AHEAD)
    before = take_snapshot(two)

    def refuse(text: str, message: str, variables: str = "") -> None:
        result = two.sh(f"{variables} weave launch --join {text}")
        assert_refused(result, message)
        lines = 3 if "cannot reach the inviter" in result.stderr else 2  # the third suggests --dial
        assert len(result.stderr.splitlines()) <= lines and text[10:30] not in result.stderr, result

    refuse(expired, "the token has expired")
    refuse(removed["token"], "invitation was removed")
    refuse(token[:-9], "the token is truncated")
    refuse(token[:70] + ("a" if token[70] != "a" else "b") + token[71:], "the token is mistyped")
    refuse(token, "this host's clock is 2 h ahead of the inviter's", "PYTHONPATH=/tmp/clock")
    refuse(misled, "connection refused")
    lab.partition([one], [two])
    refuse(token, "cannot reach the inviter")
    lab.unblock()
    three.run("weave launch-router --encrypt", timeout=120)
    refuse(misled, "did not issue the token")  # another network responds in place of the inviter
    three.run("weave reset")
    responses = two.run(f"python - {locate(one, family)}", stdin=_ASK_WITHOUT_TOKEN).split()
    assert (responses[0], responses[-1]) == ("closed", "busy") and {*responses[1:-1]} <= {"unreadable"}

    # None of that has used the token. Here it is quoted in a mail.
    pasted = "".join(f">  {token[index : index + 50]} \r\n" for index in range(0, len(token), 50))
    three.run(f"WEAVE_MTU=1300 weave launch-router --join '\n{pasted}\n'", timeout=120)
    refuse(token, "the token has already been used")
    assert take_snapshot(two) == before

    # zsh passes the comment on as arguments, and so does a command substitution.
    line = one.run("weave invite").replace("launch", "launch-router")
    two.run(f"$(echo '{line}')", timeout=120)
    assert len(report(two)["Router"]["Targets"] or ()) == 1
    assert [host.run("cat /sys/class/net/weave/mtu") for host in (two, three)] == ["1340", "1300"]
    wait_for_mesh(one, two, three)
    members, container = one.run("weave status members"), two.run("docker ps -q")
    for text in (line, f"weave launch-router --join {expired}"):
        two.run(text)
    assert (one.run("weave status members"), two.run("docker ps -q")) == (members, container)


@pytest.mark.night
@both_families
def test_two_revocations_count_at_once_and_across_a_partition(lab: Lab, family: int) -> None:
    one, two, three, four = hosts = use_family(lab, family, 4)
    one.run("weave launch --encrypt", timeout=120)
    join(two, one)
    start(one, "foo")
    target = start(two, "bar")
    for is_partitioned in (False, True):
        token = two.run("weave invite -q --uses 2")
        for host in (three, four):
            host.run(f"weave launch-router --join {token} && weave expose", timeout=120)
        wait_for_mesh(*hosts)
        until(lambda: len(list_owners(one)) == len(list_owners(two)) == 4, 30, "all hosts own addresses")
        secrets = {read_secret(one)}
        if is_partitioned:
            lab.partition([one, three], [two, four])
            until(lambda: [*map(established, hosts)] == [1] * 4, 180, "the connections have timed out")
        at_once(lambda: one.run(f"weave revoke {three.name}"), lambda: two.run(f"weave revoke {four.name}"))
        if is_partitioned:
            secrets |= {read_secret(one), read_secret(two)}
            assert len(secrets) == 3
            assert len(list_owners(one)) == len(list_owners(two)) == 4  # neither side reclaims alone
            lab.unblock()
        wait_for_mesh(one, two)
        until(lambda: list_owners(one) == list_owners(two) == {one.name, two.name}, 90, "both are reclaimed")
        assert read_secret(one) == read_secret(two) not in secrets
        assert list_inviters(one) == list_inviters(two) == {one.name: None, two.name: one.name}
        wait_for_ping(one, "foo", target)
        for host in (three, four):
            until(lambda host=host: not report(host)["Router"]["IsAdmitted"], 90, "the host knows")
            assert read_secret(one) not in host.run(f"cat {_STATE}/members.json")
            host.run("weave reset")


@pytest.mark.night
@both_families
def test_a_revoked_host_stays_out_and_a_member_that_was_off_returns(lab: Lab, family: int) -> None:
    one, two, three, four = use_family(lab, family, 4)
    one.run("weave launch --encrypt", timeout=120)
    join(two, one, "launch-router")
    join(three, two)  # so its only target is the host that will be revoked
    target = start(one, "foo")
    two.run("weave expose")
    start(three, "bar", "--net=weave --restart=always")
    until(lambda: len(list_owners(one)) == 3, 30, "all hosts own addresses")
    token, password = two.run("weave invite -q --uses 2"), read_password(two)

    # The revoked host does not learn of it at first, and admits another one.
    three.power_off()
    two.run("weave stop-router")
    wait_for_mesh(one)
    assert f"reclaimed once {three.name} can be reached" in one.run(f"weave revoke {two.name} 2>&1")
    lab.partition([one], [two, four])
    two.run("weave launch-router", timeout=120)
    four.run(f"weave launch-router --join {token}", timeout=120)
    assert two.name in list_owners(one)
    lab.unblock()
    three.boot()
    wait_for_mesh(one, three)
    until(lambda: list_owners(one) == list_owners(three) == {one.name, three.name}, 90, "it is reclaimed")
    assert list_inviters(one) == list_inviters(three) == {one.name: None, three.name: two.name}
    assert read_secret(one) == read_secret(three) != ""
    wait_for_ping(three, "bar", target, timeout=60)
    until(lambda: not report(two)["Router"]["IsAdmitted"], 90, "the host learns of its revocation")
    four.run(f"weave connect {locate(one, family)}")
    wait_until_refused(four)
    assert_refused(four.sh(one.run("weave invite")), "first run 'weave reset'")
    four.run("weave reset")
    assert_refused(four.sh(f"weave launch --join {token}"), "the host that issued the token was revoked")
    assert_refused(two.sh("weave invite"), "no longer a member")

    # The old secret does not help under another name.
    options = f"{write_password(two, password)} --name 7a:00:00:00:00:99 --nickname other"
    two.run(f"weave reset && weave launch-router {options} {locate(one, family)}", timeout=120)
    wait_until_refused(two)
    assert list_peers(one) == {one.name, three.name}

    # A host that was revoked while it was stopped still takes itself for a member.
    three.run("weave stop")
    one.run(f"weave revoke {three.name}")
    assert_refused(three.sh(one.run("weave invite"), timeout=120), "first run 'weave reset'")
    assert three.run("docker ps -q --filter label=works.weave") == ""


@pytest.mark.night
@both_families
def test_the_secret_survives_an_upgrade_and_an_earlier_release_needs_force(lab: Lab, family: int) -> None:
    one, two, three = use_family(lab, family, 3)
    try:
        one.run(f"{install_older(one)} launch-router --encrypt", timeout=300)
        join(two, one, "launch-router")
        one.run("weave stop && weave launch-router", timeout=120)
        assert report(one)["Version"] == report(two)["Version"]
        install_release(three, "6a8932c")  # the last one without keys
        password = write_password(three, read_password(one))
        three.run(f"{OTHER} launch-router {password} {locate(one, family)}", timeout=300)
        wait_for_mesh(one, two, three)

        assert f"cut off host {three.name}" in one.run(f"weave revoke --dry-run {two.name}")
        assert_refused(one.sh(f"weave revoke {two.name}"), f"this would also cut off {three.name}")
        assert (len(list_peers(one)), read_secret(one)) == (3, "")
        assert f"and invited: {three.name}" in one.run(f"weave revoke --force {two.name} 2>&1")
        wait_for_mesh(one)

        # Once it is upgraded, an invitation takes it back.
        three.run("weave stop", timeout=300)
        join(three, one, "launch-router")
        wait_for_mesh(one, three)
    finally:
        one.replace()  # they have other images now
        three.replace()


@pytest.mark.night
@both_families
def test_a_plain_network_is_encrypted_and_a_failed_join_is_rolled_back(lab: Lab, family: int) -> None:
    one, two, three = use_family(lab, family, 3)
    one.run("weave launch", timeout=120)
    two.run(f"weave launch --wait {locate(one, family)}", timeout=120)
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

    join(two, one, "launch-router")
    assert {member["Key"] for member in report(one)["Router"]["Members"]} < keys
    assert two.run("weave invite ls") == invitations and read_secret(two) == read_secret(one)
    two.run("weave stop-router && weave launch-router", timeout=120)
    wait_for_mesh(one, two)

    line = one.run("weave invite").replace("launch", "launch-router")
    assert_refused(three.sh(line), "no longer a member; first run 'weave reset'")
    three.run(f"weave reset && {line}", timeout=120)
    wait_for_mesh(*hosts)


@pytest.mark.night
@both_families
def test_membership_survives_services_reboots_and_copies(lab: Lab, family: int) -> None:
    one, two, _ = use_family(lab, family, 3)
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
