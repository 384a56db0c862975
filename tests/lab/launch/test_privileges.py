"""What weave's own containers can see and do on the host."""

import json

import pytest

from tests.lab.harness.hosts import AS_DOCKER_USER
from tests.lab.helpers.checks import until
from tests.lab.helpers.queries import find_pid
from tests.lab.helpers.remote_docker import has_no_helper
from tests.lab.helpers.stored_config import STATE
from tests.lab.launch.containers import DAEMONS, run


@pytest.mark.guarantees(
    "No container of `weave` runs with `--privileged`.",
    "these containers run unconfined (`label=disable`). Containers on the network keep their labels.",
)
def test_only_the_daemons_are_unconfined_and_none_is_privileged(launched_host):
    launched_host.run("docker $(weave config) create --name proxied busybox")
    rows = json.loads(launched_host.run(f"docker inspect {' '.join(DAEMONS)} proxied"))
    assert not any(row["HostConfig"]["Privileged"] for row in rows)
    unconfined = ["apparmor=unconfined", "label=disable"]
    options = [sorted(row["HostConfig"]["SecurityOpt"] or ()) for row in rows]
    assert options == [["label=disable"], unconfined, unconfined, []]


@pytest.mark.guarantees("not the proxy's socket, nor the plugin's database")
def test_the_router_sees_only_its_own_sockets_and_database(launched_host):
    host = launched_host
    root = f"/proc/{find_pid(host, 'weave')}/root"
    search = f"find {root}/ -path {root}/proc -prune -o -path {root}/sys -prune -o"
    assert set(host.run(f"{search} -type s -printf '%f\\n'").split()) == {"router.sock"}
    host.run(f"test -f {STATE}/plugin/plugin.db")
    # The database, and its backup.
    assert set(host.run(f"{search} -name '*.db' -printf '%f\\n'").split()) == {"weave.db"}


@pytest.mark.guarantees("it runs as user 65528, which no other program has, without capabilities")
def test_the_forwarder_has_no_privileges(launched_host):
    (pid,) = until(lambda: launched_host.run("pgrep -u 65528"), 60, "the forwarder runs").split()
    assert "datapath.forwarder" in launched_host.run(f"cat /proc/{pid}/cmdline")
    status = launched_host.run(f"grep -E '^(Uid|CapPrm|CapEff)' /proc/{pid}/status")
    assert status.split() == ["Uid:", *["65528"] * 4, "CapPrm:", "0" * 16, "CapEff:", "0" * 16]


@pytest.mark.guarantees("everything, until the command ends")
def test_a_helper_container_ends_with_its_command(launched_host):
    since = launched_host.run("date +%s.%N")
    run(launched_host, f"{AS_DOCKER_USER} weave ps")
    assert "weavehelper-" in launched_host.run(f"docker events --since {since} --until $(date +%s.%N)")
    until(lambda: has_no_helper(launched_host), 60, "Docker has removed the helper container")
