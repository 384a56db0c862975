"""No command changes anything before it refuses a value, and a repeated one completes what is missing."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from typing import Any, Final

import click

from tests.lab.cli.refused_values import EXCEPTIONS, IGNORED, READ_ONLY, REFUSED
from tests.lab.harness import cleanup
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.host_snapshot import COMMANDS
from tests.lab.helpers.operations import start
from tests.lab.helpers.queries import ask_router
from weave_cli.cli.registry import HIDDEN
from weave_cli.cli.root import weave

#: Shorter than the waits for a daemon or a network.
_TIMEOUT_S: Final = 19
_HOST_STATE: Final = "\n".join(
    [
        *(COMMANDS[kind] for kind in ("address", "route", "iptables", "daemon.json")),
        # The devices of another test's network may disappear at any time.
        "ls /sys/class/net | grep -vE '^weave(br|vx|tp)-'",
        "nsenter -n -t $BOX_PID ip -4 -br address; cat /proc/$BOX_PID/root/etc/hosts",
        # The router's backup lags behind earlier changes.
        "find /var/lib/weave-config -type f ! -name '*weave.db*' ! -name '*share.json*' -exec sha256sum {} +",
    ]
)


def _walk(command: click.Command, path: str = "") -> Iterator[str]:
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in (*command.list_commands(context), *(() if path else HIDDEN)):
            yield path + name
            yield from _walk(command.get_command(context, name), f"{path}{name} ")


def test_every_command_checks_before_it_changes(joined_pair: tuple[LabHost, LabHost]) -> None:
    assert set(_walk(weave)) == {*REFUSED, *IGNORED, *READ_ONLY}
    host = joined_pair[0]
    variables = _prepare(host)
    before = _read_state(host, variables)
    for table, status in ((REFUSED, 1), (IGNORED, 0)):
        for command, cases in table.items():
            for arguments, message in cases.items():
                result = host.sh(f"{variables} weave {command} {arguments}", timeout=_TIMEOUT_S)
                assert result.status == status and message in result.stderr, result
                assert "bug in weave" not in result.stderr, result
                assert _read_state(host, variables) == before, result

    _check_repeated_commands(host, variables)
    for line, evidence in EXCEPTIONS.items():
        assert host.sh(f"{variables} weave {line}").status == 1, line
        host.run(evidence)
    host.run("weave connect --replace && weave hide && weave hide --network shop")
    host.run("weave discovery disable shop")


def _prepare(host: LabHost) -> str:
    """Give the host something of each kind to lose, and return the assignments of the shell variables."""
    start(host, "plugged", "--net=shop")
    host.run("docker run -d --init --name box -h box.weave.local busybox sleep 1d")
    host.run("weave connect $HOST2 && weave expose --network shop && weave discovery enable shop")
    values = {
        "BOX": host.run("weave attach box"),
        "BOX_PID": host.run("docker inspect -f '{{.State.Pid}}' box"),
        "GATE": host.run("weave expose -h gate.weave.local"),
        "INVITATION": json.loads(host.run("weave invite -o json"))["data"]["invitations"][0]["id"],
    }
    return "".join(f"{name}={value};" for name, value in values.items())


def _check_repeated_commands(host: LabHost, variables: str) -> None:
    before = _read_state(host, variables)
    for damage, command in (
        ("nsenter -n -t $BOX_PID ip address flush ethwe; weave dns-remove $BOX box", "attach box"),
        ("ip address del $GATE/12 dev weave", "expose -h gate.weave.local"),
        ("docker network rm weave", "launch-plugin"),
    ):
        host.run(f"{variables} {damage} && weave {command}")
        until(lambda: _read_state(host, variables) == before, 10, f"'{command}' has restored everything")
    assert_refused(host.sh(f"{variables} weave invite rm {'0' * 12} $INVITATION"), "no invitation")
    assert host.sh(f"{variables} weave invite ls | grep $INVITATION").status == 1


def _read_state(host: LabHost, variables: str) -> dict[str, Any]:
    report = ask_router(host, "/report")
    names = [entry for entry in report["DNS"]["Entries"] if not entry["Tombstone"]]
    with closing(cleanup.connect(host)) as docker:
        containers = [docker.inspect_container(row["Id"]) for row in docker.containers(all=True)]
        networks = {row["Name"] for row in docker.networks()}
        volumes = {row["Name"] for row in docker.volumes()["Volumes"]}
    return {
        "host": set(host.run(f"{variables} {_HOST_STATE}").splitlines()),
        "containers": {row["Name"]: row["State"]["Pid"] for row in containers},
        "networks": networks,
        "volumes": volumes,
        "targets": report["Router"]["Targets"],
        "members": {member["Name"] for member in report["Router"]["Members"]},
        "exposures": report["Exposures"],
        "names": {(entry["Hostname"], entry["Address"]) for entry in names},
        "addresses": {cidr for owner in ask_router(host, "/ip")["owned"] for cidr in owner["addrs"]},
        "shared networks": {row["name"]: row["removed"] for row in ask_router(host, "/network")},
        "discovery": {row["network"]: row["labelPrefixes"] for row in ask_router(host, "/discovery")},
        "invitations": ask_router(host, "/invitation"),
    }
