from __future__ import annotations

from typing import Any

import pytest

from tests.unit.cli.doctor.checks.support import list_problems, make_context
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.peers import check_clocks, check_names
from weave_cli.cli.doctor.peer_facts import PeerFacts, read_peers
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.sync import RouterClient


def peer(skew_s: float | None, nickname: str = "host2") -> PeerFacts:
    return PeerFacts(name="7a:00:00:00:00:02", nickname=nickname, skew_s=skew_s)


@pytest.mark.parametrize(
    ("skew_s", "expected"),
    [
        (0.4, []),
        (-4.9, []),
        (None, ["clocks.skew note"]),
        (60.0, ["clocks.skew warning"]),
        (-901.0, ["clocks.skew failure"]),
    ],
)
def test_clocks(skew_s: float | None, expected: list[str]) -> None:
    assert list_problems(check_clocks([peer(skew_s)])) == expected


def test_duplicate_nicknames() -> None:
    assert list_problems(check_names(make_context(peers=[peer(0.0)]))) == []
    assert list_problems(check_names(make_context(peers=[peer(0.0, "host1")]))) == ["names.nickname warning"]


def test_invalid_facts_of_peers_are_ignored(monkeypatch: pytest.MonkeyPatch) -> None:
    routes: list[Any] = [
        {"route": "10.40.0.0/16", "device": "eth1"},
        {"route": "10.40.0.0/99", "device": "eth1"},
        {"route": "10.40.0.0/16", "device": "\x1b[31m"},
        {"route": 7, "device": "eth1"},
        "nonsense",
    ]
    responses = [
        {"name": "a", "nickname": "one", "content": {"skewS": 2.5, "overlappingRoutes": routes}},
        {"name": "b", "nickname": "", "content": {"skewS": float("nan"), "overlappingRoutes": 7}},
        {"name": "c", "nickname": "go", "content": None},
    ]
    monkeypatch.setattr(RouterClient, "inquire", lambda *_: responses)
    assert list(read_peers(read_settings({}))) == [
        PeerFacts(
            name="a",
            nickname="one",
            skew_s=2.5,
            overlaps=((parse_cidr("10.40.0.0/16"), "eth1"),),
            responds=True,
        ),
        PeerFacts(name="b", nickname="b", skew_s=None, responds=True),
        PeerFacts(name="c", nickname="go", skew_s=None),
    ]
