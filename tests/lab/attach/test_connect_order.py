"""`weave connect` joins hosts in any order, unless both sides have containers."""

from __future__ import annotations

import json
from typing import Final

import pytest

from tests.advice import decided
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, report, wait_for_connections

_LIMIT_S: Final = 180


def _start(host: LabHost, name: str) -> str:
    host.run(f"docker run -d --init --net=weave --name {name} busybox sleep 1d")
    return address(host, name)


def _list_problems(host: LabHost) -> list[dict[str, str]]:
    rows = json.loads(host.sh("weave doctor -o json", timeout=_LIMIT_S).stdout)["data"]["findings"]
    return [row for row in rows if row["verdict"] not in ("ok", "note")]


@pytest.mark.night
def test_hosts_connect_in_any_order(three_hosts: tuple[LabHost, LabHost, LabHost]) -> None:
    one, two, three = three_hosts
    for host in three_hosts:
        host.run("weave launch", timeout=_LIMIT_S)
    first = _start(one, "db")
    three.run("weave connect $HOST2")
    until(lambda: report(two)["IPAM"]["Entries"], 30, "the pair has divided the range")
    connected = two.sh("weave connect $HOST1")
    assert (connected.status, connected.stderr) == (0, "")
    assert len({first, _start(two, "web"), _start(three, "job")}) == 3
    wait_for_ping(two, "web", first)
    wait_for_ping(three, "job", first)
    for host in three_hosts:
        wait_for_connections(host, 2)
        assert _list_problems(host) == []

    # The host that dials is alone, but has more containers.
    three.run("docker rm -f job && weave reset && weave launch", timeout=_LIMIT_S)
    kept = [_start(three, name) for name in ("job1", "job2", "job3")]
    refused = three.sh("weave connect $HOST1")
    assert refused.status == 0 and "cannot be merged" in refused.stderr, refused
    assert "this one has 3 addresses in use, and the other has 2" in refused.stderr, refused
    assert all(decided(row["mend"], "On each host of the other mesh") for row in _list_problems(three))
    assert _list_problems(three)
    (fix,) = {decided(row["mend"], "On each host of this mesh") for row in _list_problems(one)}
    assert fix.startswith("weave reset"), fix
    one.run(f"docker rm -f db && {fix}", timeout=_LIMIT_S)
    two.run(f"docker rm -f web && {fix}", timeout=_LIMIT_S)
    # Only host3 dials, and it may take two of its attempts to learn that the other mesh is empty.
    for host in three_hosts:
        until(lambda host=host: _list_problems(host) == [], 180, f"doctor on {host.name} finds no problem")
    assert _start(two, "web") not in kept
    wait_for_ping(two, "web", kept[0])
