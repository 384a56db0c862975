from __future__ import annotations

from typing import Any

import click
import pytest

from weave_cli.base.errors import UsageError
from weave_cli.cli.doctor.connectivity.command import connectivity
from weave_cli.cli.doctor.connectivity.hosts import choose_hosts

_ONE, _TWO, _THREE = (f"7a:00:00:00:00:0{number}" for number in (1, 2, 3))


def _report() -> Any:
    """Host 1 is connected to host 2, which leads to host 3; 10.0.0.4 refuses connections."""
    connection = {"Name": _TWO, "NickName": "host2", "Address": "10.0.0.2:6783"}
    return {
        "Router": {
            "Name": _ONE,
            "NickName": "host1",
            "Peers": [
                {"Name": _ONE, "NickName": "host1", "Connections": [connection]},
                {"Name": _TWO, "NickName": "host2", "Connections": None},
                {"Name": _THREE, "NickName": "host3", "Connections": None},
            ],
            "Connections": [
                {"Address": "10.0.0.2:6783", "State": "established", "Info": ""},
                {"Address": "10.0.0.4:6783", "State": "failed", "Info": "connection refused"},
                {"Address": "10.0.0.1:6783", "State": "failed", "Info": "cannot connect to ourself"},
            ],
        }
    }


@pytest.mark.parametrize(
    ("requested", "names", "down"),
    [
        ("", {_TWO, _THREE}, {"10.0.0.4:6783"}),
        ("host2", {_TWO}, set()),
        ("host2 host3", {_TWO, _THREE}, set()),
        (_THREE.upper(), {_THREE}, set()),
        ("10.0.0.2", {_TWO}, set()),
        ("10.0.0.2:6783", {_TWO}, set()),
        ("10.0.0.4", set(), {"10.0.0.4:6783"}),
        ("host1", set(), set()),
        ("10.0.0.1", set(), set()),
    ],
)
def test_hosts_are_named_by_nickname_name_or_address(requested: str, names: set[str], down: set[str]) -> None:
    chosen = choose_hosts(_report(), requested.split())
    assert (set(chosen.names), set(chosen.down)) == (names, down)


def test_error_for_unknown_hosts_lists_the_known_ones() -> None:
    with pytest.raises(UsageError) as caught:
        choose_hosts(_report(), ["host2", "host7", "10.0.0.9"])
    assert caught.value.message == "unknown host: host7, 10.0.0.9"
    assert caught.value.hint == "Hosts in the mesh: host2, host3, 10.0.0.4:6783."


@pytest.mark.parametrize(
    ("typed", "hosts"),
    [
        ("test", None),
        ("test --hosts", ()),
        ("--hosts test", ()),
        ("test --hosts host2", ("host2",)),
        ("test --hosts host2,host3", ("host2", "host3")),
        ("test --hosts=host2 --hosts host3", ("host2", "host3")),
        ("test --hosts -o json", ()),
        ("--hosts=test test", ("test",)),
    ],
)
def test_hosts_option_has_an_optional_value(typed: str, hosts: tuple[str, ...] | None) -> None:
    context: click.Context = connectivity.make_context("connectivity", typed.split(), obj=None)
    assert context.params["hosts"] == hosts
