"""A client checks Docker's address pools before it builds the image for a first launch."""

from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.cli import root


@pytest.fixture
def forward(served_engine: FakeEngine, mocker):
    served_engine.images = []
    served_engine.info["DefaultAddressPools"] = [{"Base": "10.32.0.0/16", "Size": 24}]
    mocker.patch("weave_cli.engine.connection.client._read_versions", return_value=("28.5.2", "1.51"))
    mocker.patch("os.geteuid", return_value=1000)
    mocker.patch("weave_cli.deploy.address_pools.list_routes", return_value=[])
    return mocker.patch("weave_cli.cli.framework.remote.forward", return_value=0)


@pytest.mark.parametrize("line", ["launch", "launch-router", "launch --encrypt"])
def test_default_range_is_refused_before_the_helper_runs(forward, capsys, line: str) -> None:
    assert root.run(line.split()) == 1
    assert "default-address-pools" in capsys.readouterr().err
    forward.assert_not_called()


@pytest.mark.parametrize(
    "line",
    [
        "launch --ipalloc-range=10.2.0.0/16",
        "launch --ipalloc-range=",
        "launch --join=x",
        "launch --resume",
        "relaunch",
        "launch-proxy",
    ],
)
def test_other_ranges_are_left_to_the_helper(forward, line: str) -> None:
    assert root.run(line.split()) == 0
    forward.assert_called_once()


def test_host_that_may_have_a_stored_range_is_left_to_the_helper(forward, served_engine: FakeEngine) -> None:
    served_engine.images = FakeEngine().images
    assert root.run(["launch"]) == 0
