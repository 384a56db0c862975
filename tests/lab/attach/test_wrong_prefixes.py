"""An address stays allocated, with its names and its IPv6 address, while an interface has it."""

from __future__ import annotations

import re

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.operations import report, start
from tests.lab.helpers.queries import ask_router


def test_wrong_prefixes_release_nothing(host: LabHost) -> None:
    host.run("weave launch --ipv6 --proxy=false", timeout=180)
    plugged = start(host, "plugged", "--net=weave -h plugged.weave.local")
    host.run("docker run -d --init --name box -h box.weave.local busybox sleep 1d")
    box = host.run("weave attach box")
    gate = host.run("weave expose -h gate.weave.local")
    until(lambda: host.run("weave dns-lookup plugged"), 10, "the plugin has registered the name")
    before = _read_state(host)

    for command in (f"hide {gate}/24", f"detach {box}/24 box", f"detach {plugged}/12 plugged"):
        assert "did not have" in host.run(f"weave {command} 2>&1")
        assert _read_state(host) == before, command
        assert "10.32." not in host.run(f"weave {command} --dry-run")
    for command in (f"expose {gate}/24 {box}/12", f"attach {box}/24 {gate}/12 box"):
        assert_refused(host.sh(f"weave {command}"), "already")
        assert _read_state(host) == before, command
    host.run(f"weave expose {gate}/24 && weave hide {gate}/24")
    host.run(f"weave attach {box}/24 box && weave detach {box}/24 box")
    assert _read_state(host) >= before  # the IPv6 addresses of both prefixes stay until the last is removed

    host.run("weave hide && weave detach box")
    assert [line for line in _read_state(host) if re.search(f"^weave |box|gate|{box}|{gate}", line)] == []


def _read_state(host: LabHost) -> set[str]:
    script = "{ ip -o address show weave; docker exec box ip -o address; } | awk '/global/ {print $2, $4}'"
    names = [entry for entry in report(host)["DNS"]["Entries"] if not entry["Tombstone"]]
    return {
        *host.run(script).splitlines(),
        *(f"name {entry['Hostname']} {entry['Address']}" for entry in names),
        *(f"allocated {cidr}" for owner in ask_router(host, "/ip")["owned"] for cidr in owner["addrs"]),
    }
