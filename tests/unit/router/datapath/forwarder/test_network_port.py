"""Logging of dropped frames."""

from __future__ import annotations

import logging

import pytest

from weave_cli.router.datapath.forwarder.network_port import SUMMARY_INTERVAL_S, DropCounter


def test_drops_are_logged_once_and_then_summarised(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO)
    drops = DropCounter()
    for _ in range(1000):
        drops.count("a malformed packet", 0.0, "from 10.0.0.1")
    quiet = []
    for now in (SUMMARY_INTERVAL_S - 1, SUMMARY_INTERVAL_S):
        drops.summarise(now)
        quiet.append(drops.is_quiet)
    assert quiet == [False, True]
    drops.count("a malformed packet", SUMMARY_INTERVAL_S)
    assert caplog.messages == [
        "dropped a malformed packet: from 10.0.0.1",
        "dropped 999 more in 30 s: a malformed packet",
        "dropped a malformed packet",
    ]
