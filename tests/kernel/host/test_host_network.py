"""A host's devices, forwarding entries, sysctls and rules, in test namespaces."""

from __future__ import annotations

import json
import socket
import time
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from pyroute2.netlink.rtnl import RTMGRP_LINK
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from tests.kernel.harness.firewall_setup import CONFIG
from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from weave_cli.base.errors import HostError
from weave_cli.host.devices import veth
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.veth import create_endpoint_veth, join_bridges, list_link_names
from weave_cli.host.devices.wireguard import TunnelSettings
from weave_cli.host.firewall.iptables import DEFAULT, list_rules
from weave_cli.host.firewall.rules import NAT
from weave_cli.host.netlink.endpoint_requests import create_pair
from weave_cli.host.netlink.links import remove_link
from weave_cli.host.network import (
    HostNetwork,
    HostNetworkConfig,
    ensure_network,
    ensure_ports,
    release_ports,
    tear_down,
)
from weave_cli.net.networks import derive_isolated_network


@pytest.fixture
def host(underlay: Underlay) -> Host:
    return underlay.host()


def ensure(host: Host, config: HostNetworkConfig = CONFIG) -> HostNetwork:
    return call_in(host.namespace, lambda: ensure_network(config))


def link(host: Host, name: str) -> dict[str, object]:
    (details,) = json.loads(host.run(f"ip -j -d link show {name}"))
    assert isinstance(details, dict)
    return details


def ensure_error(host: Host, config: HostNetworkConfig = CONFIG) -> HostError:
    with pytest.raises(HostError) as caught:
        ensure(host, config)
    return caught.value


def test_devices_are_as_configured(host: Host) -> None:
    network = ensure(host)
    assert (network.mtu, network.underlay_mtu) == (1450, 1500)
    bridge, vxlan = link(host, "weave"), link(host, "weave-vxlan")
    assert (bridge["address"], bridge["mtu"]) == ("7a:00:00:00:00:01", 1450)
    assert (vxlan["address"], vxlan["mtu"], vxlan["master"]) == ("0a:00:00:00:00:01", 1450, "weave")
    assert vxlan["linkinfo"]["info_data"]["port"] == 6784  # type: ignore[index]
    assert vxlan["linkinfo"]["info_data"]["limit"] == 65_536  # type: ignore[index]
    assert vxlan["linkinfo"]["info_slave_data"]["isolated"] is True  # type: ignore[index]
    assert "UP" in bridge["flags"] and "UP" in vxlan["flags"]  # type: ignore[operator]


@pytest.mark.refrains("restore rules and devices")
def test_second_call_changes_nothing(host: Host) -> None:
    first = ensure(host)
    second = ensure(host)
    assert first.rules_changed and not second.rules_changed
    assert (first.bridge_index, first.vxlan_index) == (second.bridge_index, second.vxlan_index)


def test_few_source_ports_are_used_but_a_device_of_an_earlier_release_is_kept(host: Host) -> None:
    ensure(host)
    assert "srcport 49152 49408 " in host.run("ip -d link show weave-vxlan")

    host.run("ip link del weave-vxlan")
    host.run("ip link add weave-vxlan type vxlan id 0x776576 dstport 6784")
    index = link(host, "weave-vxlan")["ifindex"]
    ensure(host)
    assert link(host, "weave-vxlan")["ifindex"] == index


def test_the_mtu_follows_the_underlay(host: Host) -> None:
    host.run("ip link set eth0 mtu 1400")
    assert ensure(host).mtu == 1350


def test_without_a_default_route_the_smallest_uplink_mtu_is_used(host: Host) -> None:
    host.run("ip route del default")
    host.run("ip link set eth0 mtu 1400")
    host.run("ip link add docker0 mtu 1200 type bridge")
    host.run("ip link set docker0 up")
    assert ensure(host).mtu == 1350


def test_the_operators_mtu_wins_and_may_change(host: Host) -> None:
    ensure(host)
    config = replace(CONFIG, udp_port=7784, mtu=1300)
    assert ensure(host, config).mtu == 1300
    assert link(host, "weave")["mtu"] == link(host, "weave-vxlan")["mtu"] == 1300
    assert link(host, "weave-vxlan")["linkinfo"]["info_data"]["port"] == 7784  # type: ignore[index]


