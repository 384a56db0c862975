"""A timer calls its callback again after an error, unless the callback has restarted or cancelled it."""

from unittest.mock import Mock

import pytest

from tests.fakes.until import until
from weave_cli.daemon import supervision
from weave_cli.daemon.timers import Timer
from weave_cli.router.datapath.paths import Paths

pytestmark = pytest.mark.usefixtures("quick_restarts")


async def test_callback_is_repeated_until_it_succeeds_and_is_listed_as_failing(monkeypatch):
    monkeypatch.setattr(supervision, "_failed", {})
    callback = Mock(side_effect=[*[OSError("a")] * 5, None])
    timer = Timer("check", callback)
    timer.start(0)
    await until(lambda: callback.call_count == 6)
    assert timer.due is None
    assert [entry.task for entry in supervision.list_failing_tasks()] == ["check"]


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_callback_that_has_set_its_timer_before_the_error_is_not_repeated(is_cancelled, caplog):
    def callback():
        timer.cancel() if is_cancelled else timer.start_at(1e12)
        raise OSError("a")

    timer = Timer("check", callback)
    timer.start(0)
    await until(lambda: caplog.records)
    assert timer.due == (None if is_cancelled else 1e12)
    timer.cancel()


async def test_heartbeats_of_an_overlay_go_on_after_an_error():
    overlay = Mock(next_event=lambda: None, next_wake=Mock(side_effect=[0.0, None]))
    overlay.on_wake.side_effect = [OSError("a"), None]
    paths = Paths(Mock(), Mock())
    paths.overlays[1] = overlay
    paths.start(1)
    await until(lambda: overlay.on_wake.call_count == 2)
