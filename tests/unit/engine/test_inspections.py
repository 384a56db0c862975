"""Reads of many containers tell busy ones from a slow engine, and send each request once."""

import threading
import time

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from weave_cli.engine import inspections, lookup
from weave_cli.engine.inspections import inspect_each


def test_reads_share_the_request_for_a_busy_container():
    unlocked = threading.Event()
    requests = []

    def inspect(key):
        requests.append(key)
        unlocked.wait()
        return {"Id": key}

    for _ in range(3):
        assert inspect_each(inspect, ["a", "b"], lambda: None, 0) == {}
    unlocked.set()
    results = inspect_each(lambda key: {"Id": key}, ["a", "b"], lambda: time.sleep(5), 60)
    assert results == {"a": {"Id": "a"}, "b": {"Id": "b"}}
    assert sorted(requests) == ["a", "b"]


def test_no_container_is_busy_if_the_whole_engine_is_slow():
    def inspect(key):
        time.sleep(0.7)
        return {"Id": key}

    assert list(inspect_each(inspect, ["a", "b"], lambda: time.sleep(0.5), 0)) == ["a", "b"]


def test_an_engine_that_responds_one_by_one_gets_no_pile_of_requests_and_loses_none(monkeypatch):
    monkeypatch.setattr(inspections, "STAGGER_S", 0)
    monkeypatch.setattr(inspections, "SHORT_WAIT_S", 60)
    disk = threading.Lock()
    waiting = set()

    def inspect(key):
        waiting.add(key)
        with disk:
            time.sleep(0.005)
            waiting.remove(key)
            return {"waiting": len(waiting)}

    results = inspect_each(inspect, map(str, range(100)), lambda: None, 0)
    assert len(results) == 100
    assert max(result["waiting"] for result in results.values()) < 50


def test_a_refresh_returns_a_busy_container_as_it_was():
    engine = FakeEngine()
    engine.add_container("web").pid = 7
    container = lookup.get_running(engine.client, "web")
    with locked(engine, "web"):
        assert lookup.refresh_running(engine.client, container) is container
