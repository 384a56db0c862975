"""Who may use the routes for invitations and revocations."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from aiohttp.test_utils import make_mocked_request

from weave_cli.base.control_socket import TcpChanges
from weave_cli.router.http import access
from weave_cli.router.http.member_routes import make_member_routes


@pytest.mark.parametrize(
    ("changes", "user", "status"),
    [
        (None, None, 409),
        (TcpChanges.ROOT, 0, 409),
        (TcpChanges.NOBODY, 0, 403),
        (TcpChanges.ANYONE, 1000, 403),
        (TcpChanges.ANYONE, None, 403),
    ],
)
@pytest.mark.guarantees("invitations and revocations still need root")
async def test_only_root_gets_as_far_as_the_check_for_encryption(
    changes: TcpChanges | None, user: int | None, status: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(access, "find_user", Mock(return_value=user))
    for route in make_member_routes(None, access.AccessPolicy(changes, is_loopback=True, root_socket=None)):
        assert (await route.handler(make_mocked_request(route.method, route.path))).status == status
