"""What `weave revoke` prints about other hosts."""

from __future__ import annotations

from tests.lab.checks import until
from tests.lab.hosts import LabHost
from tests.lab.operations import report


def test_former_key_is_revoked_while_another_host_is_stopped(three_hosts: tuple[LabHost, ...]) -> None:
    one, two, three = three_hosts

    def list_keys(host: LabHost) -> dict[str, bool]:
        members = report(one)["Router"]["Members"]
        return {member["Key"]: member["IsInMesh"] for member in members if member["NickName"] == host.name}

    one.run("weave launch-router --encrypt", timeout=180)
    join = f"weave launch-router --join {one.run('weave invite -q --uses 3').strip()}"
    two.run(join, timeout=180)
    until(lambda: len(report(one)["IPAM"]["Entries"] or ()) == 2, 30, "both hosts have a share")
    (former,) = list_keys(two)
    two.run("weave stop-router && weave reset --force")
    two.run(join, timeout=180)
    until(lambda: sorted(list_keys(two).values()) == [False, True], 30, "only the new key is connected")

    three.run(f"{join} --ephemeral=20s", timeout=180)
    three.run("weave expose && weave stop-router")
    dry_run = f"weave revoke --dry-run {former} 2>&1"
    assert f"Not reachable from here: {three.name}." in one.run(dry_run)
    until(lambda: not list_keys(three), 90, "the ephemeral host is removed")
    assert f"revoke host {three.name} (ephemeral and stopped)" in one.run(dry_run)
    output = one.run(f"weave revoke {former} 2>&1")
    assert f"also locked out: {three.name}." in output and "rmpeer" not in output
    assert list(list_keys(two).values()) == [True]
