"""Looking after the host's network, without a host."""

from __future__ import annotations

import asyncio
import itertools
import time
from dataclasses import replace

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import HostError
from weave_cli.host.firewall.rules import Exposure, FirewallFacts
from weave_cli.host.network import HostNetwork, HostNetworkConfig
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.datapath import host_upkeep
from weave_cli.router.datapath.host_upkeep import HostUpkeep

CONFIG = HostNetworkConfig(
    bridge_mac="02:00:00:00:00:01",
    vxlan_mac="02:00:00:00:00:02",
    udp_port=6784,
    mtu=None,
    firewall=FirewallFacts(),
)


def network(vxlan_index: int) -> HostNetwork:
    return HostNetwork(
        mtu=1450,
        underlay_mtu=1500,
        bridge_index=1,
        vxlan_index=vxlan_index,
        tap_index=None,
        refused_sysctls=(),
        rules_changed=False,
    )


def test_sockets_that_could_not_be_opened_on_new_devices_are_tried_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    found = itertools.chain([network(2)], itertools.repeat(network(3)))
    monkeypatch.setattr(host_upkeep, "ensure_network", lambda config: next(found))
    tries: list[str] = []

    async def resume(network: HostNetwork) -> None:
        tries.append("try")
        if len(tries) == 1:
            raise HostError("not yet")

    async def look() -> None:
        upkeep = HostUpkeep(CONFIG)
        await upkeep.prepare()
        with pytest.raises(HostError):
            await upkeep.look_after(resume)
        await upkeep.look_after(resume)
        await upkeep.look_after(resume)

    asyncio.run(look())
    assert len(tries) == 2


def test_host_is_looked_after_even_after_a_defect(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    looks: list[str] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        looks.append("look")
        if len(looks) == 2:
            raise ValueError("an attribute that nobody expected")
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "UPKEEP_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "_SHORTEST_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "ensure_sysctls", lambda: [])
    monkeypatch.setattr(host_upkeep, "_FULL_INTERVAL_S", 0)

    async def resume(network: HostNetwork) -> None: ...

    async def keep() -> None:
        upkeep = HostUpkeep(CONFIG)
        await upkeep.prepare()
        keeping = asyncio.create_task(upkeep.keep_up(resume))
        await until(lambda: len(looks) > 3 or keeping.done())
        assert not keeping.done()
        keeping.cancel()

    asyncio.run(keep())
    assert "cannot look after the host's network" in caplog.text


@pytest.mark.parametrize("is_legacy", [False, True], ids=["announced", "legacy"])
async def test_unchanged_host_is_checked_in_full_only_if_rules_change_unannounced(
    monkeypatch: pytest.MonkeyPatch, is_legacy: bool
) -> None:
    checks: list[str] = []
    snapshots: list[str] = []
    state = ["as it was"]

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        checks.append(state[0])
        return network(2)

    def take_snapshot() -> tuple[object, ...]:
        snapshots.append(state[0])
        return (state[0],)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "take_snapshot", take_snapshot)
    monkeypatch.setattr(host_upkeep, "has_legacy_tables", lambda: is_legacy)
    monkeypatch.setattr(host_upkeep, "ensure_sysctls", lambda: [])
    monkeypatch.setattr(host_upkeep, "UPKEEP_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "_SHORTEST_INTERVAL_S", 0.001)

    async def resume(network: HostNetwork) -> None: ...

    upkeep = HostUpkeep(CONFIG)
    await upkeep.prepare()
    checks.clear()
    keeping = asyncio.create_task(upkeep.keep_up(resume))
    await until(lambda: len(snapshots) > 5)
    assert is_legacy == (len(checks) > 1)
    state[0] = "a device is gone"
    await until(lambda: state[0] in checks)
    keeping.cancel()


async def test_rules_for_the_dns_listener_follow_without_a_change_of_the_host(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    applied: list[str] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        applied.append(config.firewall.dns_listens)
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "take_snapshot", lambda: ("as it was",))
    monkeypatch.setattr(host_upkeep, "has_legacy_tables", lambda: False)
    monkeypatch.setattr(host_upkeep, "_SHORTEST_INTERVAL_S", 0.001)

    async def resume(network: HostNetwork) -> None: ...

    upkeep = HostUpkeep(CONFIG)
    await upkeep.prepare()
    await upkeep.redirect_dns("172.17.0.1", ())
    assert applied == [""]
    keeping = asyncio.create_task(upkeep.keep_up(resume))
    await until(lambda: len(applied) > 1)
    assert applied == ["", "172.17.0.1"]
    keeping.cancel()


async def test_a_change_while_the_network_is_made_is_applied_before_its_caller_goes_on(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    applied: list[int] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        time.sleep(0.1)
        applied.append(len(config.firewall.exposures))
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    upkeep = HostUpkeep(CONFIG)
    preparing = asyncio.create_task(upkeep.prepare())
    await asyncio.sleep(0.05)
    await upkeep.want_exposures((Exposure(parse_cidr("10.32.0.9/12")),))
    assert applied == [0, 1]
    await preparing


async def test_underlay_that_becomes_too_narrow_is_told_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    found = iter([network(2), *3 * [replace(network(2), underlay_mtu=1400)]])
    monkeypatch.setattr(host_upkeep, "ensure_network", lambda config: next(found))

    async def resume(network: HostNetwork) -> None: ...

    upkeep = HostUpkeep(CONFIG)
    await upkeep.prepare()
    assert not caplog.messages
    for _ in range(3):
        await upkeep.look_after(resume)
    assert caplog.messages == [
        "an MTU of 1450 needs packets of 1500 bytes between hosts, the underlay carries 1400"
    ]
