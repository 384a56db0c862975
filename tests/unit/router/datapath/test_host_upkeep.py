"""HostUpkeep with the kernel calls replaced."""

from __future__ import annotations

import asyncio
import itertools
import socket
import time
from dataclasses import replace
from functools import partial
from unittest.mock import Mock

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import HostError
from weave_cli.daemon.supervision import supervise
from weave_cli.host.firewall.facts import DnsRedirection, Exposure, FirewallFacts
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


def make_upkeep() -> HostUpkeep:
    upkeep = HostUpkeep(CONFIG)
    upkeep.follow_ipv6_networks(lambda: False)
    return upkeep


async def ignore_recreation(network: HostNetwork) -> None: ...


def network(vxlan_index: int) -> HostNetwork:
    return HostNetwork(
        mtu=1450,
        underlay_mtu=1500,
        bridge_index=1,
        vxlan_index=vxlan_index,
        tap_index=None,
        failed_sysctls=(),
        rules_changed=False,
    )


def test_failed_resume_on_new_devices_is_retried(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    results = itertools.chain([network(2)], itertools.repeat(network(3)))
    monkeypatch.setattr(host_upkeep, "ensure_network", lambda config: next(results))
    attempts: list[str] = []

    async def resume(network: HostNetwork) -> None:
        attempts.append("try")
        if len(attempts) == 1:
            raise HostError("not yet")

    async def scenario() -> None:
        upkeep = make_upkeep()
        await upkeep.prepare()
        with pytest.raises(HostError):
            await upkeep.repair(resume)
        await upkeep.repair(resume)
        await upkeep.repair(resume)

    asyncio.run(scenario())
    assert len(attempts) == 2


def test_repair_loop_survives_a_bug(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    checks: list[str] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        checks.append("check")
        if len(checks) == 2:
            raise ValueError("unexpected attribute")
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "UPKEEP_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "_MIN_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "ensure_sysctls", lambda: [])
    monkeypatch.setattr(host_upkeep, "_FULL_INTERVAL_S", 0)

    async def scenario() -> None:
        upkeep = make_upkeep()
        await upkeep.prepare()
        task = supervise("host network", lambda: upkeep.repair_forever(ignore_recreation))
        await until(lambda: len(checks) > 3 or task.done())
        assert not task.done()
        task.cancel()

    asyncio.run(scenario())
    assert "ValueError: unexpected attribute" in caplog.text


@pytest.mark.parametrize("is_legacy", [False, True], ids=["announced", "legacy"])
async def test_unchanged_host_is_fully_checked_only_with_legacy_iptables(
    monkeypatch: pytest.MonkeyPatch, is_legacy: bool
) -> None:
    checks: list[str] = []
    snapshots: list[str] = []
    state = ["unchanged"]

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        checks.append(state[0])
        return network(2)

    def take_snapshot() -> tuple[object, ...]:
        snapshots.append(state[0])
        return (state[0],)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "take_snapshot", take_snapshot)
    monkeypatch.setattr(host_upkeep, "has_legacy_tables", lambda: is_legacy)
    silent = partial(socket.socket, socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    monkeypatch.setattr(host_upkeep, "open_firewall_events", silent)  # the real socket needs root
    monkeypatch.setattr(host_upkeep, "ensure_sysctls", lambda: [])
    monkeypatch.setattr(host_upkeep, "UPKEEP_INTERVAL_S", 0.001)
    monkeypatch.setattr(host_upkeep, "_MIN_INTERVAL_S", 0.001)
    upkeep = make_upkeep()
    await upkeep.prepare()
    checks.clear()
    task = asyncio.create_task(upkeep.repair_forever(ignore_recreation))
    await until(lambda: len(snapshots) > 5)
    assert is_legacy == (len(checks) > 1)
    state[0] = "a device is gone"
    await until(lambda: state[0] in checks)
    task.cancel()


@pytest.mark.parametrize("guard_error", ["", "the kernel refuses it"])
async def test_a_lost_ipsec_policy_causes_a_full_check_unless_the_kernel_refuses_it(
    monkeypatch: pytest.MonkeyPatch, guard_error: str
) -> None:
    ensure = Mock(return_value=replace(network(2), guard_error=guard_error))
    lacks_guard = Mock(return_value=False)
    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    monkeypatch.setattr(host_upkeep, "lacks_guard", lacks_guard)
    monkeypatch.setattr(host_upkeep, "take_snapshot", tuple)
    monkeypatch.setattr(host_upkeep, "ensure_sysctls", list)
    upkeep = make_upkeep()
    await upkeep.prepare()
    await upkeep._check(ignore_recreation)
    ensure.reset_mock()
    await upkeep._check(ignore_recreation)
    assert not ensure.called
    lacks_guard.return_value = True
    await upkeep._check(ignore_recreation)
    assert ensure.called == (not guard_error)


async def test_a_new_dns_address_is_guarded_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    applied: list[str] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        applied.append(config.firewall.dns_listen_address)
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    upkeep = make_upkeep()
    await upkeep.prepare()
    for _ in range(2):
        await upkeep.redirect_dns(DnsRedirection("172.17.0.1"))
        assert applied == ["", "172.17.0.1"]


async def test_concurrent_firewall_changes_both_apply(monkeypatch: pytest.MonkeyPatch) -> None:
    applied: list[FirewallFacts] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        time.sleep(0.05)
        applied.append(config.firewall)
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    upkeep, exposures = make_upkeep(), (Exposure(parse_cidr("10.32.0.9/12")),)
    await upkeep.prepare()
    await asyncio.gather(
        upkeep.redirect_dns(DnsRedirection("172.18.0.1", ("172.17.0.1",))), upkeep.set_exposures(exposures)
    )
    assert (applied[-1].former_dns_addresses, applied[-1].exposures) == (("172.17.0.1",), exposures)


async def test_change_during_prepare_is_applied_before_it_returns(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    applied: list[int] = []

    def ensure(config: HostNetworkConfig) -> HostNetwork:
        time.sleep(0.1)
        applied.append(len(config.firewall.exposures))
        return network(2)

    monkeypatch.setattr(host_upkeep, "ensure_network", ensure)
    upkeep = make_upkeep()
    preparing = asyncio.create_task(upkeep.prepare())
    await asyncio.sleep(0.05)
    await upkeep.set_exposures((Exposure(parse_cidr("10.32.0.9/12")),))
    assert applied == [0, 1]
    await preparing


async def test_lowered_underlay_mtu_is_logged_once(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    results = iter([network(2), *3 * [replace(network(2), underlay_mtu=1400)]])
    monkeypatch.setattr(host_upkeep, "ensure_network", lambda config: next(results))
    upkeep = make_upkeep()
    await upkeep.prepare()
    assert not caplog.messages
    for _ in range(3):
        await upkeep.repair(ignore_recreation)
    assert caplog.messages == [
        "MTU 1450 needs packets of 1500 bytes between hosts, but the underlay MTU is 1400"
    ]
