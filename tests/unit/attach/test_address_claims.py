from __future__ import annotations

from typing import Any

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.router_http import serving
from weave_cli.attach.address_claims import claim_from_dead_container
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import read_settings
from weave_cli.engine import lookup
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.sync import RouterClient, RouterUnreachable

_OUTSIDE = "Unable to claim: address 10.2.1.1/24 already in use by {}"
_INSIDE = "Unable to claim: address 10.2.1.1/24 is already owned by {}"


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    made = FakeEngine()

    def ask(_: object, method: str, path: str) -> tuple[int, Any]:
        return made.get(path)

    monkeypatch.setattr(lookup, "call", ask)
    return made


def claims(words: str, holder: str) -> list[str]:
    """What is asked of a router that always refuses with these words."""
    with serving(
        {"PUT /ip/new/10.2.1.1/24": (400, words.format(holder)), f"DELETE /ip/{holder}/10.2.1.1": (204, "")}
    ) as api:
        settings = read_settings({"WEAVE_HTTP_ADDR": api.address})
        with pytest.raises(RouterError, match="Unable to claim"):
            claim_from_dead_container(
                RouterClient(settings.http_address), "new", parse_cidr("10.2.1.1/24"), settings
            )
        return [request.split()[0] for request, _ in api.asked]


_TAKEN = ["PUT", "DELETE", "PUT"]


@pytest.mark.parametrize(
    ("words", "status", "asked"),
    [
        (_OUTSIDE, "running", ["PUT"]),
        (_OUTSIDE, "restarting", ["PUT"]),
        (_OUTSIDE, "exited", _TAKEN),
        (_INSIDE, "running", ["PUT"]),
        (_INSIDE, "exited", ["PUT"]),
        ("Unable to claim: address 10.2.1.1/24 is owned by other peer 7a::1(host2)", "exited", ["PUT"]),
    ],
)
def test_stopped_containers_lose_only_addresses_outside_the_range(
    engine: FakeEngine, words: str, status: str, asked: list[str]
) -> None:
    holder = engine.add_container("holder", status=status)
    assert claims(words, holder.id) == asked


@pytest.mark.parametrize("words", [_OUTSIDE, _INSIDE])
def test_removed_containers_lose_all_addresses(engine: FakeEngine, words: str) -> None:
    assert claims(words, "f" * 64) == _TAKEN


def test_missing_router_raises_router_unreachable(engine: FakeEngine) -> None:
    settings = read_settings({"WEAVE_HTTP_ADDR": "127.0.0.1:9"})
    with pytest.raises(RouterUnreachable):
        claim_from_dead_container(
            RouterClient(settings.http_address), "new", parse_cidr("10.2.1.1/24"), settings
        )
