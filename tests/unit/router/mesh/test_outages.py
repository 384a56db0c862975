"""Which absences count as outages, and how they are shown."""

from __future__ import annotations

import copy
import logging
from dataclasses import replace

import pytest

from tests.unit.router.http.recorded import RECORDED
from tests.unit.router.mesh.node_driver import US, make_peer
from weave_cli.diagnosis.outages import describe_outages
from weave_cli.router.http.metrics import metrics
from weave_cli.router.http.status_page import make_overview
from weave_cli.router.mesh.failure_detector import SILENCE_LIMIT_S
from weave_cli.router.mesh.outages import OutageHistory

HOME = make_peer(2, US)


@pytest.fixture
def owners():
    return {HOME.name}


@pytest.fixture
def history(owners):
    history = OutageHistory(lambda: owners)
    history.update([HOME], set(), 0)
    return history


def stall(history, at, seconds, peers=(HOME,)):
    history.update(peers, {peer.name for peer in peers}, at + SILENCE_LIMIT_S)
    history.update(peers, set(), at + seconds)


def test_next_morning(history, caplog):
    caplog.set_level(logging.INFO)
    for number in range(7):
        stall(history, 100 * number, 5)
    history.update([HOME], {HOME.name}, 1000 + SILENCE_LIMIT_S)
    history.update([], set(), 1120)
    history.update([make_peer(2, US, established=False)], set(), 1500)
    history.update([HOME], set(), 1600)
    assert caplog.messages[7:] == ["outage ended: 00:00:00:00:00:02(n2) was unreachable for 600 s"]

    report = copy.deepcopy(RECORDED)
    report["Router"]["Outages"] = history.report(1600 + 6 * 3600)
    assert make_overview(report, [])["notes"][-1] == (
        "8 outages in the last 24 h: n2 was unreachable 8 times"
        " (10 min in total, longest 10 min, last 6 h ago)"
    )
    assert describe_outages(history.report(1000 + 86400)).startswith("1 outage in")

    report["Router"]["Outages"] = history.report(1600 + 86400)
    assert not describe_outages(report["Router"]["Outages"])
    assert {b"weave_outages_total 8", b"weave_outage_seconds_total 635"} <= set(metrics(report).splitlines())


@pytest.mark.parametrize(
    ("uid", "seconds", "counts"),
    [(2, 1, False), (2, 5, True), (3, 10, False), (3, 90, True)],
    ids=["reconnect", "connection reset", "relaunch", "reboot"],
)
def test_absence_without_silence(history, uid, seconds, counts):
    history.update([], set(), 10)
    history.update([replace(HOME, uid=uid)], set(), 10 + seconds)
    assert bool(history.report(200)) == counts


def test_removed_host_that_joins_again_had_no_outage(history, owners):
    history.update([HOME], {HOME.name}, 10)
    owners.clear()
    history.update([HOME], set(), 5000)
    assert history.report(5000) is None


def test_history_and_note_are_bounded(history):
    peers = [make_peer(name, US) for name in range(100, 200)]
    history.update(peers, set(), 0)
    for number in range(20):
        stall(history, 10 * number, 5, peers)
    assert history.report(200)["Count"] == 2000
    text = describe_outages(history.report(200))
    assert text.startswith("at least 1000 outages") and text.endswith("; and 97 more hosts")
