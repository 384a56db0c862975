"""The command line of the forwarder."""

from __future__ import annotations

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.forwarder.program import Arguments, parse_arguments

NAME = "7a:00:00:00:00:01"
ARGUMENTS = ["--name", NAME, "--tap", "3", "--udp", "4", "--control", "5"]


def test_arguments_are_parsed() -> None:
    expected = Arguments(
        name=PeerName(0x7A0000000001), tap=3, udp=4, control=5, log_level="info", trusted_subnets=None
    )
    assert parse_arguments(ARGUMENTS) == expected
    assert parse_arguments([*ARGUMENTS, "--log-level", "debug"]).log_level == "debug"


@pytest.mark.parametrize(
    "arguments",
    [[], ARGUMENTS[:-2], ARGUMENTS[:-1], [*ARGUMENTS, "--log-level", "loud"], [*ARGUMENTS, "-x", "1"]],
)
def test_invalid_arguments_are_rejected(arguments: list[str]) -> None:
    with pytest.raises(ValueError):
        parse_arguments(arguments)
