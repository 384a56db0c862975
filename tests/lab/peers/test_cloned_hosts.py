"""Hosts with a conflicting name or addresses: clones, and hosts that return after `weave rmpeer`."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.advice import decided
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.copies import copy_host
from tests.lab.helpers.operations import address, start, wait_for_connections


@pytest.fixture
def copied(lab: Lab) -> Iterator[tuple[LabHost, LabHost, LabHost]]:
    """Two hosts, and a copy of the second; all run, and so do the containers `kept` and its copy."""
    host1, host2 = lab.hosts(2)
    host1.run("weave launch", timeout=120)
    host2.run("weave launch $HOST1", timeout=120)
    start(host1, "first")
    host2.run("docker run --net=weave -d --init --restart=always --name kept busybox sleep 1d")
    host2.power_off()
    copy = copy_host(lab, host2, 3)
    try:
        host2.boot()
        wait_for_connections(host1, 1, timeout=60)
        copy.boot()
        yield host1, host2, copy
    finally:
        copy.replace()  # it has the source's machine ID


@pytest.mark.night
def test_cloned_host_is_refused_until_it_rejoins(
    copied: tuple[LabHost, LabHost, LabHost],
) -> None:
    host1, host2, copy = copied
    message = f"{copy.ip} is a copy of host2 ({host2.ip}): run 'weave rejoin' on {copy.ip}"
    for host in copied:
        until(lambda host=host: message in host.run("weave status"), 60, f"{host.name} reports the conflict")  # type: ignore[misc]
        findings = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
        (conflict,) = [finding for finding in findings if finding["code"] == "names.copy"]
        assert (conflict["verdict"], decided(conflict["mend"], f"On {copy.ip}")) == (
            "failure",
            "weave rejoin",
        )
        assert not [finding for finding in findings if "rmpeer" in str(finding["mend"])], findings
    wait_for_connections(host1, 1, timeout=60)
    refused = copy.sh("docker run --rm --net=weave busybox true")
    assert refused.status == 125 and "run 'weave rejoin' here" in refused.stderr, refused

    name = host2.run("weave report -f '{{.Router.Name}}'")
    warned = copy.sh("weave rejoin", timeout=120)
    assert warned.status == 0, warned
    if "docker restart kept" in warned.stderr:  # else it was refused an address at the boot
        copy.run("docker restart kept")
    wait_for_ping(copy, "kept", address(host1, "first"))
    assert (
        copy.run("weave report -f '{{.Router.Name}}'")
        != name
        == host2.run("weave report -f '{{.Router.Name}}'")
    )
    wait_for_connections(host1, 2, timeout=60)
    until(lambda: "NameConflict" not in host1.run("weave status"), 60, "the name conflict is resolved")
    assert "Nothing to do" in copy.sh("weave rejoin").stderr


@pytest.mark.night
@pytest.mark.timeout(900)
@pytest.mark.parametrize("follows_advice", [True, False])
def test_reset_of_a_copy_while_the_original_is_off(lab: Lab, follows_advice: bool) -> None:
    host1, original = lab.hosts(2)
    host1.run("weave launch --encrypt --proxy=false", timeout=120)
    original.run(host1.run("weave invite"), timeout=120)
    first = start(host1, "first")
    original.run("docker run --net=weave -d --init --restart=always --name kept busybox sleep 1d")
    original.power_off()
    copy = copy_host(lab, original, 3)
    try:
        copy.boot()
        until(lambda: "kept" in copy.run("docker ps"), 120, "the copy runs its container")
        wait_for_connections(copy, 1, timeout=120)
        refusal = copy.sh("weave reset").stderr
        assert "On a copy of another host, first run 'weave stop-router'" in refusal
        safe = "weave stop-router && weave reset --force"
        result = copy.sh(safe if follows_advice else "weave reset --force", timeout=180)
        assert (
            result.status == 0 and ("run 'weave rejoin' on the original" in result.stderr) != follows_advice
        )
    finally:
        original.boot()
        copy.replace()  # it has the source's machine ID
    if not follows_advice:
        until(lambda: "weave rejoin" in original.sh("weave status").stdout, 120, "the original is locked out")
        original.run("weave rejoin", timeout=180)
    wait_for_connections(original, 1, timeout=120)
    start(original, "new")
    wait_for_ping(original, "new", first, timeout=60)


@pytest.mark.refrains("rejoin after a removal")
def test_removed_host_rejoins_with_its_containers(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    host2.run("weave launch $HOST1", timeout=120)
    first = start(host1, "first")
    kept, lost = start(host2, "kept"), start(host2, "lost")
    host2.run("docker stop weave")
    until(lambda: "taken over" in host1.run("weave rmpeer host2"), 20, "host2 is removed")
    host1.run(f"docker run --net=weave --ip {lost} -d --init busybox sleep 1d")
    host2.run("docker start weave")
    until(lambda: "host1 has taken over" in host2.run("weave status"), 60, "host2 reports the takeover")
    output = host2.sh("weave doctor").stdout
    assert "run: weave rejoin" in output and "rmpeer" not in output
    assert "run 'weave rejoin' here" in host2.sh("docker run --rm --net=weave busybox true").stderr

    rejoined = host2.sh("weave rejoin", timeout=120)
    assert rejoined.status == 0 and "docker restart lost" in rejoined.stderr, rejoined
    assert "kept" not in rejoined.stderr
    wait_for_connections(host1, 1, timeout=60)
    wait_for_ping(host1, "first", kept)
    host2.run("docker restart lost")
    wait_for_ping(host2, "lost", first)
