from __future__ import annotations

import os

import pytest
from pytest_mock import MockerFixture

from tests.advice import decided
from tests.fakes.docker_engine import FakeEngine
from tests.unit.cli.doctor.checks.support import list_problems, make_context, stub
from weave_cli.cli.doctor.checks import containers
from weave_cli.cli.doctor.checks.containers import check_overlaps
from weave_cli.host.devices.guest_mtu import LargerMtu
from weave_cli.host.netlink import netns
from weave_cli.host.netlink.links import Interface
from weave_cli.net.addresses import parse_cidr


@pytest.mark.parametrize(
    ("attached", "message"),
    [("10.32.0.1/12", "container a is attached twice"), ("10.2.0.1/24", "1 container,")],
)
def test_container_attached_twice(mocker: MockerFixture, attached: str, message: str) -> None:
    cidrs = {"ethwe": attached, "ethwe0": "10.32.0.2/12", "eth0": "10.2.0.2/24"}
    interfaces = [Interface(name=name, mac="", addresses=(parse_cidr(cidr),)) for name, cidr in cidrs.items()]
    mocker.patch.object(netns, "read_interfaces", side_effect=[interfaces, interfaces[2:]])
    (finding,) = containers.check_interfaces(make_context(), [stub(name="a", pid=1), stub(name="b", pid=2)])
    assert finding.message.startswith(message)
    assert list_problems([finding]) == ["containers.twice warning"] * ("twice" in message)


@pytest.mark.parametrize(
    ("interface", "remedy"),
    [
        ("eth0", "configuration. To go ahead, run: weave relaunch --recreate plugin  # Or configure"),
        ("ethwe0", "run: weave relaunch --recreate plugin"),
        ("ethwe", "ip link set ethwe mtu 1450"),
    ],
)
def test_container_with_a_larger_mtu_than_its_bridge(
    mocker: MockerFixture, interface: str, remedy: str
) -> None:
    port = "veth1" if interface == "eth0" else "vethwl1"
    larger = LargerMtu(process=os.getpid(), interface=interface, port=port, mtu=1500, bridge_mtu=1450)
    mocker.patch.object(containers, "find_larger_mtus", return_value=[larger])
    (finding,) = containers.check_mtus([stub(name="a", pid=os.getpid())])
    assert finding.message == "container a has an MTU of 1500, but its network allows 1450"
    assert remedy in str(finding.fix)


WEAVE, SHOP, RED = (
    ("weave", parse_cidr("10.32.0.0/12")),
    ("shop", parse_cidr("10.33.1.0/24")),
    ("red", parse_cidr("10.49.1.0/24")),
)


def _list_fixes(*, connected: frozenset[str], is_running: bool) -> list[str]:
    findings = check_overlaps(
        FakeEngine().client, "web", dict((SHOP, WEAVE, RED)), connected, is_running=is_running
    )
    return [decided(finding.fix) for finding in findings]


def test_fix_disconnects_the_network_that_failed_to_connect() -> None:
    start = "docker start web"
    assert _list_fixes(connected=frozenset({"weave", "red"}), is_running=True) == [
        f"docker stop web && docker network disconnect shop web; {start}"
    ]
    assert _list_fixes(connected=frozenset({"shop"}), is_running=True) == [
        f"docker stop web && docker network disconnect weave web; {start}"
    ]
    assert _list_fixes(connected=frozenset(), is_running=False) == [
        f"docker network disconnect shop web; {start}"
    ]


def test_subnets_that_do_not_overlap_are_fine() -> None:
    findings = check_overlaps(
        FakeEngine().client, "web", dict((WEAVE, RED)), {"weave", "red"}, is_running=True
    )
    assert list(findings) == []
