"""After a pause, Docker calls a container unhealthy until its next check. Weave goes by the last check."""

import pytest

from tests.fakes.until import until
from tests.unit.plugin.registrar_host import running_registrar
from tests.unit.plugin.started_containers import start
from weave_cli.registrar import record_publisher
from weave_cli.router_api.container_records import Health

_PASSED = {"Start": "2026-01-01T07:00:30.123456789-05:00", "ExitCode": 0}
_FAILED = {**_PASSED, "ExitCode": 1}
_PASSED_BEFORE_THE_START = {"Start": "2026-01-01T12:59:00+01:00", "ExitCode": 0}


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        ([_FAILED, _PASSED], Health.HEALTHY),
        ([_PASSED, _FAILED], Health.UNHEALTHY),
        ([_PASSED_BEFORE_THE_START], Health.UNHEALTHY),
        ([], Health.UNHEALTHY),
    ],
)
async def test_last_check_counts_after_a_pause(log, expected):
    async with running_registrar() as host:
        web, record = await start(host, health="unhealthy", health_log=log, is_paused=True)
        assert record.health is Health.PAUSED
        web.is_paused = False
        host.container_event("unpause", web)
        await until(lambda: host.router.records[web.id].health is expected)


async def test_check_that_fails_after_a_pause_is_noticed_without_an_event(monkeypatch):
    monkeypatch.setattr(record_publisher, "_HEALTH_POLL_S", 0.02)
    async with running_registrar() as host:
        web, record = await start(host, health="unhealthy", health_log=[_PASSED])
        assert record.health is Health.HEALTHY
        await until(lambda: sum(f"PUT /container/{web.id}" in line for line in host.client.requests) > 5)
        web.health_log.append(_FAILED)
        await until(lambda: host.router.records[web.id].health is Health.UNHEALTHY)
