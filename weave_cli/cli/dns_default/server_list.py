"""What the list `dns` in daemon.json means, which both `enable` and the user edit. No I/O.

`enable` writes weaveDNS and then the *fallbacks*, which containers use while weaveDNS does not respond. The
user's *own* servers are those that Docker would have without weave, and weaveDNS forwards to them. They are
in the record for as long as weaveDNS stands in for them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Final

from weave_cli.cli.dns_default import daemon_json
from weave_cli.cli.dns_default.files import SavedChanges
from weave_cli.host.system.replaced_servers import find_replacement, is_usable, select_usable

#: Resolvers read three `nameserver` lines, and weaveDNS takes one.
MAX_FALLBACKS: Final = 2


class ServerList:
    """A *value* is the JSON text of `dns`, as the user has formatted it; None if the key is missing."""

    def __init__(self, text: str, record: SavedChanges | None, address: str | None) -> None:
        """text: of daemon.json. address: the current one of weaveDNS, which the record may not have yet."""
        self._text = text
        self._record = record
        self._address = address
        self._listed = daemon_json.read_servers(text)
        #: The address of weaveDNS that `enable` wrote.
        self._written = record.servers[0] if record else None
        self._others = [server for server in self._listed if server not in (address, self._written)]

    @property
    def own_value(self) -> str | None:
        record = self._record
        if record and self._listed == record.servers:
            return record.former
        if record and self._is_edited and (replaced := _list_replaced(record)):
            replacement = find_replacement(self._listed, record.servers, replaced)
            if replacement is None:
                return record.former
            return _encode([server for server in replacement if server != self._address])
        if self._others == self._listed:
            return daemon_json.get_value(self._text, "dns")
        return _encode(self._others)

    @property
    def own_servers(self) -> list[str]:
        return _decode(self.own_value)

    @property
    def has_only_fallbacks(self) -> bool:
        """Whether weaveDNS is the first server and stands in for none, as when the user has listed it."""
        if self._record is None:
            return self._listed[:1] == [self._address]
        return not _list_replaced(self._record) and self._listed[:1] == [self._written]

    @property
    def upstream(self) -> tuple[str, ...]:
        """The servers to which weaveDNS must forward instead of the host's."""
        return () if self.has_only_fallbacks else select_usable(self.own_servers, self._address or "")

    @property
    def chosen_fallbacks(self) -> list[str] | None:
        """Those that the user chose earlier, with an option or by an edit; None if they were detected."""
        if self._record is None:
            return None
        if not (self._is_edited and _list_replaced(self._record)):
            return self._record.chosen
        edited = [server for server in self._listed if server != self._written]
        return None if self._record.chosen is None and edited == self.own_servers else edited

    @property
    def restored_value(self) -> str | None:
        """The value without weaveDNS.

        An edited list stays. If it has none of the user's own servers, those are put first.
        """
        if not self._is_edited:
            return self.own_value
        own = self.own_servers
        servers = [*own, *self._others] if set(own).isdisjoint(self._others) else self._others
        return self.own_value if servers == own else json.dumps(servers)

    @property
    def _is_edited(self) -> bool:
        """Whether the user has changed the list since `enable`, but has kept weaveDNS in it."""
        return bool(self._record and self._listed != self._record.servers and self._written in self._listed)


def choose_fallbacks(servers: Iterable[str], ours: set[str]) -> list[str]:
    """IPv4 servers come first, because most containers have no IPv6."""
    usable = [server for server in dict.fromkeys(servers) if is_usable(server) and server not in ours]
    return sorted(usable, key=lambda server: ":" in server)[:MAX_FALLBACKS]


def _list_replaced(record: SavedChanges) -> tuple[str, ...]:
    """The servers that `enable` replaced. A record of 0.7.0 has them only in `former`."""
    return select_usable([] if record.was_listed else _decode(record.former), record.servers[0])


def _encode(servers: list[str]) -> str | None:
    return json.dumps(servers) if servers else None


def _decode(value: str | None) -> list[str]:
    return json.loads(value or "null") or []
