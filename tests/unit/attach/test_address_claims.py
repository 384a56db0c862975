from __future__ import annotations

from contextlib import nullcontext
from unittest.mock import create_autospec

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.router_http import serving
from weave_cli.attach.address_claims import claim_from_dead_container
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import read_settings
from weave_cli.host.devices.bridge_addresses import BridgeAddress
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.sync import RouterClient

_OUTSIDE = Reason.ADDRESS_IN_USE_OUTSIDE_RANGE
_INSIDE = Reason.ADDRESS_IN_USE


@pytest.fixture(autouse=True)
def _lingering_interface(monkeypatch: pytest.MonkeyPatch) -> None:
    """Closing sockets keep a dead container's interface for a while, which must not prevent a takeover."""
    lingering = BridgeAddress(parse_cidr("10.2.1.1/24"), "weave", "vethwepl7")
    monkeypatch.setattr("weave_cli.attach.address_claims.list_addresses_or_warn", lambda: [lingering])


def claim_methods(reason: Reason, holder: str) -> list[str]:
    """The methods of the requests sent to a router that rejects every claim with this error."""
    with serving(
        {
            "PUT /ip/new/10.2.1.1/24": (400, "Unable to claim", reason, holder),
            f"DELETE /ip/{holder}/10.2.1.1": (204, ""),
        }
    ) as api:
        settings = read_settings({"WEAVE_HTTP_ADDR": api.address})
        with pytest.raises(RouterError, match="Unable to claim"):
            claim_from_dead_container(
                RouterClient(settings.http_address), "new", parse_cidr("10.2.1.1/24"), settings
            )
        return [request.split()[0] for request, _ in api.asked]


_TAKEN = ["PUT", "DELETE", "PUT"]


@pytest.mark.parametrize(
    ("reason", "status", "methods"),
    [
        (_OUTSIDE, "running", ["PUT"]),
        (_OUTSIDE, "restarting", ["PUT"]),
        (_OUTSIDE, "exited", _TAKEN),
        (_INSIDE, "running", ["PUT"]),
        (_INSIDE, "exited", ["PUT"]),
        (Reason.OWNED_BY_PEER, "exited", ["PUT"]),
    ],
)
def test_stopped_containers_lose_only_addresses_outside_the_range(
    engine: FakeEngine, reason: Reason, status: str, methods: list[str]
) -> None:
    holder = engine.add_container("holder", status=status)
    assert claim_methods(reason, holder.id) == methods


@pytest.mark.parametrize("reason", [_OUTSIDE, _INSIDE])
def test_removed_containers_lose_all_addresses(engine: FakeEngine, reason: Reason) -> None:
    assert claim_methods(reason, "f" * 64) == _TAKEN


@pytest.mark.parametrize(
    ("reason", "owner", "is_released"),
    [
        (Reason.ADDRESS_IN_USE, "f" * 64, True),
        (Reason.ADDRESS_IN_USE_OUTSIDE_RANGE, "f" * 64, True),
        (Reason.ADDRESS_IN_USE, "weave:expose", False),
        (Reason.OWNED_BY_PEER, "f" * 64, False),
    ],
)
def test_takeover_depends_on_the_reason_and_not_on_the_text(
    engine: FakeEngine, reason: Reason, owner: str, is_released: bool
) -> None:
    api = create_autospec(RouterClient, instance=True)
    api.claim.side_effect = [RequestRefusedError("unrelated text", reason, owner=owner), None]
    with nullcontext() if is_released else pytest.raises(RequestRefusedError):
        claim_from_dead_container(api, "new", parse_cidr("10.2.1.1/24"), read_settings({}))
    assert api.release.called == is_released
