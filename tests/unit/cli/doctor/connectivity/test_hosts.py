from __future__ import annotations

from typing import Any

import click
import pytest

from tests.fakes.mesh_reports import NO_ROUTER, absent_host_report, mesh_report, name_of, refused_host
from weave_cli.base.connection_failures import SELF_CONNECTION
from weave_cli.base.errors import UsageError
from weave_cli.cli.doctor.connectivity.command import connectivity
from weave_cli.cli.doctor.connectivity.hosts import choose_hosts

_TWO, _THREE = name_of(2), name_of(3)


def _report() -> Any:
    """Host 1 is connected to host 2, which leads to host 3; 10.0.0.4 refuses connections."""
    report = mesh_report(3, is_line=True, dead_targets=["10.0.0.4:6783", "10.0.0.1:6783"])
    report["Router"]["Connections"][-1].update(Error=SELF_CONNECTION.message, ErrorCode=SELF_CONNECTION.code)
    return report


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


@pytest.mark.parametrize("requested", ["host7", "10.0.0.7", "7A:42:00:00:FF:FF"])
def test_missing_host_fails_once_whichever_side_dials(requested: str) -> None:
    assert choose_hosts(absent_host_report(), requested.split()).down == {
        "host7": "it does not try to connect"
    }
    assert len(choose_hosts(absent_host_report(failure=NO_ROUTER), requested.split()).down) == 1


def test_unnamed_missing_host_fails_only_if_it_is_dialled() -> None:
    chosen = choose_hosts(absent_host_report(), ())
    assert (chosen.down, chosen.untested) == ({}, ("host7",))
    chosen = choose_hosts(absent_host_report(failure=NO_ROUTER), ())
    assert (list(chosen.down), chosen.untested) == (["10.0.0.7:6783"], ())


def test_missing_host_does_not_fail_the_test_of_another() -> None:
    assert not choose_hosts(absent_host_report(address="10.0.0.2"), ["host2", "10.0.0.2"]).down


def test_refused_machine_that_was_never_a_peer_is_not_tested() -> None:
    report: Any = mesh_report(2)
    report["Router"]["RefusedHosts"] = [refused_host("10.0.0.9")]
    assert choose_hosts(report, ()) == choose_hosts(mesh_report(2), ())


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