def test_sysctls_are_set(host: Host) -> None:
    ensure(host)
    read = {
        name: host.run(f"cat /proc/sys/net/{name}").strip()
        for name in (
            "ipv4/neigh/weave/base_reachable_time",
            "ipv4/neigh/weave/delay_first_probe_time",
            "ipv4/neigh/weave/ucast_solicit",
            "ipv6/conf/weave/accept_ra",
            "ipv6/conf/weave-vxlan/disable_ipv6",
        )
    }
    assert list(read.values()) == ["5", "2", "1", "0", "1"]


def test_host_is_not_reached_by_ipv6_from_the_network(host: Host) -> None:
    ensure(host)
    # The kernel assigns its address when the first port has a carrier.
    host.run("ip link add one type veth peer name two")
    host.run("ip link set one master weave up")
    host.run("ip link set two up")
    time.sleep(1)
    ensure(host)
    assert host.run("ip -6 -o address show dev weave") == ""
    host.run("ip -6 address add fd00::1/64 dev weave")
    ensure(host)
    assert "fd00::1/64" in host.run("ip -6 -o address show dev weave")


def test_port_in_use_is_reported(host: Host) -> None:
    with udp_socket(host.namespace, port=6784):
        error = ensure_error(host)
    assert error.message == "UDP port 6784 is already in use, so the VXLAN device weave-vxlan cannot use it"
    assert error.hint is not None and "ss -lunp" in error.hint


@pytest.mark.parametrize(
    ("name", "kind"), [("datapath", "bridge"), ("vethwe-bridge", "veth"), ("weave", "veth")]
)
def test_devices_of_another_weave_are_refused(host: Host, name: str, kind: str) -> None:
    host.run(f"ip link add {name} type {kind}")
    error = ensure_error(host)
    assert f"network device {name} " in error.message
    assert error.hint is not None and "weave reset" in error.hint


def test_tear_down_removes_the_rules_of_a_deleted_tunnel(host: Host) -> None:
    before = host.run("ip rule")
    host.run("ip rule add from 192.0.2.9 table 0x776576 priority 100")
    call_in(host.namespace, tear_down)
    assert host.run("ip rule") == before


def test_tear_down_leaves_nothing_of_ours(host: Host) -> None:
    before = host.run("ip -o link"), host.run("iptables-save -t filter").count("WEAVE")
    ensure(host)
    host.container()
    call_in(host.namespace, lambda: create_endpoint_veth("vethwl9", "vethwg9"))
    host.run("ip link add vethother type veth peer name vethpeer")
    removed = call_in(host.namespace, tear_down)
    assert {"weave", "weave-vxlan"} < set(removed)
    assert call_in(host.namespace, lambda: list_link_names("weave") + list_link_names("vethw")) == []
    assert call_in(host.namespace, lambda: list_link_names("vethother")) == ["vethother"]
    host.run("ip link del vethother")
    after = host.run("ip -o link"), host.run("iptables-save -t filter").count("WEAVE")
    assert before == after
    assert call_in(host.namespace, tear_down) == []


def test_a_pair_replaces_an_old_one_and_has_the_bridges_mtu(host: Host) -> None:
    ensure(host)
    pairs = [
        call_in(host.namespace, lambda: create_endpoint_veth("vethwl1", "vethwg1", mac="02:00:00:00:00:09"))
        for _ in range(2)
    ]
    assert [(info.mac, info.mtu) for info in pairs] == [("02:00:00:00:00:09", 1450)] * 2
    host_end, guest_end = link(host, "vethwl1"), link(host, "vethwg1")
    assert host_end["master"] == "weave" and "UP" in host_end["flags"]  # type: ignore[operator]
    assert "UP" not in guest_end["flags"]  # type: ignore[operator]


def test_bridge_is_created_with_its_mtu_and_mac(host: Host) -> None:
    """A container that starts now copies the MTU, and setting the MAC address later races with udev."""

    def listen() -> socket.socket:
        sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE)
        sock.bind((0, RTMGRP_LINK))
        sock.settimeout(5)
        return sock

    with call_in(host.namespace, listen) as events:
        ensure(host)
        while True:
            message = ifinfmsg(events.recv(65536))
            message.decode()
            if message.get_attr("IFLA_IFNAME") == "weave":
                break
    assert message.get_attr("IFLA_MTU") in (1449, 1450)  # one byte less is harmless
    assert message.get_attr("IFLA_ADDRESS") == CONFIG.bridge_mac


