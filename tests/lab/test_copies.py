"""Hosts whose name or addresses others have: copies, and those that come back after `weave rmpeer`."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.lab.asking import address, meets, start
from tests.lab.checks import pings, until
from tests.lab.copies import copy_host
from tests.lab.hosts import Lab, LabHost


@pytest.fixture
def copied(lab: Lab) -> Iterator[tuple[LabHost, LabHost, LabHost]]:
    """Two hosts, and a copy of the second; all run, and so do the containers `kept` and its copy."""
    one, two = lab.hosts(2)
    one.run("weave launch", timeout=120)
    two.run("weave launch $HOST1", timeout=120)
    start(one, "first")
    two.run("docker run --net=weave -d --init --restart=always --name kept busybox sleep 1d")
    two.power_off()
    copy = copy_host(lab, two, 3)
    try:
        two.boot()
        meets(one, 1, timeout=60)
        copy.boot()
        yield one, two, copy
    finally:
        copy.replace()  # it has the machine ID of the other one


def test_copy_of_a_host_stays_out_until_it_has_its_own_name(
    copied: tuple[LabHost, LabHost, LabHost],
) -> None:
    one, two, copy = copied
    sentence = f"{copy.ip} is a copy of host2 ({two.ip}): run 'weave rejoin' on {copy.ip}"
    for host in copied:
        until(lambda host=host: sentence in host.run("weave status"), 60, f"{host.name} names both")  # type: ignore[misc]
        said = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
        (found,) = [one for one in said if one["code"] == "names.copy"]
        assert (found["verdict"], found["mend"]) == ("failure", f"weave rejoin (on {copy.ip})")
        assert not [one for one in said if "rmpeer" in str(one["mend"])], said
    meets(one, 1, timeout=60)
    refused = copy.sh("docker run --rm --net=weave busybox true")
    assert refused.status == 125 and "run 'weave rejoin' here" in refused.stderr, refused

    name = two.run("weave report -f '{{.Router.Name}}'")
    warned = copy.sh("weave rejoin", timeout=120)
    assert warned.status == 0, warned
    if "docker restart kept" in warned.stderr:  # else it was refused an address at the boot
        copy.run("docker restart kept")
    pings(copy, "kept", address(one, "first"))
    assert (
        copy.run("weave report -f '{{.Router.Name}}'")
        != name
        == two.run("weave report -f '{{.Router.Name}}'")
    )
    meets(one, 2, timeout=60)
    until(lambda: "NameConflict" not in one.run("weave status"), 60, "it is over")
    assert "Nothing to do" in copy.sh("weave rejoin").stderr


def test_host_that_was_removed_comes_back_with_its_containers(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("weave launch", timeout=120)
    two.run("weave launch $HOST1", timeout=120)
    first = start(one, "first")
    kept, lost = start(two, "kept"), start(two, "lost")
    two.run("docker stop weave")
    until(lambda: "taken over" in one.run("weave rmpeer host2"), 20, "it is gone")
    one.run(f"docker run --net=weave --ip {lost} -d --init busybox sleep 1d")
    two.run("docker start weave")
    until(lambda: "host1) has taken over" in two.run("weave status"), 60, "it says so")
    said = two.sh("weave doctor").stdout
    assert "fix: weave rejoin" in said and "rmpeer" not in said
    assert "run 'weave rejoin' here" in two.sh("docker run --rm --net=weave busybox true").stderr

    rejoined = two.sh("weave rejoin", timeout=120)
    assert rejoined.status == 0 and "docker restart lost" in rejoined.stderr, rejoined
    assert "kept" not in rejoined.stderr
    meets(one, 1, timeout=60)
    pings(one, "first", kept)
    two.run("docker restart lost")
    pings(two, "lost", first)
