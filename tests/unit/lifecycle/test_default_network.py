"""A launch that recreates the default network reports the containers that it cannot reconnect."""

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from tests.fakes.reporter import FakeReporter
from weave_cli.lifecycle.operations import default_network


def test_a_container_that_stays_locked_is_named_and_stops_no_other(mocker):
    mocker.patch.object(default_network, "_LOCK_LIMIT_S", 0)
    reconnect = mocker.patch.object(default_network, "reconnect")
    engine = FakeEngine()
    reporter = FakeReporter()
    for name in ("idle", "copied"):
        engine.add(name, is_running=False, member_of="removed")
    with locked(engine, "copied"):
        default_network._reconnect_all(engine.client, "name-of-removed", reporter)
    assert [call.args[1].name for call in reconnect.call_args_list] == ["idle"]
    (warning,) = reporter.notices
    assert "container copied" in warning and warning.endswith("weave relaunch --recreate plugin")


def test_an_interrupted_wait_names_the_locked_container(mocker):
    mocker.patch.object(default_network, "time").sleep.side_effect = KeyboardInterrupt
    engine = FakeEngine()
    reporter = FakeReporter()
    engine.add("copied", is_running=False, member_of="removed")
    with locked(engine, "copied"), pytest.raises(KeyboardInterrupt):
        default_network._reconnect_all(engine.client, "name-of-removed", reporter)
    (warning,) = reporter.notices
    assert "container copied" in warning and warning.endswith("weave relaunch --recreate plugin")
