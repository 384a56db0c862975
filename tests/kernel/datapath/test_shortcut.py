"""The shortcut around the bridge: frames take it, and go wherever the bridge would have sent them."""

from __future__ import annotations

import asyncio
import errno
import socket
import struct
import subprocess
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.kernel.harness.datapath_traffic import exchange, stream
from tests.kernel.harness.namespaces import Host, Underlay, call_in, packet_socket
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router, wait_for_overlays
from tests.kernel.harness.shortcuts import count_redirected, pings, read_report, wait_for_shortcut
from weave_cli.host.changes import receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.netlink.links import get_link, pack_mac
from weave_cli.router.datapath.shortcut import flows, sampling

MAC = "02:00:00:00:00:99"
MOVING = "10.32.9.9"
SOL_PACKET, PACKET_ADD_MEMBERSHIP, PACKET_MR_PROMISC = 263, 1, 1


def has_filters(host: Host, *ports: str) -> bool:
    return any("u32" in host.run(f"tc filter show dev {port} ingress") for port in ports)


def start_moving_container(host: Host, name: str) -> str:
    """Start a container with the fixed MAC and IP address. It does not announce itself."""
    namespace = host.underlay.namespace(name)
    call_in(host.namespace, lambda: create_endpoint_veth(f"vethwl{name}", "guest", mac=MAC))
    host.run(f"ip link set guest netns {namespace} name eth0")
    host.underlay.run_in(namespace, f"ip addr add {MOVING}/16 dev eth0")
    host.underlay.run_in(namespace, "ip link set eth0 up")
    return namespace


@pytest.mark.guarantees("your own rules also hold")
def test_frames_take_the_shortcut_only_where_the_bridge_would_send_them(
    router: Callable[..., Router],
) -> None:
    one, two = router(), router()
    host = one.host
    host.run("sysctl -qw net.bridge.bridge-nf-call-iptables=1")
    host.run("iptables -t mangle -A FORWARD -i eth0 -o weave -j DROP")  # as in security.md; no obstacle
    one.start()
    two.start(host.address)
    client, server = host.container(), start_moving_container(two.host, "a")
    wait_for_shortcut(one, client, MOVING)
    wait_for_shortcut(two, server, "10.32.1.1", "vethwla")
    eventually(
        lambda: read_report(one)["Shortcut"] == {"Enabled": True, "Flows": 2, "Obstacles": []}, one.log
    )
    exchange(client, server, MOVING)
    before = count_redirected(host, "vethwl1")
    with stream(client, server, MOVING) as connection:
        connection.wait_for_progress()
    assert count_redirected(host, "vethwl1") > before + 5

    # An operator's filter on the port comes first.
    drop_all = ["bpf", "direct-action", "bytecode", "1,6 0 0 2"]
    subprocess.run(
        ["tc", "-n", host.namespace, *"filter add dev vethwl1 ingress pref 9".split(), *drop_all], check=True
    )
    assert has_filters(host, "vethwl1") and not pings(client, MOVING)
    host.run("tc filter del dev vethwl1 ingress pref 9")

    # Rules and settings that only the bridge applies end the shortcut, without waiting for traffic.
    rule = f"FORWARD -d {MOVING}/32 -j DROP"
    host.run(f"iptables -t mangle -A {rule}")
    eventually(lambda: not has_filters(host, "vethwl1", "weave-vxlan"), one.log)
    assert not pings(client, MOVING)
    assert read_report(one)["Shortcut"]["Obstacles"][0]["Detail"].endswith(f"-t mangle -A {rule}")
    host.run(f"iptables -t mangle -D {rule}")
    wait_for_shortcut(one, client, MOVING)
    host.run("bridge link set dev vethwl1 isolated on")
    eventually(lambda: not has_filters(host, "vethwl1", "weave-vxlan"), one.log)
    assert not pings(client, MOVING)
    host.run("bridge link set dev vethwl1 isolated off")
    wait_for_shortcut(one, client, MOVING)

    # A capture on the bridge, opened as tcpdump does, sees both directions.
    with packet_socket(host.namespace, "weave") as capture:
        bridge = call_in(host.namespace, lambda: get_link("weave").index)
        capture.setsockopt(SOL_PACKET, PACKET_ADD_MEMBERSHIP, struct.pack("iH10x", bridge, PACKET_MR_PROMISC))
        eventually(lambda: not has_filters(host, "vethwl1", "weave-vxlan"), one.log)
        eventually(lambda: pings(client, MOVING) and read_report(one)["Shortcut"]["Obstacles"], one.log)
        assert read_report(one)["Shortcut"]["Obstacles"][0]["Code"] == "captured"
        sources = {socket.inet_aton(MOVING), socket.inet_aton("10.32.1.1")}
        while sources:
            sources.discard(capture.recv(100)[26:30])
    wait_for_shortcut(one, client, MOVING)

    # The address moves here and back while both ports stay up, as a floating MAC address does.
    here = start_moving_container(host, "b")
    assert pings(here, "10.32.1.1") or pings(here, "10.32.1.1")
    exchange(client, here, MOVING)
    assert not has_filters(host, "vethwl1")
    host.run("ip link del vethwlb")
    wait_for_shortcut(one, client, MOVING)

    # A killed router leaves its filters. They must not hide a container that starts meanwhile.
    one.kill()
    assert pings(client, MOVING) and has_filters(host, "vethwl1")
    two.host.run("ip link del vethwla")
    exchange(client, start_moving_container(host, "c"), MOVING)
    host.run("ip link del vethwlc")
    server = start_moving_container(two.host, "d")
    one.start(two.host.address)
    wait_for_shortcut(one, client, MOVING)

    one.kill()
    one.start("--no-shortcut", two.host.address)
    eventually(lambda: not has_filters(host, "vethwl1", "weave-vxlan"), one.log)
    wait_for_shortcut(two, server, "10.32.1.1", "vethwld")
    assert read_report(one)["Shortcut"] == {"Enabled": False, "Flows": 0, "Obstacles": []}

    # The path changes to sleeve and back.
    host.block_udp(6784)
    eventually(lambda: not has_filters(two.host, "vethwld") and pings(server, "10.32.1.1"), two.log)
    wait_for_overlays(one, ["sleeve"])
    host.unblock_udp(6784)
    for here in (one, two):  # each end returns by itself, and sleeve would end with the router below
        wait_for_overlays(here, ["vxlan"])
    wait_for_shortcut(two, server, "10.32.1.1", "vethwld")

    assert two.stop() == 0
    assert not has_filters(two.host, "vethwld", "weave-vxlan") and pings(client, MOVING)
    assert "ERRO" not in one.log() + two.log()


