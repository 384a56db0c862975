"""Remembers which block of the address range backed a subnet that is no longer defined that way. No I/O.

A host that missed the change still allocates from the former block. If the subnet got another block, that
host and the others would hand out the same addresses.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Set
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr
from weave_cli.net.network_definition import MAX_NETWORKS, Definition, read_subnet

#: Longer than it takes to notice that a host has stopped responding.
_CONFIRMATION_S: Final = 20.0
#: Time for a returning host to report the definitions that it uses.
_RETURN_S: Final = 3.0


class Block(NamedTuple):
    """A subnet outside the address range, and the part of the range that its addresses come from."""

    subnet: Cidr
    allocated_from: Cidr

    @property
    def offset(self) -> int:
        """Container address minus allocated address."""
        return self.subnet.address - self.allocated_from.address


@dataclass(slots=True)
class _Confirmations:
    """The hosts that are known not to use a former block."""

    confirmed: set[PeerName] = field(default_factory=set)
    following_since: dict[PeerName, float] = field(default_factory=dict)
    missed: set[PeerName] = field(default_factory=set)
    """The hosts that were seen not to follow."""
    followed: set[PeerName] = field(default_factory=set)
    """The hosts that were seen to follow, however briefly."""

    def note(self, owners: Set[PeerName], following: Set[PeerName], now: float) -> None:
        self.missed |= owners - following
        self.followed |= following
        self.following_since = {
            host: self.following_since.get(host, now) for host in following - self.confirmed
        }

    def may_use(self, host: PeerName, now: float) -> bool:
        if host in self.confirmed:
            return False
        since = self.following_since.get(host)
        return since is None or (host in self.missed and now - since < _RETURN_S)


class FormerBlocks:
    """Keeps each former block until all hosts that own addresses have followed the change."""

    def __init__(
        self, list_owners: Callable[[], Collection[PeerName]], is_following: Callable[[PeerName], bool]
    ) -> None:
        """Start without blocks.

        list_owners: the other hosts that own addresses. is_following: whether a host is reachable, and its
        containers use only the latest definitions.
        """
        self._list_owners = list_owners
        self._is_following = is_following
        self._blocks: dict[Block, _Confirmations] = {}
        """Oldest first. One that is defined again keeps its place, since an absent host has missed that."""
        self._active: set[Block] = set()
        self._removed: set[Block] = set()

    def __iter__(self) -> Iterator[Block]:
        """The former blocks, newest first."""
        return (block for block in reversed(self._blocks) if block not in self._active)

    def restore(self, stored: Iterable[Block] | None, definitions: Collection[Definition]) -> None:
        """Resume with the stored blocks. Without any record of them, all removed networks count."""
        self.observe(definitions)
        if stored is not None:
            self._blocks = {block: _Confirmations() for block in stored}

    def observe(self, definitions: Collection[Definition]) -> None:
        """Take note of the blocks that these definitions have replaced."""
        active = _list_blocks(network for network in definitions if not network.is_removed)
        removed = _list_blocks(network for network in definitions if network.is_removed)
        for block in sorted((self._active | (removed - self._removed)) - active):
            self._blocks[block] = _Confirmations()
        for block in list(self._blocks)[:-MAX_NETWORKS]:
            del self._blocks[block]
        self._active = active
        self._removed = removed

    def review(self, now: float) -> bool:
        """Forget the blocks that no host can use any more. Returns whether there were any."""
        if not self._blocks:
            return False
        owners = set(self._list_owners())
        following = set(filter(self._is_following, owners))
        count = len(self._blocks)
        for block, hosts in list(self._blocks.items()):
            hosts.note(owners, following, now)
            since = hosts.following_since
            hosts.confirmed.update(host for host in since if now - since[host] >= _CONFIRMATION_S)
            if owners and owners <= hosts.confirmed:
                del self._blocks[block]
        return len(self._blocks) < count

    def find_user(self, block: Block, now: float) -> PeerName | None:
        """A host that may have containers in a former block; None if there is none."""
        hosts = self._blocks[block]
        owners = set(self._list_owners())
        hosts.note(owners, set(filter(self._is_following, owners)), now)
        users = (host for host in owners if hosts.may_use(host, now))
        # An absent host comes first, because the wait for a returning one ends by itself.
        return min(users, key=lambda host: (self.is_returning(block, host), host), default=None)

    def is_returning(self, block: Block, user: PeerName) -> bool:
        """Whether a host from `find_user` only has yet to report the definitions that it uses."""
        return user in self._blocks[block].following_since

    def is_probably_unused(self, block: Block) -> bool:
        """Whether every host has been seen to follow the change, even if it left soon after."""
        return set(self._list_owners()) <= self._blocks[block].followed

    def is_unconfirmed(self, block: Block) -> bool:
        """Whether any host has not yet followed for long enough to be sure."""
        return not set(self._list_owners()) <= self._blocks[block].confirmed

    def encode(self) -> list[dict[str, str]]:
        return [
            {"subnet": str(block.subnet), "allocatedFrom": str(block.allocated_from)}
            for block in self._blocks
        ]


def decode_blocks(rows: Json) -> list[Block]:
    """Decode the result of `FormerBlocks.encode`. Raises UsageError for malformed data."""
    try:
        return list(map(_decode_block, rows.elements()))
    except JsonError as error:
        raise UsageError("the former blocks are not a list") from error


def _decode_block(row: Json) -> Block:
    try:
        return Block(read_subnet(row["subnet"].text()), read_subnet(row["allocatedFrom"].text()))
    except JsonError as error:
        raise UsageError(f"malformed block: {row!r:.80}") from error


def _list_blocks(definitions: Iterable[Definition]) -> set[Block]:
    return {
        Block(read_subnet(network.subnet), network.reserved)
        for network in definitions
        if network.allocated_from is not None
    }
