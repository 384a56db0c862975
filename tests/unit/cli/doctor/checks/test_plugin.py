from __future__ import annotations

from pathlib import Path

import pytest
from pytest_mock import MockerFixture

from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context, stub
from weave_cli.cli.doctor.checks import plugin
from weave_cli.cli.doctor.checks.plugin import check_plugin
from weave_cli.engine import networks


@pytest.mark.parametrize(
    ("sockets", "runs", "endpoint", "expected"),
    [
        ({"weave": "answers"}, True, "4711", []),
        ({}, False, None, []),
        ({"weave": "answers"}, True, None, ["plugin.default-network warning"]),
        ({}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "dead"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "silent"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "answers", "other": "dead"}, True, "4711", ["plugin.foreign-socket warning"]),
        ({}, False, "4711", ["plugin.networks failure"]),
        ({"weave": "answers"}, True, "ep-1", ["plugin.endpoint warning"]),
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
        plugin, DIRECTORY=tmp_path, find_socket_state=Path.read_text, list_disconnected=lambda *_: []
    )
    mocker.patch.multiple(
        networks, list_our_networks=lambda _: our_networks, inspect_network=lambda *_: our_networks
    )
    assert list_problems(check_plugin(make_context(plugin=CONTAINER if runs else None))) == expected
