"""Saves the container records at shutdown, so that the next run can serve them until they return."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import PeerName
from weave_cli.host.system.identity import read_boot_id
from weave_cli.router.dns.records.replication import FormerRecords
from weave_cli.router.dns.registry.stored_names import MAX_SNAPSHOT_AGE_S
from weave_cli.router_api.container_records import format_record, parse_record
from weave_cli.store.database import Store

log = logging.getLogger(__name__)

_KEY: Final = "former container records"
#: Writing more records would delay the router's shutdown.
_MAX_RECORDS: Final = 5000


def save_record_snapshot(store: Store, hosts: Iterable[FormerRecords], now: float) -> None:
    """Save the container records for the router's next run.

    Hosts whose records no longer fit are left out.
    """
    rows = []
    space = _MAX_RECORDS
    for origin, uid, records in hosts:
        if 0 < len(records) <= space:
            space -= len(records)
            rows.append((origin, uid, [format_record(record) for record in records]))
    if rows:
        store.save_text(_KEY, json.dumps({"time": now, "boot": read_boot_id(), "hosts": rows}))


def take_record_snapshot(store: Store, now: float) -> list[FormerRecords]:
    """Consume the previous run's snapshot; empty if it is unreadable, too old or from before a reboot."""
    text = store.find_text(_KEY)
    if not text:
        return []
    store.save_text(_KEY, "")
    try:
        saved = json.loads(text)
        if not 0 <= now - saved["time"] <= MAX_SNAPSHOT_AGE_S or saved["boot"] != read_boot_id():
            return []
        return [
            FormerRecords(PeerName(int(origin)), int(uid), [parse_record(row) for row in rows])
            for origin, uid, rows in saved["hosts"]
        ]
    except (KeyError, TypeError, ValueError, UsageError) as error:
        log.warning("discarding unreadable container records of the previous run: %s", error)
        return []
