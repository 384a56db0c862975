"""Chooses this host's peer name and address range, and keeps a restart from giving up a shared range.

The router discards its share of the range if it starts with another range or another name. Other hosts keep
their ring, so addresses would later be allocated twice.
"""

from __future__ import annotations

import logging
import random
from dataclasses import replace
from pathlib import Path

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.host_files import HOST_FILES
from weave_cli.base.peer_names import UNKNOWN_PEER, PeerName, format_peer_name
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.host.system.identity import choose_peer_name
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.ring import as_cidr
from weave_cli.router.peers.name_history import find_replacement
from weave_cli.store.database import Store

log = logging.getLogger(__name__)


def choose_name(options: RouterOptions, store: Store, journal: SqliteJournal, uid: int) -> PeerName:
    """Choose the peer name: the configured one, else the stored one, else one derived from the machine.

    A name chosen by `weave rejoin` overrides each of these.
    """
    name = options.name or journal.peer_name()
    if not name:
        name = choose_peer_name(random.Random(uid), root=HOST_FILES if HOST_FILES.is_dir() else Path("/"))
    return find_replacement(store, name)


def keep_shared_range(options: RouterOptions, store: Store, journal: SqliteJournal) -> RouterOptions:
    """Use the stored range if none is given. Raises UsageError if the options change the range or the name.

    A host that owns the whole range may change both, because no other host depends on them.
    """
    us = journal.peer_name()
    ring = journal.load().ring
    if us is None or ring is None or options.address_range is None:  # without an allocator, the ring is kept
        return options
    owners = set(ring.owners()) - {UNKNOWN_PEER}
    if us not in owners or len(owners) == 1:
        return options
    # The options may still have a name that 'weave rejoin' has replaced.
    if options.name and us not in (options.name, find_replacement(store, options.name)):
        raise UsageError(
            f"this host owns its addresses under the peer name {format_peer_name(us)}, and would lose them"
            f" as {format_peer_name(options.name)}",
            hint="To keep them, omit --name. If this host is a copy, then run 'weave rejoin'.",
            code=Code.BAD_PEER_NAME,
        )
    stored = parse_cidr(as_cidr(ring.whole))
    if stored == options.address_range:
        return options
    if options.is_range_given:
        raise UsageError(
            f"this host shares the address range {stored} with others, and cannot change to"
            f" {options.address_range} on its own",
            hint="To keep the range, omit --ipalloc-range. A change discards all addresses and shared"
            " networks. To go ahead, run 'weave reset --keep-config' on all hosts, then on each"
            f" 'weave relaunch --force --ipalloc-range={options.address_range}'.",
            code=Code.BAD_ADDRESS,
        )
    log.info("keeping the address range %s, which other hosts share", stored)
    return replace(options, address_range=stored, default_subnet=stored)
