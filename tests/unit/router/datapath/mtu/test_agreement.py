"""Hosts that exchange announcements arrive at one MTU."""

from __future__ import annotations

from dataclasses import dataclass, field

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.mtu.agreement import (
    DEPARTURE_S,
    RISE_DELAY_S,
    HostLimits,
    MtuAgreement,
    Observation,
    decode_limits,
    encode_limits,
)
from weave_cli.router.datapath.mtu.channel import Announcement

A, B, C, D = map(PeerName, range(1, 5))


@dataclass
class Host:
    uplink: int
    explicit: int | None = None
    has_ipv6: bool = False
    has_mtu_keeper: bool = True
    containers: int = 0
    current: int = 0
    paths: dict = field(default_factory=dict)

    def __post_init__(self):
        self.agreement = MtuAgreement(self.explicit, {})
        self.announcement = None

    def restart(self):
        stored = decode_limits(encode_limits(self.agreement.list_limiting()))
        self.agreement = MtuAgreement(self.explicit, stored)
        self.announcement = None


class Mesh:
    def __init__(self, hosts):
        self.hosts = hosts
        self.owners = set()
        self.unannounced = set()
        self.earlier = {}
        self.now = 0.0

    def run(self, seconds=3):
        """Return the MTUs that any host had after the first second."""
        seen = set()
        for second in range(int(seconds)):
            self.now += 1
            for name, host in self.hosts.items():
                others = {other: each.announcement for other, each in self.hosts.items() if other != name}
                observation = Observation(
                    uplink=host.uplink,
                    has_ipv6=host.has_ipv6,
                    current=host.current,
                    containers=host.containers,
                    has_mtu_keeper=host.has_mtu_keeper,
                    hosts=others | self.earlier | dict.fromkeys(self.unannounced),
                    owners=self.owners,
                    paths=host.paths,
                )
                host.agreement.update(observation, self.now)
                host.announcement = Announcement(
                    limit=host.agreement.limit,
                    mtu=host.agreement.mtu,
                    has_ipv6=host.has_ipv6,
                    is_explicit=host.explicit is not None,
                    kept=host.agreement.kept,
                )
                host.current = host.agreement.mtu
                if host.has_mtu_keeper and host.containers:
                    host.containers = host.current
            seen |= set(self.mtus) if second else set()
        return seen

    @property
    def mtus(self):
        return [host.agreement.mtu for host in self.hosts.values()]


def test_the_lowest_uplink_or_path_counts_for_all():
    mesh = Mesh({A: Host(8951), B: Host(1450), C: Host(8951)})
    assert mesh.run() == {1450}
    assert [host.agreement.find_cause() for host in mesh.hosts.values()] == [B, None, B]
    mesh.hosts[B].paths[C] = 1330
    assert mesh.run() == {1330}


@pytest.mark.parametrize("is_owner", [False, True])
def test_the_mtu_rises_once_a_visitor_has_left_for_good(is_owner):
    mesh = Mesh({A: Host(8951, paths={C: 1330}), B: Host(8951), C: Host(1450)})
    mesh.owners = {C} if is_owner else set()
    mesh.run()
    del mesh.hosts[C]
    assert mesh.run(DEPARTURE_S) == {1330}
    if is_owner:
        assert mesh.run(3600) == {1330}
        mesh.owners = set()
    mesh.run(RISE_DELAY_S + 3)
    assert mesh.mtus == [8951, 8951]
    assert mesh.hosts[A].agreement.list_limiting() == {}


def test_an_absent_host_counts_after_a_restart_and_for_newcomers():
    mesh = Mesh({A: Host(8951), B: Host(1450)})
    mesh.owners = {B}
    mesh.run()
    del mesh.hosts[B]
    mesh.hosts[A].restart()
    mesh.run(1)
    assert mesh.mtus == [1450]
    mesh.hosts[D] = Host(8951)
    assert mesh.run(600) == {1450}


def test_hosts_that_remember_each_other_do_not_hold_each_other_down():
    mesh = Mesh({A: Host(8951), B: Host(8951), C: Host(1450)})
    mesh.owners = {A, B}
    mesh.run()
    del mesh.hosts[C]
    mesh.run()
    for host in mesh.hosts.values():
        host.restart()
    mesh.run(DEPARTURE_S + RISE_DELAY_S + 3)
    assert mesh.mtus == [8951, 8951]


