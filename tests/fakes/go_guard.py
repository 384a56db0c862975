"""Checks all messages of a simulated mesh for anything that would crash a Go router.

See docs/protocol/mesh.md#what-crashes-a-go-router. One guard sees every message, so it can verify that only
the owner of a ring entry raises its version or gives it away. Takeovers are the exception; the test declares
them.
"""

from __future__ import annotations

from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.router.dns.registry.gossip import decode_message
from weave_cli.router.ipam.merge import messages as merge_messages
from weave_cli.router.ipam.messages import CHANNEL, UnicastKind, decode_range, decode_state
from weave_cli.router.ipam.ring import Ring
from weave_cli.router.wire.messages import Tag, decode_gossip, decode_unicast


class GoGuard:
    """Raises AssertionError for a message that must not be sent."""

    def __init__(self) -> None:
        self._seen: set[int] = set()
        #: For each ring's seeds and each token, the owner of every version seen so far.
        self._histories: dict[tuple[PeerName, ...], dict[int, dict[int, PeerName]]] = {}
        #: The history of the ring that is being checked.
        self._owners: dict[int, dict[int, PeerName]] = {}
        self._taken_over: set[PeerName] = set()

    def takes_over(self, dead: PeerName) -> None:
        """Allow other peers to take over this peer's ranges, as after `weave rmpeer`."""
        self._taken_over.add(dead)

    def hear(self, sender: PeerName, tag: int, payload: bytes) -> None:
        """Check a message as it leaves its sender."""
        key = hash((tag, payload))
        if key in self._seen:
            return
        self._seen.add(key)
        if tag == Tag.UNICAST:
            unicast = decode_unicast(payload)
            assert unicast.data, "an empty unicast crashes the receiver"
            if unicast.channel == CHANNEL:
                self._check_unicast(sender, unicast.data)
            elif unicast.channel == merge_messages.CHANNEL:  # a vote can be the first to carry a change
                self._check_ring(sender, merge_messages.decode_message(unicast.data).ring)
            return
        gossip = decode_gossip(payload)
        if gossip.channel == CHANNEL:
            self._check_state(sender, gossip.data)
        elif gossip.channel == "nameserver":
            _, entries = decode_message(gossip.data)
            identities = [entry.identity for entry in entries]
            assert len(set(identities)) == len(identities), "a duplicate entry crashes the receiver"

    def _check_unicast(self, sender: PeerName, data: bytes) -> None:
        assert data[0] in set(UnicastKind), f"a unicast of the unknown kind {data[0]} blocks the receiver"
        if data[0] == UnicastKind.RING_UPDATE:
            self._check_state(sender, data[1:])
        else:
            decode_range(data[1:])

    def _check_state(self, sender: PeerName, data: bytes) -> None:
        self._check_ring(sender, decode_state(data).ring)

    def _check_ring(self, sender: PeerName, ring: Ring | None) -> None:
        if ring is None:
            return
        assert ring.entries, "an empty ring is never sent"
        ring.check()
        self._owners = self._histories.setdefault(ring.seeds, {})
        for entry in ring.entries:
            versions = self._owners.setdefault(entry.token, {})
            known = versions.get(entry.version)
            if known is None:
                self._check_change(sender, entry.token, entry.version, entry.peer)
                versions[entry.version] = entry.peer
            else:
                assert known == entry.peer, f"version {entry.version} of {entry.token:#x} has two owners"

    def _check_change(self, sender: PeerName, token: int, version: int, owner: PeerName) -> None:
        """A new version may come only from its owner or from the owner of the previous version."""
        versions = self._owners[token]
        before = max((number for number in versions if number < version), default=None)
        if owner == sender or before is None:
            if before is not None and versions[before] != sender:
                assert versions[before] in self._taken_over, (
                    f"{format_peer_name(sender)} takes {token:#x} from {format_peer_name(versions[before])}"
                )
            return
        after = [number for number in versions if number > version]
        assert versions[before] == sender or after, (
            f"{format_peer_name(sender)} gives {token:#x} to {format_peer_name(owner)}, "
            f"but it is {format_peer_name(versions[before])}'s"
        )
