"""Tables of frames for the filters of hubs and spokes."""

from __future__ import annotations

from socket import IPPROTO_FRAGMENT, IPPROTO_HOPOPTS, IPPROTO_IGMP

import pytest

from tests.fakes.frames import (
    BROADCAST,
    SYN,
    UDP,
    Payload,
    advertisement,
    arp,
    check_filter,
    ethernet,
    extension,
    icmp6,
    ipv4,
    ipv6,
    solicitation,
    tcp,
    vlan,
)
from weave_cli.host.devices.frame_rules import DROP, PASS
from weave_cli.host.devices.role_filters import (
    Identity,
    make_filter_from_spoke,
    make_filter_to_hub,
    make_filter_to_spoke,
)
from weave_cli.net.addresses import parse_any_address

APP_MAC = "ec:11:22:33:00:09"
APP = "10.40.0.9"
APP6 = "fd00:1::9"
APP_LINK_LOCAL = "fe80::ee11:22ff:fe33:9"
OTHER_MAC = "ec:11:22:33:00:08"
OTHER = "10.40.0.8"
OTHER6 = "fd00:1::8"
HUB_MAC = "ee:11:22:33:00:09"
HUB = "10.40.0.1"
HUB6 = "fd00:1::1"

APP_IDENTITY = Identity(0xEC1122330009, (parse_any_address(APP),), (parse_any_address(APP6),))
HUB_IDENTITY = Identity(0xEE1122330009, (parse_any_address(HUB),), (parse_any_address(HUB6),))


def sent(packet: bytes) -> bytes:
    return ethernet(packet, APP_MAC, HUB_MAC)


def on_link(payload: Payload, source: str = APP6) -> bytes:
    return sent(ipv6(source, HUB6, payload, ttl=255))


def igmp(kind: int) -> Payload:
    return IPPROTO_IGMP, bytes([kind]) + bytes(11)


def mld(payload: Payload) -> bytes:
    return sent(ipv6(APP_LINK_LOCAL, "ff02::1", extension(IPPROTO_HOPOPTS, payload), ttl=1))


FROM_SPOKE = {
    "IPv4": (sent(ipv4(APP, HUB)), PASS),
    "a hub's MAC address": (ethernet(ipv4(APP, OTHER), HUB_MAC, OTHER_MAC), DROP),
    "another spoke's MAC address": (ethernet(ipv4(APP, HUB), OTHER_MAC, HUB_MAC), DROP),
    "another source": (sent(ipv4(OTHER, HUB)), DROP),
    "second VLAN tag": (sent(vlan(0, ipv4(APP, HUB))), DROP),
    "another protocol": (sent(bytes.fromhex("88b5") + bytes(46)), DROP),
    "ARP": (sent(arp(APP_MAC, APP, HUB)), PASS),
    "ARP for another address": (sent(arp(APP_MAC, OTHER, HUB)), DROP),
    "ARP with another MAC address": (sent(arp(OTHER_MAC, APP, HUB)), DROP),
    "ARP in another format": (sent(arp(APP_MAC, APP, HUB, hardware=6)), DROP),
    "IPv6": (sent(ipv6(APP6, HUB6)), PASS),
    "IPv6 fragment": (sent(ipv6(APP6, HUB6, extension(IPPROTO_FRAGMENT, icmp6(128)))), PASS),
    "another IPv6 source": (sent(ipv6(OTHER6, HUB6)), DROP),
    "TCP with hop limit 255": (on_link(tcp(SYN)), PASS),
    "ping with hop limit 255": (on_link(icmp6(128)), PASS),
    "fragmented multicast DNS": (on_link(extension(IPPROTO_FRAGMENT, UDP)), PASS),
    "solicitation": (on_link(solicitation(HUB6, APP_MAC)), PASS),
    "neighbour probe": (on_link(solicitation(HUB6, APP_MAC), APP_LINK_LOCAL), PASS),
    "another link-local source": (on_link(solicitation(HUB6, APP_MAC), "fe80::8"), DROP),
    "duplicate address detection": (on_link(solicitation(HUB6), "::"), DROP),
    "solicitation with another MAC address": (on_link(solicitation(HUB6, OTHER_MAC)), DROP),
    "advertisement": (on_link(advertisement(APP6, APP_MAC)), PASS),
    "advertisement without option": (on_link(advertisement(APP6)), PASS),
    "link-local advertisement": (on_link(advertisement(APP_LINK_LOCAL), APP_LINK_LOCAL), PASS),
    "advertisement for another address": (on_link(advertisement(OTHER6, APP_MAC)), DROP),
    "advertisement with another MAC address": (on_link(advertisement(APP6, OTHER_MAC)), DROP),
    "advertisement with two options": (on_link(advertisement(APP6, APP_MAC, OTHER_MAC)), DROP),
    "advertisement after options": (on_link(extension(IPPROTO_HOPOPTS, advertisement(OTHER6))), DROP),
    "fragmented advertisement": (on_link(extension(IPPROTO_FRAGMENT, advertisement(OTHER6))), DROP),
    "router solicitation": (on_link(icmp6(133), APP_LINK_LOCAL), DROP),
    "router advertisement": (on_link(icmp6(134), APP_LINK_LOCAL), DROP),
    "IGMP report": (sent(ipv4(APP, "224.0.0.22", igmp(0x22), options=bytes(4))), PASS),
    "IGMP query": (sent(ipv4(APP, "224.0.0.1", igmp(0x11), options=bytes(4))), DROP),
    "IGMP query without router alert": (sent(ipv4(APP, "224.0.0.1", igmp(0x11))), DROP),
    "MLD report": (mld(icmp6(143)), PASS),
    "MLD query": (mld(icmp6(130)), DROP),
    "MLD query after another header": (mld(extension(IPPROTO_HOPOPTS, icmp6(130))), DROP),
    "redirect": (on_link(icmp6(137), APP_LINK_LOCAL), DROP),
}