def test_bridge_keeps_its_mtu_whatever_its_ports_have(host: Host) -> None:
    call_in(host.namespace, lambda: ensure_bridge(CONFIG.bridge_mac, 1450))
    host.run("ip link add port0 mtu 1500 type veth peer name port1")
    host.run("ip link set port0 master weave")
    assert link(host, "weave")["mtu"] == 1450
    host.run("ip link del port0")
    assert link(host, "weave")["mtu"] == 1450


def test_pair_follows_a_concurrent_change_of_the_bridge_mtu(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    ensure(host)
    changes = iter(["ip link set weave mtu 1300"])

    def create(*names: str, **settings: Any) -> None:
        for change in changes:
            host.run(change)
        create_pair(*names, **settings)

    monkeypatch.setattr(veth, "create_pair", create)
    assert call_in(host.namespace, lambda: create_endpoint_veth("vethwl1", "vethwg1")).mtu == 1300
    assert link(host, "vethwg1")["mtu"] == 1300


def test_failed_pair_leaves_nothing_behind(host: Host) -> None:
    ensure(host)
    with pytest.raises(HostError, match="vethwg1"):
        call_in(host.namespace, lambda: create_endpoint_veth("vethwl1", "vethwg1", mac="01:00:00:00:00:09"))
    assert call_in(host.namespace, lambda: list_link_names("vethw")) == []


def test_links_are_deleted_once(host: Host) -> None:
    ensure(host)
    call_in(host.namespace, lambda: create_endpoint_veth("vethwl1", "vethwg1"))
    assert [call_in(host.namespace, lambda: remove_link("vethwl1")) for _ in range(2)] == [True, False]


def test_failed_sysctls_are_reported(host: Host, tmp_path: Path) -> None:
    from weave_cli.host.system.sysctls import ensure_sysctls

    sysctl = tmp_path / "ipv6/conf/weave/accept_ra"
    sysctl.mkdir(parents=True)  # reading a directory fails even for root
    assert ensure_sysctls(root=tmp_path) == ["ipv6/conf/weave/accept_ra"]


def test_another_bridge_is_joined_once_and_not_translated(host: Host) -> None:
    ensure(host)
    host.run("ip link add docker0 type bridge")
    names = ("vethwebldocker0", "vethwebgdocker0", "docker0")
    assert [call_in(host.namespace, lambda: join_bridges(*names)) for _ in range(2)] == [True, False]
    assert link(host, "vethwebldocker0")["master"] == "weave"
    assert link(host, "vethwebgdocker0")["master"] == "docker0"
    assert ensure(host).rules_changed
    assert link(host, "weave-vxlan")["mtu"] == 1500, "the MTU of the other bridge"
    assert "-A WEAVE -o weave -j ACCEPT" in call_in(host.namespace, lambda: list_rules(DEFAULT, NAT))
    for changes in (["del docker0", "add docker0 type bridge"], ["set vethwebldocker0 nomaster"]):
        for change in changes:
            host.run(f"ip link {change}")
        assert call_in(host.namespace, lambda: join_bridges(*names))
        assert [link(host, name)["master"] for name in names[:2]] == ["weave", "docker0"]
    with pytest.raises(HostError, match="bridge nowhere not found"):
        call_in(host.namespace, lambda: join_bridges("vethweblx", "vethwebgx", "nowhere"))
    call_in(host.namespace, tear_down)
    assert "vethweb" not in host.run("ip -o link")


def test_devices_of_an_earlier_run_release_the_wireguard_port(underlay: Underlay) -> None:
    """A launch without a password leaves VXLAN devices on that port, including those of isolated networks."""
    host, shop = underlay.host(), derive_isolated_network("shop")
    tunnel = TunnelSettings(address="240.0.0.1", udp_port=6784)

    def devices() -> set[str]:
        return set(list_link_names("weave")) & {"weave-vxlan", shop.vxlan}

    def relaunch() -> tuple[set[str], set[str]]:
        ensure_network(CONFIG)
        ensure_bridge(CONFIG.bridge_mac, 1400, shop)
        ensure_ports(shop, CONFIG.vxlan_mac, 1400, 6784, None)
        release_ports(CONFIG)
        before = devices()
        release_ports(replace(CONFIG, udp_port=6785, tunnel=tunnel))
        return before, devices()

    assert call_in(host.namespace, relaunch) == ({"weave-vxlan", shop.vxlan}, set())
