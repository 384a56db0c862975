"""A table of frames for the filter that every container's bridge port has."""

from __future__ import annotations

from socket import IPPROTO_DSTOPTS, IPPROTO_FRAGMENT, IPPROTO_HOPOPTS

import pytest

from tests.fakes.frames import (
    UDP,
    Payload,
    advertisement,
    check_filter,
    ethernet,
    extension,
    icmp6,
    ipv4,
    ipv6,
    vlan,
)
from weave_cli.host.devices.frame_rules import DROP, PASS
from weave_cli.host.devices.port_filter import NO_ADVERTISEMENTS, NO_LINK_LOCAL_FRAMES

PACKET = ipv4("10.32.0.1", "10.32.0.2")


def to_all_nodes(payload: Payload, *, source: str = "fe80::1", ttl: int = 255) -> bytes:
    return ethernet(ipv6(source, "ff02::1", payload, ttl=ttl))


FRAMES = {
    "IPv4": (ethernet(PACKET), PASS),
    "spanning tree": (ethernet(PACKET, to="01:80:c2:00:00:00"), PASS),
    "first link-local address": (ethernet(PACKET, to="01:80:c2:00:00:01"), DROP),
    "last link-local address": (ethernet(PACKET, to="01:80:c2:00:00:0f"), DROP),
    "next multicast address": (ethernet(PACKET, to="01:80:c2:00:00:10"), PASS),
    "second tag": (ethernet(vlan(5, PACKET)), PASS),
    "second tag with only a priority": (ethernet(vlan(0xE000, PACKET)), DROP),
    "router advertisement": (to_all_nodes(icmp6(134)), DROP),
    "unusual link-local source": (to_all_nodes(icmp6(134), source="febf::1"), DROP),
    "advertisement after options": (to_all_nodes(extension(IPPROTO_DSTOPTS, icmp6(134))), DROP),
    "fragmented advertisement": (to_all_nodes(extension(IPPROTO_FRAGMENT, icmp6(134))), DROP),
    "fragmented multicast DNS": (to_all_nodes(extension(IPPROTO_FRAGMENT, UDP)), PASS),
    "listener report": (to_all_nodes(extension(IPPROTO_HOPOPTS, icmp6(143)), ttl=1), PASS),
    "neighbour advertisement": (to_all_nodes(advertisement("fe80::1")), PASS),
}


@pytest.mark.parametrize("case", FRAMES)
def test_frames_to_a_container(case: str) -> None:
    check_filter((*NO_LINK_LOCAL_FRAMES, *NO_ADVERTISEMENTS), *FRAMES[case])
