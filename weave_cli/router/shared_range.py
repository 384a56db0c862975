"""Keeps a start from giving up this host's part of a range that it shares with others.

The router discards its part if it starts with another range or under another name. Other hosts go on with
what they know, so addresses would be given out twice later.
"""

from __future__ import annotations

import logging
from dataclasses import replace

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.names import UNKNOWN_PEER, format_peer_name
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router.options import Options
from weave_cli.router.peers.name_history import find_replacement
from weave_cli.router.store.database import Store

log = logging.getLogger(__name__)


def keep_shared_range(options: Options, store: Store) -> Options:
    """Raise UsageError if the options name another range or peer; without a range, use the stored one.

    A host that has the whole range to itself may change it, as nobody else relies on it.
    """
    us, ring = store.peer_name(), store.load().ring
    if us is None or ring is None or options.address_range is None:  # without allocator, the ring stays
        return options
    owners = set(ring.owners()) - {UNKNOWN_PEER}
    if us not in owners or len(owners) == 1:
        return options
    # 'weave rejoin' replaces the name, also one that the options go on giving.
    if options.name and us not in (options.name, find_replacement(store, options.name)):
        raise UsageError(
            f"this host owns its addresses under the peer name {format_peer_name(us)}, and would lose them"
            f" as {format_peer_name(options.name)}",
            hint="To keep them, launch without --name. On a copy of another host, run 'weave rejoin' then.",
            code=Code.BAD_PEER_NAME,
        )
    stored = parse_cidr(as_cidr(ring.whole))
    if stored == options.address_range:
        return options
    if options.is_range_given:
        raise UsageError(
            f"this host shares the address range {stored} with others, and cannot change to"
            f" {options.address_range} on its own",
            hint="To stay with them, launch without --ipalloc-range. To change the range, run 'weave reset'"
            " on all hosts, then launch them with the new one.",
            code=Code.BAD_ADDRESS,
        )
    log.info("keeping the address range %s, which other hosts share", stored)
    return replace(options, address_range=stored, default_subnet=stored)
