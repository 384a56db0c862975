"""Each host's latest report wins, in whatever order the reports arrive."""

from __future__ import annotations

from unittest.mock import Mock

from weave_cli.base.names import PeerName
from weave_cli.router.networks.host_reports import HostReport, HostReports, ReportUpdate

_US, _THEM = PeerName(1), PeerName(2)
_NOW = 1_790_000_000.0


def open_channel(uids: dict[PeerName, int]) -> HostReports:
    reports = HostReports(_US, HostReport(version=5, uid=uids[_US], release="ours"), uids.get, lambda: None)
    reports.channel = Mock()
    return reports


def report(version: int, uid: int = 20) -> HostReport:
    return HostReport(version=version, uid=uid, release="0.6.0", running=frozenset({f"{version:012}"}))


def hear(reports: HostReports, received: HostReport, sender: PeerName = _THEM) -> ReportUpdate | None:
    return reports.on_gossip(ReportUpdate({sender: received}).encode(_NOW), _NOW)


def test_only_a_newer_report_is_stored_and_relayed() -> None:
    reports = open_channel({_US: 10, _THEM: 20})
    assert hear(reports, report(7)) == ReportUpdate({_THEM: report(7)})
    assert hear(reports, report(6)) is None
    assert hear(reports, report(7)) is None
    assert reports.current()[_THEM] == report(7)
    assert hear(reports, report(8))
    assert reports.current()[_THEM] == report(8)


def test_pending_updates_merge_to_the_newer_report() -> None:
    older, newer = (ReportUpdate({_THEM: report(version)}) for version in (6, 7))
    assert older.merge(newer) == newer.merge(older) == newer


def test_a_restarted_router_is_heard_although_its_clock_is_behind() -> None:
    uids = {_US: 10, _THEM: 20}
    reports = open_channel(uids)
    hear(reports, report(7))
    uids[_THEM] = 21
    assert _THEM not in reports.current()
    hear(reports, report(3, uid=21))
    assert reports.current()[_THEM] == report(3, uid=21)


def test_our_report_outbids_one_from_an_earlier_run() -> None:
    reports = open_channel({_US: 10})
    earlier = report(1 << 50, uid=9)
    hear(reports, earlier, sender=_US)
    assert reports.ours.release == "ours"
    assert reports.ours.version > earlier.version
    reports.channel.broadcast.assert_called_once_with(ReportUpdate({_US: reports.ours}))
