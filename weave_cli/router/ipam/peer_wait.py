"""The pause of a router that cannot trust its records: other peers may own what it considers its own.

No I/O. During the pause, the allocator neither starts an election nor allocates.
"""

from __future__ import annotations

import math

from weave_cli.router.ipam.messages import State
from weave_cli.router.ipam.ring_peers import RingPeers


class PeerWait:
    """Decides when the pause ends."""

    def __init__(self, peers: RingPeers) -> None:
        self._peers = peers
        #: None unless the allocator is paused.
        self.deadline: float | None = None
        #: The ring is from a backup, so the allocator also grants no space.
        self.needs_owner = False
        #: If set, founding.py starts no election. The host still votes on the proposals of others.
        self.has_lost_data = False
        #: After a loss of data, no reserves are granted until then: containers may still claim addresses.
        self.claims_end_at = -math.inf

    def wait_for_peer(self, deadline: float) -> None:
        """Pause until a peer has sent its state, or until the deadline."""
        self.deadline = math.inf if self.needs_owner else deadline
        self.claims_end_at = deadline
        self.has_lost_data = True

    def wait_for_owner(self) -> None:
        """Pause until another owner has sent its ring, or all others were removed.

        For a ring from a backup. A host that has joined since then may know only what we have told it.
        """
        self.needs_owner = True
        self.wait_for_peer(math.inf)

    def is_ended_by(self, state: State) -> bool:
        """Whether this message ends the pause. An owner's ring may come from a neighbour that reaches it."""
        if not self.needs_owner:
            return self.deadline is not None
        owners = self._peers.other_owners()
        return state.ring is not None and (state.sender in owners or any(map(self._peers.is_known, owners)))

    def end(self) -> None:
        self.deadline = None
        self.needs_owner = False
