"""Each host's latest report wins, in whatever order the reports arrive."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.networks import host_reports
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


def test_our_report_is_announced_only_when_it_changes() -> None:
    reports = open_channel({_US: 10})
    for _ in range(2):
        reports.set_ours(replace(reports.ours, release="new"), _NOW)
    assert reports.channel.broadcast.call_count == 1


def test_only_the_latest_reports_of_unknown_hosts_are_kept_and_none_is_relayed(monkeypatch) -> None:
    monkeypatch.setattr(host_reports, "_MAX_EARLY_REPORTS", 2)
    uids = {_US: 10}
    reports = open_channel(uids)
    assert [hear(reports, report(1), PeerName(name)) for name in (2, 3, 4)] == [None] * 3
    uids.update(dict.fromkeys(map(PeerName, (2, 3, 4)), 20))
    assert reports.complete_state(_NOW).reports.keys() == {_US, 3, 4}


def test_a_large_update_is_split_and_an_oversized_report_is_ignored(monkeypatch) -> None:
    size = len(report(1).text)
    monkeypatch.setattr(host_reports, "_PART_BYTES", 2 * size)
    monkeypatch.setattr(host_reports, "_MAX_REPORT_BYTES", size)
    parts = ReportUpdate({PeerName(name): report(1) for name in range(5)}).split()
    assert [list(part.reports) for part in parts] == [[0, 1], [2, 3], [4]]
    reports = open_channel({_US: 10, _THEM: 20})
    assert hear(reports, report(1))
    assert hear(reports, replace(report(2), release="0.10.0")) is None


@pytest.mark.parametrize(
    "fields",
    [
        {"version": -1},
        {"uid": 0},
        {"exposures": {"shop": {}}},
        {"exposures": {"-": {"addresses": [], "allowFrom": []}}},
    ],
)
def test_a_malformed_report_is_refused(fields: dict) -> None:
    with pytest.raises(RemoteProtocolError):
        hear(open_channel({_US: 10, _THEM: 20}), replace(report(1), **fields))


def test_our_report_is_brought_up_to_date_before_a_neighbour_gets_it() -> None:
    def refresh() -> None:
        reports.set_ours(replace(reports.ours, release="new"), _NOW)

    reports = HostReports(_US, report(1), lambda _: 20, refresh)
    reports.channel = Mock()
    assert reports.complete_state(_NOW).reports[_US].release == "new"


def test_a_digest_is_known_only_if_all_reports_are() -> None:
    uids = {_US: 10, _THEM: 20}
    ours = open_channel(uids)
    theirs = HostReports(_THEM, report(7), uids.get, lambda: None)
    theirs.channel = Mock()
    hear(theirs, ours.ours, sender=_US)
    assert not ours.knows_digest(theirs.make_digest(_NOW), _NOW)
    hear(ours, theirs.ours)
    assert ours.knows_digest(theirs.make_digest(_NOW), _NOW)
    theirs.set_ours(replace(theirs.ours, release="new"), _NOW)
    assert not ours.knows_digest(theirs.make_digest(_NOW), _NOW)


def test_a_round_of_digests_counts_as_a_gossip_round() -> None:
    on_sync = Mock()
    reports = HostReports(_US, report(5), {_US: 20}.get, on_sync)
    assert reports.knows_digest(reports.make_digest(_NOW), _NOW)
    on_sync.assert_called_once_with()
