"""Which containers may start while Docker connects them at boot, but does not serve its API yet."""

import asyncio
import json
from contextlib import closing, nullcontext
from types import SimpleNamespace

import pytest

from weave_cli.base.errors import HostError, WeaveError
from weave_cli.engine.restarts.failed_starts import STARTS_LATER
from weave_cli.plugin import gateway_keeper
from weave_cli.plugin.journal import Journal


class StartingDocker:
    calls = 0

    def away_s(self):
        return 5.0

    async def call(self, *_):
        self.calls += 1
        await asyncio.Event().wait()


@pytest.mark.parametrize(
    ("device", "record", "may_start"),
    [
        ("docker_gwbridge", {}, True),
        ("br-0123456789ab", {"device": "br-0123456789ab", "added_later": 1}, True),
        ("docker_gwbridge", {"is_outdated": True}, False),
        (None, {}, False),
    ],
)
def test_containers_wait_for_a_missing_or_outdated_bridge(tmp_path, monkeypatch, device, record, may_start):
    monkeypatch.setattr(gateway_keeper, "find_link", {device: SimpleNamespace(index=7)}.get)
    monkeypatch.setattr(gateway_keeper, "_LIMIT_S", 0.02)
    monkeypatch.setattr(gateway_keeper, "_STARTUP_LIMIT_S", 0.01)
    docker = StartingDocker()

    async def start_containers(keeper):
        for _ in range(3):
            with nullcontext() if may_start else pytest.raises(WeaveError, match=STARTS_LATER):
                await keeper.prepare("10.32.0.1/12", has_ipv6=False)

    with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
        journal.save_fact("gateway bridge", json.dumps(record))
        asyncio.run(start_containers(gateway_keeper.GatewayKeeper(docker, journal)))
    assert docker.calls == 1


@pytest.mark.parametrize("kernel_refuses", [False, True])
@pytest.mark.parametrize(
    ("record", "isolates"), [({"is_isolated_by_weave": True}, True), ({}, False), (None, True)]
)
def test_no_container_joins_before_the_isolation(
    tmp_path, monkeypatch, mocker, record, isolates, kernel_refuses
):
    """Without a record, the bridge may be one that only weave isolates."""
    monkeypatch.setattr(gateway_keeper, "find_link", lambda _: SimpleNamespace(index=7))
    monkeypatch.setattr(gateway_keeper, "_STARTUP_LIMIT_S", 0.01)
    error = HostError("refused") if kernel_refuses else None
    ensure = mocker.patch.object(gateway_keeper, "ensure_isolation", side_effect=error)
    with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
        if record is not None:
            journal.save_fact("gateway bridge", json.dumps(record))
        with pytest.raises(HostError) if record and kernel_refuses else nullcontext():
            asyncio.run(
                gateway_keeper.GatewayKeeper(StartingDocker(), journal).prepare(
                    "10.32.0.1/12", has_ipv6=False
                )
            )
    assert ensure.called == isolates
