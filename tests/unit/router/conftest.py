"""Shared fixtures of the router's unit tests."""

from __future__ import annotations

import os

import pytest


@pytest.fixture(autouse=True)
def local_clients_are_root(monkeypatch: pytest.MonkeyPatch) -> None:
    """A router accepts local peers and changes only from root, but these tests also run as other users."""
    if os.geteuid() != 0:
        for module in ("peers.peer_link", "http.access"):
            monkeypatch.setattr(f"weave_cli.router.{module}.find_tcp_owner", lambda *_: 0)