TO_SPOKE = {
    "from a hub": (ethernet(ipv4(HUB, APP), HUB_MAC, APP_MAC), PASS),
    "a hub's broadcast": (ethernet(arp(HUB_MAC, HUB, APP), HUB_MAC, BROADCAST), PASS),
    "a hub's multicast": (ethernet(ipv6(HUB6, "ff02::1"), HUB_MAC, "33:33:00:00:00:01"), PASS),
    "flooded, for another spoke": (ethernet(ipv4(HUB, OTHER), HUB_MAC, OTHER_MAC), DROP),
    "from a spoke": (ethernet(ipv4(OTHER, APP), OTHER_MAC, APP_MAC), DROP),
    "IPv6 from a spoke": (ethernet(ipv6(OTHER6, APP6), OTHER_MAC, APP_MAC), DROP),
    "a spoke's broadcast": (ethernet(arp(OTHER_MAC, OTHER, APP), OTHER_MAC, BROADCAST), DROP),
}

TO_HUB = {
    "IPv4": (sent(ipv4(APP, HUB)), PASS),
    "IPv6": (sent(ipv6(APP6, HUB6)), PASS),
    "link-local": (sent(ipv6(APP6, "fe80::1")), PASS),
    "ARP": (sent(arp(APP_MAC, APP, HUB)), PASS),
    "broadcast": (ethernet(ipv4(APP, "10.40.0.255"), APP_MAC, BROADCAST), PASS),
    "to be routed": (sent(ipv4(APP, OTHER)), DROP),
    "IPv6 to be routed": (sent(ipv6(APP6, OTHER6)), DROP),
    "options, such as a source route": (sent(ipv4(APP, HUB, options=bytes(8))), DROP),
    "to be routed for another hub": (ethernet(ipv4("10.40.0.2", "192.0.2.1"), to=HUB_MAC), PASS),
}


@pytest.mark.parametrize("case", FROM_SPOKE)
def test_frames_from_a_spoke(case: str) -> None:
    check_filter(make_filter_from_spoke(APP_IDENTITY), *FROM_SPOKE[case])


@pytest.mark.parametrize("case", TO_SPOKE)
def test_frames_to_a_spoke(case: str) -> None:
    check_filter(make_filter_to_spoke(APP_IDENTITY), *TO_SPOKE[case])


@pytest.mark.parametrize("case", TO_HUB)
def test_frames_to_a_hub(case: str) -> None:
    check_filter(make_filter_to_hub(HUB_IDENTITY), *TO_HUB[case])


def test_a_container_without_an_ipv6_address_gets_only_ipv4() -> None:
    from_spoke = make_filter_from_spoke(APP_IDENTITY._replace(addresses6=()))
    to_hub = make_filter_to_hub(HUB_IDENTITY._replace(addresses6=()))
    for rules in (from_spoke, to_hub):
        check_filter(rules, sent(ipv4(APP, HUB)), PASS)
        check_filter(rules, sent(ipv6(APP_LINK_LOCAL, HUB6)), DROP)
