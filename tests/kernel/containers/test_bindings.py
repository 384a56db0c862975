"""The router announces only the addresses that weave has given to an interface, while it has them."""

from __future__ import annotations

import asyncio
from contextlib import closing

from tests.kernel.harness.namespaces import Host, Underlay, call_in, packet_socket
from weave_cli.host.changes import receive_pending
from weave_cli.host.devices.arp import UplinkAnnouncer
from weave_cli.host.devices.bindings import (
    is_current,
    list_bindings,
    open_binding_events,
    read_rebound,
    record_bindings,
)
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.netlink.links import pack_mac
from weave_cli.host.network import HostNetworkConfig
from weave_cli.net.addresses import format_address, parse_any_address, parse_cidr
from weave_cli.net.networks import AUTOMATIC
from weave_cli.router.datapath.announcer import Announcer
from weave_cli.router.datapath.host_upkeep import HostUpkeep

BRIDGE_MAC = "7a:00:00:00:00:01"
MAC = "02:00:00:00:00:07"


def list_current(host: Host) -> set[tuple[str, str, int]]:
    bindings = call_in(host.namespace, lambda: list(filter(is_current, list_bindings())))
    return {(format_address(binding.address), binding.mac, binding.network.vni) for binding in bindings}


def list_rebound(host, make_events):
    """The addresses of the devices that the events name."""
    indices = set().union(*map(read_rebound, call_in(host.namespace, make_events)))
    bindings = call_in(host.namespace, lambda: list_bindings(indices))
    return {format_address(binding.address) for binding in bindings}


def test_a_container_has_the_recorded_addresses_that_are_on_its_interface(underlay: Underlay) -> None:
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(BRIDGE_MAC, 1450))
    container = host.container()
    for command in (f"link set eth0 address {MAC}", "addr add 10.9.0.7/24 dev eth0"):
        underlay.run_in(container, f"ip {command}")
    underlay.run_in(container, "ip addr add fd00::7/64 dev eth0 nodad")
    host.run("ip link set vethwl1 alias mine")
    assert list_current(host) == set()

    def record() -> list[bytes]:
        with open_binding_events() as events:
            record_bindings("vethwl1", MAC, map(parse_any_address, ("10.9.0.7", "fd00::7", "10.9.0.8")))
            return receive_pending(events)

    assert list_rebound(host, record) == {"10.9.0.7", "fd00::7", "10.9.0.8"}
    assert list_current(host) == {("10.9.0.7", MAC, AUTOMATIC.vni), ("fd00::7", MAC, AUTOMATIC.vni)}
    underlay.run_in(container, "ip link set eth0 address 02:00:00:00:00:08")
    assert list_current(host) == set()


def test_an_exposed_host_has_the_addresses_of_its_own_interfaces(underlay: Underlay) -> None:
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(BRIDGE_MAC, 1450))
    host.run(f"ip link add weaveex-00002a address {MAC} type veth peer name weavexp-00002a")

    def expose() -> list[bytes]:
        with open_binding_events() as events:
            host.run("ip addr add 10.9.0.1/24 dev weave")
            return receive_pending(events)

    assert list_rebound(host, expose) == {"10.9.0.1"}
    host.run("ip addr add 10.8.0.1/24 dev weaveex-00002a")
    assert list_current(host) == {("10.9.0.1", BRIDGE_MAC, AUTOMATIC.vni), ("10.8.0.1", MAC, 0x2A)}


def test_a_container_that_starts_right_after_lost_events_is_announced(underlay: Underlay) -> None:
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(BRIDGE_MAC, 1450))
    host.container()
    first, last = map(parse_any_address, ("10.9.0.7", "10.9.0.8"))

    async def start_many() -> None:
        readings = asyncio.Queue[set[int]]()
        announcer = Announcer(asyncio.get_running_loop().time)
        announcer._schedule.set_bindings = lambda found, _: readings.put_nowait({b.address for b in found})
        announcer.start()
        await readings.get()
        record_bindings("vethwl1", MAC, ())
        await asyncio.sleep(0.1)  # the socket is to overflow while the router collects events
        for _ in range(1000):
            record_bindings("vethwl1", MAC, (first,))
        assert await readings.get() == {first}
        host.container()
        record_bindings("vethwl2", MAC, (last,))
        async with asyncio.timeout(10):
            while await readings.get() != {first, last}:
                pass
        announcer.stop()

    call_in(host.namespace, lambda: asyncio.run(start_many()))