def test_the_shortcut_runs_only_while_the_host_filters_bridges(router: Callable[..., Router]) -> None:
    one, two = router(), router()
    host = one.host
    unneeded = {"Enabled": True, "Flows": 0, "Obstacles": [], "IsUnneeded": True}

    def set_filtering(value: int) -> None:
        for program in ("iptables", "ip6tables"):
            host.run(f"sysctl -qw net.bridge.bridge-nf-call-{program}={value}")

    set_filtering(0)
    one.start()
    two.start(host.address)
    client, _ = host.container(), two.host.container()
    # The other host filters bridges, and has seen the same frames.
    wait_for_shortcut(two, client, "10.32.2.1")
    assert not has_filters(host, "vethwl1", "weave-vxlan")
    assert read_report(one)["Shortcut"] == unneeded

    # A sysctl causes no event, so the router polls it.
    set_filtering(1)
    eventually(lambda: pings(client, "10.32.2.1") and has_filters(host, "vethwl1"), one.log, 90)
    set_filtering(0)
    eventually(lambda: read_report(one)["Shortcut"] == unneeded, one.log, 90)
    assert not has_filters(host, "vethwl1", "weave-vxlan") and pings(client, "10.32.2.1")
    assert "ERRO" not in one.log()


def test_packets_that_stay_on_the_bridge_and_expiry(
    underlay: Underlay, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One host, on which a second container's port stands in for the VXLAN device."""
    host = underlay.host()
    host.run("ip link add weave up mtu 1450 type bridge")
    sender, receiver = host.container(), host.container()
    for number, container in enumerate((sender, receiver), 1):
        underlay.run_in(container, f"ip addr add fd00::{number}/64 dev eth0 nodad")
    assert pings(sender, "10.32.1.2") and pings(sender, "fd00::2")
    macs = b"".join(pack_mac(call_in(name, lambda: get_link("eth0").mac)) for name in (receiver, sender))
    uplink, cache = call_in(host.namespace, lambda: get_link("vethwl2").index), flows.FlowCache()
    unknown = bytes.fromhex("020000000001")
    assert call_in(host.namespace, lambda: cache.add(uplink, [unknown + macs[6:], macs[:6] + unknown, macs]))
    assert len(cache) == 1

    def is_redirected(address: str, size: int) -> bool:
        before = count_redirected(host, "vethwl1")
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with call_in(sender, lambda: socket.socket(family, socket.SOCK_DGRAM)) as sock:
            sock.sendto(bytes(size), (address, 9))
        return count_redirected(host, "vethwl1") > before

    for address in ("10.32.1.2", "fd00::2"):
        assert [is_redirected(address, size) for size in (1, 1350, 1500)] == [True, True, False], address

    def survives(command: str) -> bool:
        with ExitStack() as stack:
            events = call_in(host.namespace, lambda: stack.enter_context(open_device_events()))
            host.run(command)
            datagrams = receive_pending(events)
        assert datagrams
        call_in(host.namespace, lambda: cache.invalidate(datagrams))
        return has_filters(host, "vethwl1")

    # Link events end the shortcut only if they change something that it depends on.
    assert survives("bridge link set dev vethwl1 state 3")  # as when the forward delay has passed
    assert survives("ip link set weave alias changed")
    for command, changed, original in (
        ("bridge link set dev vethwl1 isolated", "on", "off"),
        ("bridge link set dev vethwl1 state", 0, 3),
        ("ip link set weave promisc", "on", "off"),
        ("ip link set vethwl2 mtu", 1400, 1450),
    ):
        assert not survives(f"{command} {changed}"), command
        host.run(f"{command} {original}")
        assert call_in(host.namespace, lambda: cache.add(uplink, [macs])), command

    # Once the flow has expired, the bridge sees its source again.
    host.run(f"bridge fdb del {macs[6:].hex(':')} dev vethwl1 master")
    assert call_in(host.namespace, lambda: cache.expire(uplink))
    monkeypatch.setattr(flows, "LIFETIME_S", 0)
    assert not call_in(host.namespace, lambda: cache.expire(uplink))
    assert not has_filters(host, "vethwl1") and pings(sender, "10.32.1.2")
    assert macs[6:].hex(":") in host.run("bridge fdb show dev vethwl1")


def test_a_sample_finds_all_new_flows_among_busier_ones(
    underlay: Underlay, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = underlay.host()
    macs = [
        struct.pack("!HIHI", 0x200, number // 30, 0x200, 0xC0A80000 + number % 30) for number in range(700)
    ]
    known, new = macs[:600], macs[600:]
    # The known flows alone would overflow the socket's queue.
    frames = [flow + b"\x08\x00" + bytes(1400) for flow in (*known * 10, *new)]
    frames[:0] = b"\xff" * 12 + b"\x08\x00" + bytes(46), b"\2" * 12 + b"\x08\x06" + bytes(46)
    monkeypatch.setattr(sampling, "_QUIET_S", 1)
    monkeypatch.setattr(sampling, "_LIMIT_S", 60)

    async def sample(excluded: list[bytes]) -> set[bytes]:
        task = asyncio.create_task(sampling.find_new_flows("eth0", excluded, None))
        with packet_socket(host.namespace) as sender:
            while not task.done():
                for frame in frames:
                    sender.send(frame)
                await asyncio.sleep(0.1)
        return task.result()

    assert call_in(host.namespace, lambda: asyncio.run(sample(known))) == set(new)

    def refuse(*_: object) -> None:
        raise OSError(errno.ENOMEM, "no memory for the filter")

    monkeypatch.setattr(sampling, "attach_filter", refuse)
    assert call_in(host.namespace, lambda: asyncio.run(sample(known[10:]))) == set(known[:10])
