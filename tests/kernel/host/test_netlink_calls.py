"""Netlink requests against the kernel, through pyroute2 and without it. Each test has its own namespace."""

from __future__ import annotations

import asyncio
import os
import socket
import subprocess
from collections.abc import Iterable
from typing import Any

import pytest
from pyroute2 import IPRoute
from pyroute2.netlink import NETLINK_GET_STRICT_CHK, NLM_F_DUMP, NLM_F_REQUEST, SOL_NETLINK
from pyroute2.netlink.rtnl import RTM_GETADDR
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg

from weave_cli.host.devices.arp import is_neighbour_known
from weave_cli.host.devices.container_links import read_container_addresses
from weave_cli.host.netlink.endpoint_requests import PortOption, set_port
from weave_cli.host.netlink.iproute import dump_iproute
from weave_cli.host.netlink.links import add_address, create_link, dump_addresses, get_link, remove_address
from weave_cli.host.netlink.netns import call_in_new_namespace
from weave_cli.host.netlink.routes import read_underlay_mtu
from weave_cli.net.addresses import parse_any_cidr

_UNUSED_ID = 999
_PAIR = "ip link add link-a mtu 1400 up type veth peer name link-b mtu 1300; ip link set link-b up"


def _run(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], check=True, capture_output=True, text=True).stdout


def test_failed_raw_dump_raises() -> None:
    with pytest.raises(OSError, match="Invalid argument"):
        call_in_new_namespace(lambda: dump_addresses(_UNUSED_ID))


def test_failed_pyroute2_dump_raises() -> None:
    def list_missing_device(netlink: IPRoute) -> Iterable[Any]:
        netlink.setsockopt(SOL_NETLINK, NETLINK_GET_STRICT_CHK, 1)
        query = ifaddrmsg()
        query["family"], query["index"] = socket.AF_INET, _UNUSED_ID
        netlink.put(query, RTM_GETADDR, NLM_F_REQUEST | NLM_F_DUMP, msg_seq=1)
        return list(netlink.get(msg_seq=1))

    with pytest.raises(OSError, match="No such device"):
        call_in_new_namespace(lambda: dump_iproute(list_missing_device))


def test_removed_container_has_no_addresses() -> None:
    assert call_in_new_namespace(lambda: read_container_addresses(_UNUSED_ID)) == {}


def test_changes_work_inside_an_event_loop_and_leak_no_descriptors() -> None:
    async def check() -> None:
        before = set(os.listdir("/proc/self/fd"))
        create_link("example", "bridge")
        with pytest.raises(FileExistsError):
            create_link("example", "bridge")
        assert get_link("example").kind == "bridge"
        assert len(os.listdir("/proc/self/fd")) <= len(before)

    call_in_new_namespace(lambda: asyncio.run(check()))


def test_ipv6_address_skips_duplicate_detection() -> None:
    def check() -> None:
        _run(_PAIR)
        link, cidr = get_link("link-a"), parse_any_cidr("fd00::1/64")
        assert [add_address(link, cidr) for _ in range(2)] == [True, False]
        assert "fd00::1/64 scope global nodad" in _run("ip address show link-a")
        assert [remove_address(link, cidr) for _ in range(2)] == [True, False]

    call_in_new_namespace(check)


def test_port_is_flushed() -> None:
    def check() -> None:
        _run(f"{_PAIR}; ip link add link-c up type bridge; ip link set link-a master link-c")
        _run("bridge fdb add 02:00:00:00:00:01 dev link-a master dynamic")
        set_port(get_link("link-a").index, {PortOption.FLUSH: True})
        assert "02:00:00:00:00:01" not in _run("bridge fdb")

    call_in_new_namespace(check)


def test_underlay_mtu_follows_all_hops_of_the_best_default_route() -> None:
    def check() -> None:
        _run(
            f"{_PAIR}; ip link add link-c mtu 1280 up type bridge; ip route add default dev link-c table 510"
        )
        _run("ip route add default dev link-a metric 20")
        assert read_underlay_mtu() == 1400
        _run("ip route add default metric 10 nexthop dev link-a nexthop dev link-b")
        assert read_underlay_mtu() == 1300

    call_in_new_namespace(check)


@pytest.mark.parametrize("ip", ["10.0.0.2", "fd00::2"])
def test_only_resolved_neighbours_are_known(ip: str) -> None:
    def check() -> None:
        _run(f"{_PAIR}; ip neighbour add {ip} dev link-a nud incomplete")
        assert not is_neighbour_known(ip)
        _run(f"ip neighbour replace {ip} dev link-a lladdr 02:00:00:00:00:01")
        assert is_neighbour_known(ip)

    call_in_new_namespace(check)


def test_namespace_without_routes_has_the_default_mtu() -> None:
    assert call_in_new_namespace(read_underlay_mtu) == 1500
