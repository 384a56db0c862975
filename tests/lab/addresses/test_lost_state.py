"""Router and plugin lose their databases while containers run, and Docker starts them again."""

from __future__ import annotations

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address, launch_joined, list_problems, start, wait_for_connections

_IN_VOLUME = "cd $(docker volume inspect -f '{{.Mountpoint}}' weavedb) && "


def attach(host: LabHost, name: str) -> str:
    return host.run(f"docker run -d --init --name {name} busybox sleep 1d >/dev/null && weave attach {name}")


@pytest.mark.night
def test_addresses_in_use_are_not_allocated_again(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    attached, plugged = attach(host1, "attached"), start(host1, "plugged")
    host1.run("eval $(weave env) && docker run -d --init --name proxied busybox sleep 1d")
    proxied = address(host1, "proxied")
    in_use = [attached, plugged, proxied, host1.run("weave expose"), start(host2, "remote")]

    for number, (daemons, damage) in enumerate(
        (
            ("weave", "truncate -s 0 weave.db-wal"),
            ("weave weaveplugin", "rm weave.db* share.json plugin/plugin.db*"),
        )
    ):
        host1.run(f"docker kill {daemons} && {_IN_VOLUME} {damage} && docker start {daemons}")
        until(lambda: host1.run("weave status"), 60, "the router is ready")
        wait_for_connections(host1, 1, timeout=90)
        in_use += [attach(host1, f"attached{number}"), start(host1, f"plugged{number}")]
        assert len(set(in_use)) == len(in_use), (damage, in_use)
        for taken in (attached, plugged, proxied):
            refused = host1.sh(f"docker run --rm --net=weave --ip {taken} busybox true")
            assert refused.status == 125 and "in use" in refused.stderr, (damage, refused)
        until(lambda: host1.run("weave dns-lookup proxied") == proxied, 60, "the names are back")
        until(
            lambda: "weave:recovered" not in host1.run("curl -sf 127.0.0.1:6784/ip"),
            60,
            "all owners are known",
        )

    assert host1.run("weave attach attached") == attached
    assert f"{len(in_use) - 1} addresses in use, all recorded" in host1.sh("weave doctor").stdout


@pytest.mark.night
def test_a_router_that_waits_for_a_peer_says_so(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    """The plugin must not mistake the wait for a full range, and release stopped containers' addresses."""
    host1, _ = two_hosts
    launch_joined(two_hosts)
    start(host1, "running")
    kept = start(host1, "stopped")
    host1.run("docker stop -t 0 stopped && docker kill weave")
    lab.cut(host1)
    host1.run(f"{_IN_VOLUME} rm weave.db* && docker start weave")
    until(lambda: host1.run("curl -sf 127.0.0.1:6784/status"), 30, "the router is ready")

    refused = host1.sh("docker run --rm --net=weave busybox true")
    assert "no free addresses" not in host1.run("docker logs weaveplugin 2>&1")
    reason = "waiting for another host to connect"
    assert reason in refused.stderr
    assert reason in host1.run("weave status")
    assert reason in host1.run("curl -sf 127.0.0.1:6784/overview")
    assert any(reason in problem for problem in list_problems(host1, "daemons.addresses"))

    lab.heal(host1)
    until(lambda: reason not in host1.run("weave status"), 90, "the wait has ended")
    host1.run("docker start stopped")
    assert address(host1, "stopped") == kept
    assert list_problems(host1, "daemons.addresses") == []
