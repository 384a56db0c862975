"""Remembers the public addresses from which each neighbour may return, in a form that can be stored. No I/O.

A host that has lost its connection may dial again in the other IP family. Its address there is the one that
it has announced, or behind NAT the one of its last connection in that family.
"""

from __future__ import annotations

import ipaddress
import json
from collections.abc import Container, Iterable
from dataclasses import dataclass, field
from typing import Final, Self

from weave_cli.base.errors import UsageError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.net.addresses import is_in_subnets, is_ipv6
from weave_cli.net.private_addresses import PRIVATE_SUBNETS

OTHER_ADDRESSES_KEY: Final = "other_addresses"


@dataclass(slots=True)
class OtherAddresses:
    """For each neighbour, the addresses that were learned from its last connection in each family."""

    by_peer: dict[PeerName, dict[str, tuple[str, ...]]] = field(default_factory=dict)

    @classmethod
    def decode(cls, text: str) -> Self:
        """The addresses are learned again from the connections, so damaged data counts as empty."""
        try:
            return cls(
                {
                    parse_peer_name(name): {family: ips.texts() for family, ips in entry.table().items()}
                    for name, entry in Json.parse(text).table().items()
                }
            )
        except (JsonError, UsageError):
            return cls()

    def encode(self) -> str:
        return json.dumps({format_peer_name(name): entry for name, entry in self.by_peer.items() if entry})

    def record(self, name: PeerName, ip: str, announced: Iterable[str]) -> None:
        """Record a connection with this IP address. It replaces the last one in the same family."""
        entry = self.by_peer.setdefault(name, {})
        family = "ipv6" if is_ipv6(ip) else "ipv4"
        if ips := tuple(sorted(filter(_is_public, {ip, *announced}))):
            entry[family] = ips
        else:
            entry.pop(family, None)

    def retain(self, names: Container[PeerName]) -> None:
        self.by_peer = {name: entry for name, entry in self.by_peer.items() if name in names}

    def find_peers(self, ip: str) -> set[PeerName]:
        """The neighbours that may return from this address. Those behind one NAT share it."""
        return {name for name, entry in self.by_peer.items() if any(ip in ips for ips in entry.values())}


def _is_public(text: str) -> bool:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:  # a peer may announce any text as an address
        return False
    return "%" not in text and not is_in_subnets(str(address), PRIVATE_SUBNETS)
