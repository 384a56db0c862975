"""Nameserver gossip, sent to a registry with local names. Its output must be valid for a Go peer."""

from __future__ import annotations

from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.fuzz.seeds import recorded, with_choice
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.registry.entries import NameEntry, wire_order
from weave_cli.router.dns.registry.gossip import KnownStates, decode_message, encode_message
from weave_cli.router.dns.registry.registry import NameRegistry

_US = PeerName(0x7A0000000001)
_NOW = 1_450_000_000.0


def seeds() -> list[bytes]:
    recordings = recorded("nameserver-gossip", "nameserver-merge")
    moved = [encode_message(int(_NOW), decode_message(item)[1]) for item in recordings if _is_message(item)]
    far = NameEntry(
        container_id="c2", origin=PeerName(2), address=0xFD << 120 | 1, hostname="db.weave.local."
    )
    return [*with_choice([*recordings, *moved], 2), b"\x02" + encode_message(int(_NOW), [far])]


def check(data: bytes) -> None:
    registry = make_registry()
    is_ipv6 = bool(data and data[0] & 2)
    try:
        if is_ipv6:
            relayed = registry.ipv6.on_gossip(data[1:], _NOW)
        elif data and data[0] & 1:
            relayed = registry.on_broadcast(PeerName(2), data[1:], _NOW)
        else:
            relayed = registry.on_gossip(data[1:], _NOW)
            _check_known_state_cache(registry, data[1:])
    except RemoteProtocolError:
        return
    for gossip in (relayed, registry.complete_state(_NOW, ipv6=is_ipv6)):
        if gossip is None:
            continue
        _, entries = decode_message(gossip.encode(_NOW), ipv6=is_ipv6)
        assert len({entry.identity for entry in entries}) == len(entries)
        assert list(entries) == sorted(entries, key=wire_order)
    registry.remove(now=_NOW)
    registry.on_wake(_NOW + 7200)
    registry.entries()


def make_registry() -> NameRegistry:
    registry = NameRegistry(name=_US, domain="weave.local.", directory=AllPeersKnown())
    registry.channel = NullChannel()
    registry.add("web.weave.local.", "c1", 1, _NOW)
    return registry


def _check_known_state_cache(registry: NameRegistry, data: bytes) -> None:
    """Check that the cache of known states does not change the result of receiving a state again."""
    plain = make_registry()
    plain.on_gossip(data, _NOW)
    for later in (0, 1, 800):
        plain._known_states = KnownStates()
        results: list[bool | str] = []
        for item in (registry, plain):
            try:
                results.append(item.on_gossip(data, _NOW + later) is None)
            except RemoteProtocolError as error:
                results.append(error.message)
        assert results[0] == results[1]
        assert registry.entries() == plain.entries()


def _is_message(data: bytes) -> bool:
    try:
        decode_message(data)
    except RemoteProtocolError:
        return False
    return True
