"""Follows the guide to backups on a running host."""

from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import address, report, start
from tests.lab.helpers.stored_config import CONFIG
from tests.lab.launch.containers import LIMIT_S, run
from tests.lab.peers.test_rented_server import read_guide

_HEADING = "Restoring a host from a backup"


def identify(host):
    router = report(host)["Router"]
    return router["Name"], [member["Key"] for member in router["Members"]]


def check_restoration(host, lose_state, network, name):
    """Take a backup, start a container that it lacks, and restore it after `lose_state`."""
    ((_, archive),) = read_guide("backup.md", _HEADING)
    before = identify(host)
    until(
        lambda: host.run(f"grep -c {network} {CONFIG}/discovery/weave.db"), 180, "the backup has the network"
    )
    until(lambda: host.sh(f"cd /tmp && {archive}").status == 0, LIMIT_S, "no file changes while tar runs")
    start(host, name, f"--net={network}")
    run(host, f"{lose_state} && rm -r {CONFIG}")
    commands = " && ".join(command for _, command in read_guide("backup.md", _HEADING, 1))
    assert "restoring it from" in run(host, f"cd /tmp && {commands} 2>&1")
    assert identify(host) == before and network in host.run("weave network ls")
    running = host.run(f"docker ps -q --filter network={network}").split()
    in_use = {address(host, container) for container in running}
    assert start(host, f"{name}-next", f"--net={network}") not in in_use
    host.run(f"docker rm -f {name} {name}-next")