def test_announcements_of_both_families_leave_through_the_uplinks_that_exist(underlay: Underlay) -> None:
    host = underlay.host()
    other = underlay.host()
    host.run(f"ip link add uplink up type vxlan id 7 remote {other.address} dstport 6784")
    other.run("ip link add uplink up type vxlan id 7 dstport 6784")
    with (
        packet_socket(other.namespace, "uplink") as far,
        closing(call_in(host.namespace, UplinkAnnouncer)) as announcer,
    ):
        for text, ethertype in (("10.9.0.7", b"\x08\x06"), ("fd00::7", b"\x86\xdd")):
            announcer.send(MAC, parse_any_address(text), ("absent", "uplink"))
            frame = next(frame for frame in iter(lambda: far.recv(200), b"") if frame[6:12] == pack_mac(MAC))
            assert frame[12:14] == ethertype


def test_the_router_takes_over_a_moved_exposed_address_but_not_a_shared_one(underlay: Underlay) -> None:
    shared = ("192.168.99.1", "fd00::ea7e:c0a8:6301")
    moved = ("192.168.99.2", "fd00::ea7e:c0a8:6302")
    other_mac = "7a:00:00:00:00:02"
    host = underlay.host()
    other = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(BRIDGE_MAC, 1450))
    call_in(other.namespace, lambda: ensure_bridge(other_mac, 1450))
    for near, far, exposed in ((host, other, (shared, moved)), (other, host, (shared,))):
        vxlan = f"type vxlan id 7 remote {far.address} dstport 6784"
        near.run(f"ip link add {AUTOMATIC.uplinks[0]} master weave up {vxlan}")
        for ipv4, ipv6 in exposed:
            near.run(f"ip addr add {ipv4}/24 dev weave")
            near.run(f"ip addr add {ipv6}/64 dev weave nodad")
    client = other.container()
    for address in (*shared, *moved):
        underlay.run_in(client, f"ip neigh replace {address} lladdr {other_mac} dev eth0 nud stale")

    def list_taken_over() -> set[str]:
        rows = underlay.run_in(client, "ip neigh").splitlines()
        return {row.split()[0] for row in rows if BRIDGE_MAC in row}

    async def announce() -> None:
        announcer = Announcer(asyncio.get_running_loop().time)
        announcer.set_routed(frozenset({2}))
        announcer.start()
        async with asyncio.timeout(30):
            while not list_taken_over() >= set(moved):  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        await asyncio.sleep(1)  # one more round
        announcer.stop()

    call_in(host.namespace, lambda: asyncio.run(announce()))
    assert list_taken_over() == set(moved)


def test_an_address_is_announced_when_it_is_exposed_but_not_when_it_is_restored(underlay: Underlay) -> None:
    restored, new = (Exposure(parse_cidr(f"192.168.99.{last}/24")) for last in (1, 2))
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge(BRIDGE_MAC, 1450))
    client = host.container()
    for address in ("192.168.99.1", "192.168.99.2"):
        underlay.run_in(client, f"ip neigh replace {address} lladdr 7a:00:00:00:00:02 dev eth0 nud stale")

    async def boot_and_expose() -> None:
        upkeep = HostUpkeep(
            HostNetworkConfig(
                bridge_mac=BRIDGE_MAC, vxlan_mac=MAC, udp_port=6784, mtu=1450, firewall=FirewallFacts()
            )
        )
        await upkeep.set_exposures((restored,))
        await upkeep.prepare()
        await upkeep.set_exposures((restored, new))

    call_in(host.namespace, lambda: asyncio.run(boot_and_expose()))
    rows = underlay.run_in(client, "ip neigh").splitlines()
    assert [row.split()[0] for row in rows if BRIDGE_MAC in row] == ["192.168.99.2"]
