"""Nicknames of peers, as learned from the allocator's messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import is_plain_word
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name, parse_peer_name


class Nicknames:
    """Nicknames of this peer and of all peers seen in messages, kept while a peer owns addresses."""

    def __init__(self, us: PeerName, nickname: str) -> None:
        self._us = us
        self._nicknames: dict[PeerName, str] = {us: nickname}

    def as_dict(self) -> dict[PeerName, str]:
        return dict(self._nicknames)

    def learn(self, nicknames: Mapping[PeerName, str]) -> None:
        """Accept nicknames from other peers, except for our own."""
        self._nicknames.update((name, nick) for name, nick in nicknames.items() if name != self._us)

    def forget(self, names: Iterable[PeerName], *, keep: Iterable[PeerName]) -> None:
        """Drop these peers, except this peer and those in `keep`."""
        kept = {self._us, *keep}
        for name in list(names):
            if name not in kept:
                self._nicknames.pop(name, None)

    def of(self, name: PeerName) -> str:
        return self._nicknames.get(name, "")

    def label(self, name: PeerName) -> str:
        """Format a peer for messages, as `name (nickname)` or `name` alone."""
        nickname = f" ({self._nicknames[name]})" if name in self._nicknames else ""
        return f"{format_peer_name(name)}{nickname}"

    def identify(self, name: PeerName) -> str:
        """The nickname, or the peer name if the nickname is ambiguous or unsafe in a command."""
        nickname = self.of(name)
        is_unique = list(self._nicknames.values()).count(nickname) == 1
        is_safe = is_plain_word(nickname) and ":" not in nickname
        return nickname if is_unique and is_safe else format_peer_name(name)

    def find(self, text: str, is_known: Callable[[PeerName], bool]) -> PeerName | None:
        """Resolve a nickname or a peer name; None if there is no such peer.

        A reinstalled host has the same nickname as its dead predecessor; the dead peer is preferred.
        """
        matching = [name for name, nickname in self._nicknames.items() if nickname == text]
        if matching:
            return min(matching, key=lambda name: (name == self._us, is_known(name)))
        try:
            return parse_peer_name(text)
        except UsageError:
            return None

    def choose_heir(
        self, owners: Iterable[PeerName], is_known: Callable[[PeerName], bool]
    ) -> PeerName | None:
        """Choose who inherits our ranges: a reachable owner, else any reachable peer, else any peer."""
        others = [peer for peer in owners if peer not in (self._us, UNKNOWN_PEER)]
        named = [peer for peer in self._nicknames if peer != self._us]
        return next(iter([*filter(is_known, others), *filter(is_known, named), *others, *named]), None)
