"""The real inquiry service without a router."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from types import SimpleNamespace
from typing import Any

from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName
from weave_cli.router.context import InquiryHandler
from weave_cli.router.peers.inquiries import InquiryService


def make_inquiry_service(
    handlers: Mapping[str, InquiryHandler], peers: Iterable[PeerName], *, unix_time: float
) -> InquiryService:
    """A service that asks these peers, and whose clock stands still. The caller sets its channel."""
    context: Any = SimpleNamespace(
        name=UNKNOWN_PEER,
        node=SimpleNamespace(peers=lambda: [SimpleNamespace(name=name) for name in peers]),
        unix_time=lambda: unix_time,
        pump=SimpleNamespace(run=lambda: None),
    )
    service = InquiryService(context)
    service.handlers.update(handlers)
    return service
