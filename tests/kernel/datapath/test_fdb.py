"""Forwarding entries that the kernel removes when a container exits, or that other hosts withdraw."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial

import pytest

from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from tests.kernel.harness.programs import eventually
from tests.lab.helpers.isolation_probes import LINK_LOCAL_MACS, Namespace, probe_frames
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.fdb import (
    RemovedEntry,
    extend_fdb,
    forget_hosts,
    forget_learned,
    open_fdb_events,
    read_fdb,
    read_removed,
    reconcile_fdb,
)
from weave_cli.host.devices.vxlan import ensure_vxlan
from weave_cli.host.devices.vxlan_traffic import read_used_entries
from weave_cli.host.netlink.interfaces import is_running
from weave_cli.net.networks import AUTOMATIC, Network, derive_isolated_network
from weave_cli.net.overlays import FLOOD_MAC, FdbEntry, Forwarding

MAC = bytes.fromhex("020000000007")
OTHER_MAC = bytes.fromhex("020000000008")


@pytest.fixture
def host(underlay: Underlay) -> Host:
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge("7a:00:00:00:00:01", 1450))
    return host


@pytest.fixture
def events(host: Host) -> Iterator[socket.socket]:
    with ExitStack() as stack:
        sock = call_in(host.namespace, lambda: stack.enter_context(open_fdb_events()))
        sock.settimeout(5)
        yield sock


def next_removed(events: socket.socket) -> RemovedEntry:
    while True:
        if removed := read_removed(events.recv(1 << 16)):
            return removed[0]


def index_of(host: Host, device: str) -> int:
    return call_in(host.namespace, lambda: socket.if_nametoindex(device))


def test_entry_of_an_exited_container_is_reported(host: Host, events: socket.socket) -> None:
    container = host.container()
    port, bridge = index_of(host, "vethwl1"), index_of(host, "weave")
    mac = host.underlay.run_in(container, "cat /sys/class/net/eth0/address").strip()
    with udp_socket(container) as sender:
        sender.sendto(b"learn me", ("10.32.255.255", 5000))
    assert mac in host.run("bridge fdb show br weave")
    assert call_in(host.namespace, lambda: is_running(port))

    host.underlay.run_in(container, "ip link set eth0 down")

    assert next_removed(events) == RemovedEntry(bridge, port, bytes.fromhex(mac.replace(":", "")))
    assert not call_in(host.namespace, lambda: is_running(port))


def learn_from_two_peers(host: Host) -> None:
    host.run("ip link add vx type vxlan id 7 dstport 6784")
    host.run("ip link set vx master weave up")
    for mac, peer in ((MAC, "10.205.2.1"), (OTHER_MAC, "10.205.3.1")):
        host.run(f"bridge fdb add {mac.hex(':')} dev vx dst {peer} self dynamic")
        host.run(f"bridge fdb replace {mac.hex(':')} dev vx master dynamic")


def test_only_entries_learned_from_the_withdrawing_peer_are_removed(host: Host) -> None:
    learn_from_two_peers(host)
    withdrawn = frozenset((MAC, OTHER_MAC, bytes.fromhex("020000000009")))
    call_in(host.namespace, lambda: forget_learned(withdrawn, {"10.205.2.1"}, device="vx"))
    call_in(host.namespace, lambda: forget_learned(withdrawn, {"10.205.2.1"}, device="absent"))

    entries = host.run("bridge fdb show dev vx")
    assert MAC.hex(":") not in entries
    assert f"{OTHER_MAC.hex(':')} dst 10.205.3.1" in entries


def test_all_entries_learned_from_a_host_are_removed(host: Host) -> None:
    learn_from_two_peers(host)
    host.run("bridge fdb append 00:00:00:00:00:00 dev vx dst 10.205.2.1 self permanent")

    call_in(host.namespace, lambda: forget_hosts({"10.205.2.1"}, device="vx"))

    entries = host.run("bridge fdb show dev vx")
    assert MAC.hex(":") not in entries
    assert entries.count(OTHER_MAC.hex(":")) == 2
    assert "00:00:00:00:00:00 dst 10.205.2.1" in entries, "frames are still flooded to it"


def test_full_table_evicts_entries_for_a_new_host(host: Host) -> None:
    """A container can fill the table with forged addresses."""
    host.run("ip link add vx type vxlan id 7 dstport 6784 maxaddress 20")
    host.run("ip link set vx master weave up")
    for number in range(20):
        host.run(f"bridge fdb add 02:00:00:00:00:{number:02x} dev vx dst 10.205.2.1 self dynamic")
    wanted = Forwarding(
        entries=frozenset({FdbEntry("7a:00:00:00:00:09", "10.205.3.1"), FdbEntry(FLOOD_MAC, "10.205.3.1")}),
        carried=frozenset({"10.205.2.1", "10.205.3.1"}),
    )
    call_in(host.namespace, lambda: reconcile_fdb(wanted, device="vx"))
    present = call_in(host.namespace, lambda: read_fdb(device="vx"))
    assert {item.entry for item in present if item.is_ours} == wanted.entries


@pytest.mark.parametrize(
    "network", [AUTOMATIC, derive_isolated_network("shop")], ids=["automatic", "isolated"]
)
@pytest.mark.parametrize("ipv6", [False, True], ids=["ipv4", "ipv6"])
def test_vxlan_devices_drop_link_local_frames(underlay: Underlay, network: Network, ipv6: bool) -> None:
    near, far = underlay.host(), underlay.host()
    _, address = (host.add_ipv6() if ipv6 else host.address for host in (near, far))
    for host in (near, far):
        call_in(host.namespace, partial(ensure_bridge, f"7a:00:00:00:00:0{host.number}", 1430, network))
        create = partial(ensure_vxlan, f"0a:00:00:00:00:0{host.number}", 1430, 6784, network, ipv6=ipv6)
        device = call_in(host.namespace, create).name
    wanted = Forwarding(frozenset({FdbEntry(FLOOD_MAC, address)}))
    sender, receiver = Namespace.named(near.container(network.bridge)), Namespace.named(far.namespace)
    call_in(near.namespace, lambda: extend_fdb(wanted.entries, device))
    eventually(lambda: bool(probe_frames(sender, receiver, LINK_LOCAL_MACS[:1])), lambda: "no spanning tree")

    near.run(f"ip link set {device} down")
    near.run(f"ip link set {device} up")
    call_in(near.namespace, lambda: reconcile_fdb(wanted, device))
    assert probe_frames(sender, receiver, LINK_LOCAL_MACS[1:]) == set()
    # The router must not take these entries for paths to a host.
    used = call_in(near.namespace, lambda: read_used_entries(device, 0))
    assert {entry.address for entry in used} == {address}

    # Another program empties the table.
    for mac in (bytes(6), *LINK_LOCAL_MACS[1:]):
        near.run(f"bridge fdb del {mac.hex(':')} dev {device} self")
    call_in(near.namespace, lambda: reconcile_fdb(wanted, device))
    assert probe_frames(sender, receiver)
    assert probe_frames(sender, receiver, LINK_LOCAL_MACS[1:]) == set()
