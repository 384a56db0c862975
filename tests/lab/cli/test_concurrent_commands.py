"""Concurrent weave commands on one host are serialized or refused, and never partially applied."""

from __future__ import annotations

from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import Result
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, ps_addresses, report

_CONTAINERS: Final = 3
_COMMANDS: Final = 9


def orphaned_veths(host: LabHost) -> str:
    """Veth ends that are not attached to the bridge, or have no peer."""
    return host.run("ip -o link | grep vethwep | grep -v 'master weave' || true")


def test_concurrent_attach_gives_each_container_one_address(launched_host: LabHost) -> None:
    host = launched_host
    names = [f"c{number}" for number in range(_CONTAINERS)]
    host.run(f"for name in {' '.join(names)}; do docker run -d --name $name --init busybox sleep 1d; done")
    host.run(
        f"for i in $(seq 0 {_COMMANDS - 1}); do"
        f" weave attach c$((i % {_CONTAINERS})) >/tmp/said.$i 2>/tmp/erred.$i"
        " || echo $i >>/tmp/failed & done; wait",
        timeout=240,
    )
    assert host.sh("cat /tmp/failed $(cat /tmp/failed)").stdout == ""
    outputs = [host.run(f"cat /tmp/said.{number}") for number in range(_COMMANDS)]
    given = {
        name: {outputs[place] for place in range(index, _COMMANDS, _CONTAINERS)}
        for index, name in enumerate(names)
    }
    assert all(len(addresses) == 1 for addresses in given.values()), given
    assert len(set.union(*given.values())) == _CONTAINERS, "the addresses are unique"
    for name in names:
        assert ps_addresses(host, name) == [f"{address}/12" for address in given[name]]
    assert report(host)["IPAM"]["ActiveIPs"] == _CONTAINERS
    assert orphaned_veths(host) == ""
    errors = host.run("cat /tmp/erred.*")
    # The holder is unknown if it exits just as the notice is written.
    notices = ("waiting for 'weave attach' (pid ", "waiting for another weave command")
    assert all(line.startswith(notices) for line in errors.splitlines()), errors

    # Race attach against detach, and expose against hide: each takes effect or finds nothing to do.
    host.run(
        "for i in 1 2; do weave expose 10.2.1.9/24 & weave hide 10.2.1.9/24 &"
        " weave attach 10.2.1.1/24 c1 & weave detach 10.2.1.1/24 c1 & done; wait",
        timeout=120,
    )
    bridge, container = ps_addresses(host, "weave:expose"), ps_addresses(host, "c1")
    assert bridge in ([], ["10.2.1.9/24"]) and container[1:] in ([], ["10.2.1.1/24"])
    rules = host.run("iptables -w -t nat -S WEAVE")
    assert rules.count("/24 -j MASQUERADE") == 2 * len(bridge)
    owned = report(host)["IPAM"]["ActiveIPs"]
    assert owned == _CONTAINERS and orphaned_veths(host) == ""
    assert host.run("weave expose 10.2.1.9/24") == "10.2.1.9"
    host.run("weave hide 10.2.1.9/24")


@pytest.mark.night
@pytest.mark.plain_hosts
def test_launch_stop_and_reset_wait_for_each_other(host: LabHost) -> None:
    host.run("weave setup", timeout=120)
    results = at_once(*[lambda: host.sh("weave launch", timeout=120)] * 2)
    first, second = sorted(results, key=lambda result: result.status)
    assert (first.status, second.status) == (0, 1), results
    assert "weave is already running" in second.stderr
    assert _all_daemons_run(host)

    results = at_once(*[lambda: host.sh("weave stop", timeout=120)] * 2)
    assert [result.status for result in results] == [0, 0], results
    assert host.run("docker ps -q") == ""

    _run_during_launch(host, "stop")
    assert host.run("docker ps -q") == "" and host.run("docker network ls -q --filter type=custom") == ""

    host.run("docker run -d --name web --init busybox sleep 1d")
    launched = _run_during_launch(host, "attach web")
    assert launched.stdout.strip() == ps_addresses(host, "web")[0].split("/")[0], launched

    # A reset during many attachments: each either completed before it or left nothing.
    host.run("for i in 1 2 3 4 5 6; do docker run -d --name b$i --init busybox sleep 1d; done")
    host.run(
        "for i in 1 2 3 4 5 6; do weave attach b$i & done >/tmp/said 2>/tmp/erred; sleep 0.4;"
        " weave reset --force; wait",
        timeout=120,
    )
    assert "bug in weave" not in host.run("cat /tmp/erred")
    assert host.run("ip -o link | grep -E ': (weave|vethw)' || true") == "", host.run(
        "cat /tmp/said /tmp/erred"
    )
    for number in range(1, 7):
        assert "ethwe" not in host.run(f"docker exec b{number} ip link")
    host.run("weave launch", timeout=120)
    assert host.run("weave attach b1")


def _run_during_launch(host: LabHost, command: str) -> Result:
    """Run the command during a launch. It must wait for the launch and then succeed."""

    def late() -> Result:
        until(
            lambda: host.sh("docker ps -q --filter name=weave").stdout,
            60,
            "the launch has started",
            every=0.01,
        )
        return host.sh(f"weave {command}", timeout=120)

    launched, result = at_once(lambda: host.sh("weave launch", timeout=120), late)
    assert (launched.status, result.status) == (0, 0), (launched, result)
    return result


def _all_daemons_run(host: LabHost) -> bool:
    names = host.run("docker ps --format '{{.Names}}'").split()
    return sorted(names) == ["weave", "weaveplugin", "weaveproxy"]
