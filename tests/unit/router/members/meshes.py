"""Builds the members of an encrypted mesh."""

from __future__ import annotations

import os

from weave_cli.base.peer_names import PeerName
from weave_cli.net.host_keys import HostKey
from weave_cli.router.members.roster import Roster


def make_mesh(*nicknames: str) -> list[Roster]:
    rosters = [Roster(HostKey(os.urandom(32)), os.urandom, None) for _ in nicknames]
    records = [
        record
        for number, roster in enumerate(rosters)
        for record in roster.describe_self(PeerName(number + 1), nicknames[number], (), 0)
    ]
    for roster in rosters:
        roster.merge(records)
    return rosters
