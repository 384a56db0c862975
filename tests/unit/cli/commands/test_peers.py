from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli import root
from weave_cli.cli.commands import peer_actions
from weave_cli.cli.commands.peer_actions import find_target

_UNKNOWN = "lookup host2: Temporary failure in name resolution\n"


@pytest.fixture
def hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The host's /etc/hosts, which has host2. The router has accepted only the target 192.0.2.9."""
    monkeypatch.setattr(peer_actions, "read_report", lambda _: {"Router": {"Targets": ["192.0.2.9"]}})
    path = tmp_path / "hosts"
    path.write_text("127.0.0.1 localhost\n192.0.2.2 host2.lan Host2 # not host3\n")
    monkeypatch.setattr(peer_actions, "on_host", lambda _: path)
    return path


def test_connect_waits_until_the_router_knows_the_hosts_file(
    hosts: Path, api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    def sleep(_: float) -> None:
        api.answers["POST /connect"] = (200, "")

    api.answers["POST /connect"] = (400, _UNKNOWN)
    monkeypatch.setattr("time.sleep", sleep)
    assert root.run(["connect", "host2", "192.0.2.9"]) == 0
    assert [body for _, body in api.asked if body] == ["peer=host2&peer=192.0.2.9"] * 2


@pytest.mark.parametrize("peers", [["host3"], ["host2", "x:"], ["host2:99999"]])
def test_other_errors_are_reported_immediately(
    hosts: Path, api: CannedRouterApi, peers: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    api.answers["POST /connect"] = (400, _UNKNOWN)
    assert root.run(["connect", *peers]) == 1
    assert capsys.readouterr().err.startswith(_UNKNOWN)
    assert len(api.asked) == 1


@pytest.mark.parametrize(
    ("peer", "expected"),
    [
        ("10.0.0.2", "10.0.0.2"),
        ("10.0.0.2:6783", "10.0.0.2"),
        ("10.0.0.3", "10.0.0.3:6783"),
        ("10.0.0.2:7000", None),
        ("HOST2", "host2"),
    ],
)
def test_targets_match_with_or_without_port(peer: str, expected: str | None) -> None:
    assert find_target(peer, ["10.0.0.2", "10.0.0.3:6783", "host2"], 6783) == expected
