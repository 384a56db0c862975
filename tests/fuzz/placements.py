"""Messages on the gossip channel `placements`."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from tests.fakes.placements import make_placement
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.json_values import Json, encode_compact
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.diagnosis.placements import list_placement_problems
from weave_cli.router.placements.channel import (
    Entry,
    Greeting,
    PlacementChannel,
    Update,
    decode_update,
    format_entries,
    parse_entries,
)
from weave_cli.router.placements.takeovers import list_new_cut_offs, restrict
from weave_cli.router_api.placements import CutOff, HostPlacements, Source, format_host, parse_host

_US, _THEM = PeerName(1), PeerName(2)
_OWN = HostPlacements((make_placement("db"),))


def seeds() -> list[bytes]:
    us = format_peer_name(_US)
    hosts = (
        _OWN,
        HostPlacements((make_placement("db", takes_from=us, is_declared=True),)),
        HostPlacements((make_placement("web", settled=("a",), source=Source("/\x1b[2J")),)),
        HostPlacements((), (CutOff("a", "shop", "db", us, ("shop",)),)),
    )
    updates = (
        *(Update({_THEM: Entry(7, host)}) for host in hosts),
        Update({_US: Entry((1 << 53) - 1, HostPlacements())}, Greeting(_THEM, is_informed=True)),
        Update(digest={_US: 0, _THEM: 7}),
    )
    return [*(update.encode(0) for update in updates), b"[" * 900]


def check(data: bytes) -> None:
    """What is accepted can be passed on, stored and shown, and does not replace this host's own entry."""
    try:
        update = decode_update(data)
    except RemoteProtocolError:
        return
    assert decode_update(update.encode(0)) == update
    channel = PlacementChannel(
        _US, {_US: Entry(5, _OWN)}, has_left=lambda _: False, on_change=Mock(), on_greeting=Mock()
    )
    channel.channel = Mock()
    channel.on_gossip(data, 0)
    assert channel.entries[_US].host == _OWN
    assert parse_entries(Json.parse(encode_compact(format_entries(channel.entries)))) == channel.entries
    hosts = {format_peer_name(name): restrict(entry.host, ()) for name, entry in channel.entries.items()}
    us = format_peer_name(_US)
    del hosts[us]
    own = hosts[us] = _OWN._replace(cut_offs=tuple(list_new_cut_offs(us, _OWN, hosts, lambda *_: True)))
    assert parse_host(Json(format_host(own))) == own
    rows = {peer: format_host(host) for peer, host in hosts.items()}
    report: Any = {"Router": {"Name": us, "Peers": []}, "Placements": rows}
    assert all(problem.message.isprintable() for problem in list_placement_problems(report))
