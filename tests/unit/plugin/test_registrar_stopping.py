"""A container counts as stopping from its stop signal until it exits or outlives its stop timeout."""

from __future__ import annotations

import pytest

from tests.fakes.records import make_record
from tests.fakes.until import until
from tests.unit.plugin.registrar_host import running_registrar
from tests.unit.plugin.started_containers import start
from weave_cli.engine.container_values import require_running
from weave_cli.engine.events import ContainerEvent, read_event
from weave_cli.registrar import stop_signals
from weave_cli.registrar.stop_signals import StopSignals
from weave_cli.router_api.container_records import Health, format_record, parse_record


@pytest.mark.parametrize(
    ("config", "signal", "seconds"),
    [
        ({}, 15, 12),
        ({}, 1, 0),
        ({"StopSignal": "SIGQUIT", "StopTimeout": 60}, 3, 62),
        ({"StopSignal": "SIGQUIT"}, 15, 0),
        ({"StopSignal": "winch", "StopTimeout": -1}, 28, 12),
        ({"StopSignal": "2", "StopTimeout": 0}, 2, 2),
        ({"StopSignal": "SIGRTMIN+3"}, 37, 12),
    ],
)
def test_only_the_stop_signal_counts(config, signal, seconds):
    details = {"Id": "a", "Name": "/a", "State": {"Pid": 7}, "HostConfig": {}, "Config": config}
    container, signals = require_running(details, "a"), StopSignals()
    actor = {"ID": "a", "Attributes": {"signal": str(signal)}}
    event = read_event({"Type": "container", "Action": "kill", "Actor": actor})
    assert event
    signals.on_event(event, 100)
    signals.on_event(ContainerEvent("kill", "a", signal=10), 100)
    assert signals.time_left(container, 100) == seconds
    signals.on_event(ContainerEvent("die", "a"), 100)
    assert not signals.time_left(container, 100)


async def test_container_that_survives_its_stop_signal_returns(monkeypatch):
    monkeypatch.setattr(stop_signals, "_DEFAULT_TIMEOUT_S", 0)

    async with running_registrar() as host:
        web, _ = await start(host)
        host.registrar.on_event(ContainerEvent("kill", web.id, signal=15))
        await until(lambda: host.router.records[web.id].health is Health.STOPPING)
        await until(lambda: host.router.records[web.id].health is Health.NONE)


async def test_record_returns_if_its_removal_arrives_after_the_restart(monkeypatch):
    async with running_registrar() as host:
        web, record = await start(host)
        await host.wait_for_queue()
        interface = record.endpoints[0].interface
        remove = host.client.remove_container

        async def remove_after_restart(container_id):
            host.absent_links.remove(interface)
            await remove(container_id)

        monkeypatch.setattr(host.client, "remove_container", remove_after_restart)
        host.absent_links.add(interface)  # it exits just after the inspection that follows an event
        host.container_event("unpause", web)
        await until(lambda: interface not in host.absent_links)
        await host.wait_for_queue()
        assert host.router.records.get(web.id) == record


def test_earlier_releases_read_stopping_as_unhealthy():
    record = make_record("web", health=Health.STOPPING)
    assert format_record(record)["Health"] == "unhealthy"
    assert parse_record(format_record(record)) == record
