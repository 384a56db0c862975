"""The gossip channel `network-hosts` (docs/protocol/overlay.md#network-reports). No I/O.

Each host reports its version of weave, the definitions that its containers use, its exposures, and the
networks that it cannot apply.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Final, Self

from weave_cli.base.clock import ToUnix, same_time
from weave_cli.base.errors import RemoteProtocolError, UsageError
from weave_cli.base.json_values import Json, JsonError, encode_compact
from weave_cli.base.peer_names import PeerName, format_peer_name, parse_peer_name
from weave_cli.net.network_definition import MAX_VERSION
from weave_cli.router.mesh.gossip import GossipData, Gossiper
from weave_cli.router.networks.definitions import check_name, next_version
from weave_cli.router_api.network_copies import Copy, decode_copy, decode_text, encode_copy
from weave_cli.router_api.report.networks import HostExposure

CHANNEL: Final = "network-hosts"

_MAX_REPORT_BYTES: Final = 1 << 20
_PART_BYTES: Final = 4 << 20
#: A report may arrive before the topology names its host.
_MAX_EARLY_REPORTS: Final = 64


@dataclass(frozen=True, kw_only=True)
class HostReport:
    version: int = 0
    uid: int
    """Identifies the router process, so that a report ends with it."""
    release: str
    running: frozenset[str] = frozenset()
    """Fingerprints of the definitions that have running containers or an exposure."""
    stopped: frozenset[str] = frozenset()
    """Fingerprints of those that have only stopped containers."""
    problems: Mapping[str, Copy] = field(default_factory=dict)
    exposures: Mapping[str, HostExposure] = field(default_factory=dict)

    @cached_property
    def text(self) -> str:
        """The encoded report. Messages carry it as a string, so that known reports are not parsed again."""
        row = {
            "uid": self.uid,
            "release": self.release,
            "running": sorted(self.running),
            "stopped": sorted(self.stopped),
            "problems": {name: encode_copy(copy) for name, copy in self.problems.items()},
            "exposures": self.exposures,
        }
        return json.dumps(row, separators=(",", ":"))


@dataclass(frozen=True, slots=True)
class ReportUpdate(GossipData):
    reports: Mapping[PeerName, HostReport]

    def merge(self, other: Self) -> Self:
        entries = sorted([*self.reports.items(), *other.reports.items()], key=lambda entry: entry[1].version)
        return type(self)(dict(entries))

    def split(self) -> Sequence[Self]:
        parts: list[dict[PeerName, HostReport]] = [{}]
        size = 0
        for name, report in self.reports.items():
            size += len(report.text)
            if size > _PART_BYTES:
                parts.append({})
                size = len(report.text)
            parts[-1][name] = report
        return [type(self)(part) for part in parts]

    def encode(self, now: float) -> bytes:
        rows = {
            format_peer_name(name): [report.version, report.text] for name, report in self.reports.items()
        }
        return encode_compact({"hosts": rows})


class HostReports(Gossiper):
    """The latest report of each host."""

    def __init__(
        self,
        us: PeerName,
        ours: HostReport,
        uid_of: Callable[[PeerName], int],
        on_sync: Callable[[], None],
        to_unix: ToUnix = same_time,
    ) -> None:
        """Create the channel with this host's first report.

        uid_of: a peer's UID in the topology, or 0. on_sync: called for each new neighbour and gossip round.
        """
        self._us = us
        self._uid_of = uid_of
        self._on_sync = on_sync
        self._to_unix = to_unix
        self._reports = {us: ours}

    @property
    def ours(self) -> HostReport:
        return self._reports[self._us]

    def current(self) -> dict[PeerName, HostReport]:
        """The reports of the routers that are in the mesh, including this one."""
        return {name: report for name, report in self._reports.items() if report.uid == self._uid_of(name)}

    def set_ours(self, report: HostReport, now: float) -> None:
        if report != self.ours:
            self._announce(report, now)

    def peers_forgotten(self, names: Iterable[PeerName]) -> None:
        for name in names:
            self._reports.pop(name, None)

    # Methods of Gossiper

    def on_unicast(self, source: PeerName, data: bytes, now: float) -> None:
        self._merge(data, now)

    def on_broadcast(self, source: PeerName, data: bytes, now: float) -> ReportUpdate | None:
        return self._merge(data, now)

    def on_gossip(self, data: bytes, now: float) -> ReportUpdate | None:
        return self._merge(data, now)

    def complete_state(self, now: float) -> ReportUpdate:
        self._on_sync()
        return ReportUpdate(self.current())

    def make_digest(self, now: float) -> bytes:
        self._on_sync()
        return self._hash_versions()

    def knows_digest(self, digest: bytes, now: float) -> bool:
        return digest == self._hash_versions()

    def _hash_versions(self) -> bytes:
        rows = sorted((name, report.uid, report.version) for name, report in self.current().items())
        return hashlib.sha256(encode_compact(rows)).digest()

    def _announce(self, report: HostReport, now: float) -> None:
        self._reports[self._us] = replace(report, version=next_version(self._to_unix(now), report.version))
        self.channel.broadcast(ReportUpdate({self._us: self.ours}))

    def _merge(self, data: bytes, now: float) -> ReportUpdate | None:
        try:
            received = {
                name: _decode_report(version, text)
                for name, version, text in _decode_rows(data)
                if len(text) <= _MAX_REPORT_BYTES and self._may_be_new(name, version)
            }
        except (ValueError, UsageError) as error:
            raise RemoteProtocolError(f"malformed network report: {error}") from error
        if earlier := received.pop(self._us, None):  # from a run whose clock was ahead
            self._announce(replace(self.ours, version=earlier.version), now)
        relayed = {name: report for name, report in received.items() if report.uid == self._uid_of(name)}
        self._reports.update(received)
        if len(relayed) < len(received):
            current = self.current()
            early = [name for name in self._reports if name not in current]
            self.peers_forgotten(early[:-_MAX_EARLY_REPORTS])
        return ReportUpdate(relayed) if relayed else None

    def _may_be_new(self, name: PeerName, version: int) -> bool:
        known = self._reports.get(name)
        return known is None or version > known.version or known.uid != self._uid_of(name)


def _decode_rows(data: bytes) -> list[tuple[PeerName, int, str]]:
    message = Json.parse(data)
    try:
        rows = message["hosts"].table()
    except JsonError as error:
        raise ValueError("no table of hosts") from error
    return [_decode_row(name, row) for name, row in rows.items()]


def _decode_row(name: str, row: Json) -> tuple[PeerName, int, str]:
    try:
        version, text = row.row(2)
        return parse_peer_name(name), version.integer(range(MAX_VERSION + 1)), text.text()
    except JsonError as error:
        raise ValueError(f"{row!r:.80}") from error


def _decode_report(version: int, text: str) -> HostReport:
    row = Json.parse(text)
    try:
        if (uid := row["uid"].integer()) <= 0:
            raise JsonError("uid is out of range")
        problems = row["problems"].table()
        exposures = row["exposures"].table()
        for name in (*problems, *exposures):
            check_name(name)
        return HostReport(
            version=version,
            uid=uid,
            release=decode_text(row["release"].raw),
            running=frozenset(_decode_texts(row["running"])),
            stopped=frozenset(_decode_texts(row["stopped"])),
            problems={name: decode_copy(copy.raw) for name, copy in problems.items()},
            exposures={name: _decode_exposure(exposure) for name, exposure in exposures.items()},
        )
    except JsonError as error:
        raise ValueError(f"{text!r:.80}") from error


def _decode_exposure(row: Json) -> HostExposure:
    try:
        return {"addresses": _decode_texts(row["addresses"]), "allowFrom": _decode_texts(row["allowFrom"])}
    except JsonError as error:
        raise ValueError(f"{row!r:.80}") from error


def _decode_texts(texts: Json) -> list[str]:
    return [decode_text(text.raw) for text in texts.elements()]