def test_a_path_mtu_that_the_kernel_forgets_is_probed_before_it_counts():
    mesh = Mesh({A: Host(1450, paths={B: 1442}), B: Host(1450)})
    mesh.run()
    mesh.hosts[A].paths[B] = 1450
    assert mesh.run(RISE_DELAY_S - 1) == {1442}
    assert mesh.hosts[A].agreement.is_rising
    mesh.hosts[A].paths[B] = 1442
    assert mesh.run(60) == {1442}
    assert not mesh.hosts[A].agreement.is_rising


def test_an_explicit_mtu_never_changes_and_others_follow_it_down():
    mesh = Mesh({A: Host(1450, explicit=1420), B: Host(1450)})
    assert mesh.run() == {1420}
    mesh.hosts[C] = Host(1400)
    mesh.run()
    assert mesh.mtus == [1420, 1400, 1400]


@pytest.mark.refrains("change the MTU")
def test_no_path_or_uplink_lowers_the_mtu_below_1280():
    mesh = Mesh({A: Host(1390, paths={B: 1170}), B: Host(1390), C: Host(900)})
    assert mesh.run() == {1280}
    assert {host.announcement.limit for host in mesh.hosts.values()} == {1280, 1390}
    mesh.hosts[D] = Host(1390, explicit=1170)
    assert mesh.run() == {1170}


@pytest.mark.refrains("limit packets on a narrow path")
def test_only_paths_below_a_derived_mtu_are_limited():
    mesh = Mesh({A: Host(1390, paths={B: 1390, C: 1170}), B: Host(1390, explicit=1280, paths={C: 1170})})
    mesh.hosts[C] = Host(1390, paths={A: 1280})
    mesh.run()
    assert [host.agreement.list_narrow_paths() for host in mesh.hosts.values()] == [{C: 1170}, {}, {}]


def test_release_0_7_is_followed_until_its_upgrade():
    mesh = Mesh({A: Host(1390, paths={B: 1170})})
    mesh.earlier = {B: Announcement(limit=1170, mtu=1170)}
    assert mesh.run() == {1170}
    mesh.earlier = {}
    assert mesh.run() == {1170}
    mesh.hosts[B] = Host(1390, paths={A: 1170})
    mesh.run(RISE_DELAY_S + 3)
    assert mesh.mtus == [1280, 1280]


@pytest.mark.parametrize("remedy", [{"has_mtu_keeper": True}, {"containers": 0}])
def test_the_mtu_does_not_fall_under_containers_that_cannot_follow(remedy):
    mesh = Mesh({A: Host(1450, has_mtu_keeper=False), B: Host(1450, containers=1450)})
    mesh.run()
    mesh.hosts[A].containers = 1450
    mesh.hosts[C] = Host(1300)
    mesh.run(60)
    assert mesh.mtus == [1450, 1450, 1300]
    mesh.hosts[A].restart()
    mesh.run()
    assert mesh.mtus == [1450, 1450, 1300]
    vars(mesh.hosts[A]).update(remedy)
    assert mesh.run() == {1300}


def test_hosts_without_proxies_and_containers_do_not_wait_for_each_other():
    mesh = Mesh({A: Host(1450, has_mtu_keeper=False), B: Host(1450, has_mtu_keeper=False)})
    mesh.run()
    mesh.hosts[C] = Host(1300)
    mesh.run()
    assert mesh.mtus == [1300, 1300, 1300]


def test_the_mtu_does_not_rise_above_containers_that_cannot_follow():
    mesh = Mesh({A: Host(1450, has_mtu_keeper=False, containers=1300, current=1300), B: Host(1450)})
    assert mesh.run(60) == {1300}
    mesh.hosts[A].has_mtu_keeper = True
    assert mesh.run() == {1450}


def test_containers_whose_network_asks_for_less_do_not_lower_the_mtu():
    mesh = Mesh({A: Host(1450, has_mtu_keeper=False, containers=1000, current=1450), B: Host(1450)})
    assert mesh.run(60) == {1450}


def test_other_hosts_lower_the_mtu_only_to_a_minimum():
    mesh = Mesh({A: Host(1450), B: Host(1450)})
    mesh.earlier = {C: Announcement(limit=18, mtu=576)}
    assert mesh.run() == {576}
    mesh.hosts[B].has_ipv6 = True
    assert mesh.run() == {1280}


def test_stored_limits_keep_their_format():
    text = '{"00:00:00:00:00:02": {"path": 1230, "own": 1450}}'
    assert decode_limits(text) == {B: HostLimits(path=1230, own=1450)}
    assert encode_limits(decode_limits(text)) == text
    for damaged in ("", "[]", '{"x": {}}', '{"00:00:00:00:00:02": {"path": null, "own": 1}}'):
        assert decode_limits(damaged) == {}
