"""Moves the stored addresses of other members to the new port, after this member's port has changed.

All members have the same port. Other hosts may each have their own, so their targets stay as they are.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.base.host_port import move_port
from weave_cli.base.secret_files import NETWORK_FILE, read_secret_file
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.peers.address_book import BOOK_KEY, AddressBook
from weave_cli.router.peers.configured_peers import read_invited, save_invited
from weave_cli.store.database import Store
from weave_cli.store.formats import infer_former_port

log = logging.getLogger(__name__)

_KEY: Final = "port"


def follow_port_change(store: Store, options: RouterOptions) -> None:
    """Call this before the targets and the address book are loaded. Raises StoreError."""
    old = store.find_number(_KEY)
    new = options.port
    targets = store.targets()
    if old == new:
        return
    store.save_text(_KEY, str(new))
    if old is None:
        old = infer_former_port(targets or (), options.peers, new)
    if old is None or not _is_member(options):
        return
    log.info("the port has changed from %d to %d: expecting the same of the other members", old, new)
    if targets is not None:
        store.save_targets([*dict.fromkeys(move_port(target, old, new) for target in targets)])
    if invited := read_invited(store):
        save_invited(store, {move_port(target, old, new): key for target, key in invited.items()})
    book = AddressBook.decode(store.find_text(BOOK_KEY) or "")
    book.move_port(old, new)
    store.save_text(BOOK_KEY, book.encode())
    store.commit()


def _is_member(options: RouterOptions) -> bool:
    with suppress(WeaveError):
        return bool(read_secret_file(Path(options.state_directory) / NETWORK_FILE))
    return False
