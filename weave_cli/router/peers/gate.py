"""The interface through which an encrypted mesh decides which connections belong to members."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from weave_cli.router.peers.peer_link import PeerLink
    from weave_cli.router.wire.connection import Introduced
    from weave_cli.router.wire.session_keys import Secret


class Gate(Protocol):
    def prepare(self, link: PeerLink, secret: Secret) -> tuple[Secret, Mapping[str, str]]:
        """Return the secret for a new link's handshake, given that of the password, and extra features."""

    def admit(self, link: PeerLink, introduced: Introduced) -> bool:
        """Whether the link may enter the mesh. If not, the gate closes it, now or later."""

    def receive(self, link: PeerLink, payload: bytes) -> None:
        """Handle a MEMBERS message. Raises RemoteProtocolError."""

    def answer_join(self, link: PeerLink, request: bytes) -> bytes:
        """Return the response to a host that wants to join."""

    def closed(self, link: PeerLink) -> None: ...
