"""A second copy of the peer name and the ring, in a file next to the database.

If its write-ahead log is truncated or deleted, SQLite opens the database without an error, in an earlier or
empty state. A router that trusted it would divide the range again, or allocate from ranges that it has given
away. The copy is written whenever this host's share changes. Both have a generation number; the higher one
wins.
"""

from __future__ import annotations

import json
import logging
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range
from weave_cli.router.ipam.ring import Entry, Ring

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ShareCopy:
    generation: int
    name: PeerName
    ring: Ring


def read_copy(path: Path) -> ShareCopy | None:
    """Read the copy of this host's share of the range; None if the file is missing or invalid."""
    try:
        saved = json.loads(path.read_bytes())
        entries = [
            Entry(token=int(token), peer=PeerName(int(peer)), version=int(version), free=int(free))
            for token, peer, version, free in saved["entries"]
        ]
        seeds = [PeerName(int(seed)) for seed in saved["seeds"]]
        ring = Ring(Range(int(saved["start"]), int(saved["end"])), entries, seeds)
        ring.check()
        return ShareCopy(int(saved["generation"]), PeerName(int(saved["name"])), ring)
    except FileNotFoundError:
        return None
    except (OSError, ValueError, TypeError, KeyError, RemoteProtocolError) as error:
        log.warning("ignoring invalid file %s: %s", path, error)
        return None


def write_copy(path: Path, copy: ShareCopy) -> None:
    """Replace the file durably. On failure it is removed, because an outdated copy must not be used."""
    ring = copy.ring
    saved = {
        "generation": copy.generation,
        "name": copy.name,
        "start": ring.whole.start,
        "end": ring.whole.end,
        "seeds": ring.seeds,
        "entries": [(entry.token, entry.peer, entry.version, entry.free) for entry in ring.entries],
    }
    try:
        replace_file(path, json.dumps(saved).encode(), mode=0o644)
    except OSError as error:
        log.warning("cannot write %s: %s", path, error.strerror)
        remove_copy(path)


def remove_copy(path: Path) -> None:
    with suppress(OSError):
        path.unlink()
