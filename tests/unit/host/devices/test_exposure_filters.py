"""Tables of frames for the filters of an exposed host."""

from __future__ import annotations

from socket import IPPROTO_FRAGMENT

import pytest

from tests.fakes.frames import (
    ACK,
    RST,
    SYN,
    advertisement,
    arp,
    check_filter,
    ethernet,
    extension,
    icmp,
    icmp6,
    ipv4,
    ipv6,
    run_filter,
    solicitation,
    tcp,
    vlan,
)
from weave_cli.host.devices.exposure_filters import DROP_ALL, TO_NETWORK, make_host_filter
from weave_cli.host.devices.frame_rules import DROP, PASS
from weave_cli.net.addresses import parse_any_cidr
from weave_cli.net.networks import ADMITTED_MARK

HOST = "10.40.2.1"
HOST6 = "fd00:1::1"
APP = "10.40.3.9"
APP6 = "fd00:1::9"
CIDR = parse_any_cidr(f"{HOST}/23")
CIDR6 = parse_any_cidr(f"{HOST6}/72")

FROM_HOST = {
    "own packet": (ipv4(HOST, APP, ttl=255), PASS),
    "routed packet": (ipv4(HOST, APP, ttl=254), DROP),
    "own IPv6 packet": (ipv6(HOST6, APP6, ttl=255), PASS),
    "routed IPv6 packet": (ipv6(HOST6, APP6, ttl=254), DROP),
    "listener report": (ipv6("fe80::1", "ff02::16", ttl=1), PASS),
    "routed multicast": (ipv6(HOST6, "ff05::16", ttl=1), DROP),
    "ARP": (arp("02:00:00:00:00:01", HOST, APP), PASS),
    "second VLAN tag": (vlan(0, ipv4(HOST, APP, ttl=255)), DROP),
}

#: The verdicts on an ordinary network, and on an internal one.
TO_HOST = {
    "ARP": (arp("02:00:00:00:00:01", APP, HOST), PASS, PASS),
    "second VLAN tag": (vlan(0, ipv4(APP, HOST)), DROP, DROP),
    "UDP": (ipv4(APP, HOST), PASS, DROP),
    "new connection": (ipv4(APP, HOST, tcp(SYN)), PASS, DROP),
    "accepted connection": (ipv4(APP, HOST, tcp(SYN | ACK)), PASS, PASS),
    "refused connection": (ipv4(APP, HOST, tcp(RST)), PASS, PASS),
    "don't fragment": (ipv4(APP, HOST, tcp(ACK), fragment=0x4000), PASS, PASS),
    "first fragment": (ipv4(APP, HOST, tcp(ACK), fragment=0x2000), PASS, DROP),
    "last fragment": (ipv4(APP, HOST, tcp(ACK), fragment=1), PASS, DROP),
    "echo request": (ipv4(APP, HOST, icmp(8)), PASS, DROP),
    "echo reply": (ipv4(APP, HOST, icmp(0)), PASS, PASS),
    "port unreachable": (ipv4(APP, HOST, icmp(3, 3)), PASS, PASS),
    "options": (ipv4(APP, HOST, tcp(ACK), options=bytes(4)), DROP, DROP),
    "source in the next subnet": (ipv4("10.40.4.9", HOST, tcp(ACK)), DROP, DROP),
    "other destination": (ipv4(APP, "10.40.2.2", tcp(ACK)), DROP, DROP),
    "IPv6 UDP": (ipv6(APP6, HOST6), PASS, DROP),
    "IPv6 new connection": (ipv6(APP6, HOST6, tcp(SYN)), PASS, DROP),
    "IPv6 accepted connection": (ipv6(APP6, HOST6, tcp(SYN | ACK)), PASS, PASS),
    "IPv6 fragment": (ipv6(APP6, HOST6, extension(IPPROTO_FRAGMENT, tcp(ACK))), PASS, DROP),
    "IPv6 echo request": (ipv6(APP6, HOST6, icmp6(128)), PASS, DROP),
    "IPv6 echo reply": (ipv6(APP6, HOST6, icmp6(129)), PASS, PASS),
    "IPv6 unreachable": (ipv6(APP6, HOST6, icmp6(1)), PASS, PASS),
    "IPv6 source at the end of the subnet": (ipv6("fd00:1:0:0:ff::9", HOST6, tcp(ACK)), PASS, PASS),
    "IPv6 source in the next subnet": (ipv6("fd00:1:0:0:100::9", HOST6, tcp(ACK)), DROP, DROP),
    "IPv6 other destination": (ipv6(APP6, "fd00:1::2", tcp(ACK)), DROP, DROP),
    "solicitation": (ipv6(APP6, "ff02::1:ff00:1", solicitation(HOST6)), PASS, PASS),
    "neighbour probe": (ipv6("fe80::9", HOST6, solicitation(HOST6)), PASS, PASS),
    "advertisement": (ipv6(APP6, HOST6, advertisement(APP6)), PASS, PASS),
    "router advertisement": (ipv6("fe80::9", "ff02::1", icmp6(134)), DROP, DROP),
    "link-local source": (ipv6("fe80::9", HOST6), DROP, DROP),
    "link-local destination": (ipv6(APP6, "fe80::1"), DROP, DROP),
}


@pytest.mark.parametrize("case", FROM_HOST)
def test_frames_from_the_host(case: str) -> None:
    packet, verdict = FROM_HOST[case]
    check_filter(TO_NETWORK, ethernet(packet), verdict)


def test_only_the_mark_of_the_firewall_admits_a_routed_packet() -> None:
    frame = ethernet(ipv4("192.0.2.7", APP))
    assert run_filter(TO_NETWORK, frame, mark=ADMITTED_MARK) is PASS
    assert run_filter(TO_NETWORK, frame, mark=0x4000) is DROP


@pytest.mark.parametrize("case", TO_HOST)
def test_frames_to_the_host(case: str) -> None:
    packet, verdict, internal_verdict = TO_HOST[case]
    check_filter(make_host_filter(CIDR, CIDR6, is_internal=False), ethernet(packet), verdict)
    check_filter(make_host_filter(CIDR, CIDR6, is_internal=True), ethernet(packet), internal_verdict)
    assert run_filter(DROP_ALL, ethernet(packet)) is DROP


def test_a_network_without_ipv6_passes_none() -> None:
    rules = make_host_filter(CIDR, None, is_internal=False)
    check_filter(rules, ethernet(ipv4(APP, HOST)), PASS)
    check_filter(rules, ethernet(ipv6(APP6, "ff02::1", solicitation(HOST6))), DROP)
