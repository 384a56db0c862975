from __future__ import annotations

from pathlib import Path

import pytest
from pytest_mock import MockerFixture

from tests.advice import decided
from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context, stub
from weave_cli.cli.doctor.checks import plugin
from weave_cli.cli.doctor.checks.plugin import check_plugin
from weave_cli.daemon.plugin_options import CONTAINERS_MOUNT
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.engine import lookup, networks
from weave_cli.engine.restarts.reconnection import DisconnectedContainer


@pytest.mark.parametrize(
    ("sockets", "runs", "endpoint", "expected"),
    [
        ({"weave": "responds"}, True, "4711", []),
        ({}, False, None, []),
        ({"weave": "responds"}, True, None, ["plugin.default-network warning"]),
        ({}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "dead"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "silent"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "responds", "other": "dead"}, True, "4711", ["plugin.foreign-socket warning"]),
        ({}, False, "4711", ["plugin.networks failure"]),
        ({"weave": "responds"}, True, "ep-1", ["plugin.endpoint warning"]),
    ],
)
def test_plugin(
    mocker: MockerFixture,
    tmp_path: Path,
    sockets: dict[str, str],
    runs: bool,
    endpoint: str | None,
    expected: list[str],
) -> None:
    """`endpoint` is on the default network; None means that the network is missing."""
    for name, state in sockets.items():
        (tmp_path / f"{name}.sock").write_text(state)
    our_networks = [stub(name="weave", attached=[stub(id=endpoint, name="db")])] if endpoint else []
    mocker.patch.multiple(
        plugin,
        DIRECTORY=tmp_path,
        find_socket_state=Path.read_text,
        check_lost_networks=lambda *_: [],
        list_missed_networks=lambda _: set(),
        list_failed_dependents=lambda _: [],
        list_networks_using=lambda *_: [],
    )
    mocker.patch.multiple(
        networks, list_our_networks=lambda _: our_networks, list_named=lambda *_: our_networks
    )
    mocker.patch.object(
        plugin, "read_engine_facts", return_value=stub(directory_to_correct="", version="29.8.0")
    )
    mocker.patch.object(plugin, "_ENDPOINT_DELAY_S", 0)
    mocker.patch.object(lookup, "list_container_rows", return_value=[])
    assert list_problems(check_plugin(make_context(plugin=CONTAINER if runs else None))) == expected
    if "plugin.default-network warning" in expected:
        for name, helps in {"weave": True, "container": False}.items():
            mocker.patch.object(HostConfig, "network_name", name)
            *_, finding = check_plugin(make_context(plugin=CONTAINER))
            assert ("restart" in str(finding.fix)) == helps


_DISCONNECT = "docker network disconnect -f weave db"
_REFUSAL = "failed to set up container networking: endpoint with name db already exists in network weave"


@pytest.mark.parametrize(
    ("later", "errors", "commands"),
    [
        ("ep-1", [], [_DISCONNECT]),
        ("ep-1", [""], []),
        (
            "ep-1",
            [_REFUSAL],
            [f"docker rename db db-aside && {{ {_DISCONNECT}; docker rename db-aside db; }}"],
        ),
        ("ep-2", [], []),
        ("4711", [], []),
    ],
)
def test_only_a_lasting_endpoint_of_no_container_is_a_leftover(
    mocker: MockerFixture, later: str, errors: list[str], commands: list[str]
) -> None:
    """errors: the last error of the container that has the endpoint's name, if there is one."""
    first, second = ([stub(name="weave", attached=[stub(id=key, name="db")])] for key in ("ep-1", later))
    mocker.patch.object(plugin, "_ENDPOINT_DELAY_S", 0)
    mocker.patch.object(networks, "list_our_networks", return_value=second)
    mocker.patch.object(lookup, "list_container_rows", return_value=[{"Names": ["/db"]} for _ in errors])
    details = [{"State": {"Error": error}} for error in errors]
    mocker.patch.object(lookup, "inspect_rows", return_value=stub(details=details))
    assert [decided(finding.fix) for finding in plugin._check_endpoints(stub(), first)] == commands


@pytest.mark.parametrize("mounted", [CONTAINERS_MOUNT, "/weave/host/d/containers"])
def test_plugin_that_cannot_correct_hosts_files(mocker: MockerFixture, tmp_path: Path, mounted: str) -> None:
    facts = stub(directory_to_correct="/d/containers")
    mocker.patch.multiple(plugin, DIRECTORY=tmp_path, read_engine_facts=lambda _: facts)
    mocker.patch.multiple(networks, list_our_networks=lambda _: [], list_named=lambda *_: [stub(id="1")])
    mount = {"Source": "/d/containers", "Destination": mounted}
    mocker.patch.object(lookup, "inspect_container", return_value={"Mounts": [mount]})
    problems = list_problems(check_plugin(make_context(plugin=CONTAINER)))
    assert ("plugin.hosts-files warning" in problems) == (mounted != CONTAINERS_MOUNT)


@pytest.mark.parametrize(
    ("is_lost", "is_default", "expected"),
    [
        (False, True, ["plugin.disconnected note"]),
        (False, False, []),
        (True, True, ["plugin.lost-container warning"]),
        (True, False, ["plugin.lost-container warning"]),
    ],
)
def test_a_restart_is_advised_only_if_it_reconnects_the_container(mocker, is_lost, is_default, expected):
    container = DisconnectedContainer("4711", "db", {}, is_lost=is_lost)
    mocker.patch.object(plugin, "list_disconnected", return_value=[container])
    findings = plugin._check_disconnected(make_context(plugin=CONTAINER), "weave", is_default=is_default)
    assert list_problems(findings) == expected
