"""Do two endpoints on the weave bridge reach each other? Tried with a packet, as containers send them."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Final

from weave_cli.addresses import Cidr, format_address
from weave_cli.contracts.firewall_advice import BridgeTrial
from weave_cli.host.netlink import add_address, changing, explained, get_link, open_netlink
from weave_cli.host.netns import call_in_opened, open_new_namespace
from weave_cli.host.packet_trace import find_dropper, tracing
from weave_cli.host.veth import create_endpoint_veth, delete_link
from weave_cli.names import BRIDGE

#: Of the containers' devices, so that a reset removes what a killed process leaves.
_PREFIX: Final = "vethwlt"
_ANSWER_S: Final = 1.0


@dataclass(frozen=True, slots=True)
class _Endpoint:
    address: str
    mac: str
    namespace: int
    link: str


def try_bridge(subnet: Cidr, *, bridge: str = BRIDGE) -> BridgeTrial:
    """Exchange a packet between the last two addresses of the subnet.

    Raises HostProblem when there is no bridge, or it takes no endpoints.
    """
    last = subnet.network.end - 2
    with ExitStack() as opened:
        one, other = (
            opened.enter_context(_endpoint(number, Cidr(last - number, subnet.prefix_len), bridge))
            for number in range(2)
        )
        _introduce(one, other)
        _introduce(other, one)
        if _exchange(one, other):
            return BridgeTrial(passes=True)
        with suppress(OSError), tracing(one.address, other.address) as events:
            passes = _exchange(one, other)
            return BridgeTrial(passes=passes, dropper=None if passes else find_dropper(events))
    return BridgeTrial(passes=False)


@contextmanager
def _endpoint(number: int, cidr: Cidr, bridge: str) -> Iterator[_Endpoint]:
    """As a container has it: a veth pair into a network namespace of its own."""
    host_end, guest_end = (f"{_PREFIX}{os.getpid()}{letter}" for letter in ("ab", "cd")[number])
    with open_new_namespace() as namespace:
        try:
            mac = create_endpoint_veth(host_end, guest_end, bridge=bridge).mac
            with changing(f"move {guest_end} into a network namespace") as netlink:
                netlink.link("set", index=get_link(guest_end).index, net_ns_fd=namespace)
            call_in_opened(namespace, lambda: _set_up(guest_end, cidr))
            yield _Endpoint(format_address(cidr.address), mac, namespace, guest_end)
        finally:
            delete_link(host_end)


def _set_up(name: str, cidr: Cidr) -> None:
    with open_netlink() as netlink:
        link = get_link(name)
        add_address(link, cidr)
        with explained(f"bring up {name}"):
            netlink.link("set", index=link.index, state="up")


def _introduce(here: _Endpoint, there: _Endpoint) -> None:
    """No ARP request goes to all hosts of the network."""

    def add_neighbour() -> None:
        with changing(f"add a neighbour to {here.link}") as netlink:
            index = get_link(here.link).index
            netlink.neigh("replace", dst=there.address, lladdr=there.mac, ifindex=index, state="permanent")

    call_in_opened(here.namespace, add_neighbour)


def _exchange(one: _Endpoint, other: _Endpoint) -> bool:
    """A packet there, and one back."""
    with _open_socket(one) as here, _open_socket(other) as there:
        return _send(here, there) and _send(there, here)


def _open_socket(endpoint: _Endpoint) -> socket.socket:
    def make() -> socket.socket:
        made = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        made.settimeout(_ANSWER_S)
        made.bind((endpoint.address, 0))  # new ports, as what was let through once may be let through again
        return made

    return call_in_opened(endpoint.namespace, make)


def _send(source: socket.socket, target: socket.socket) -> bool:
    try:
        source.sendto(b"weave", target.getsockname())
        return target.recv(16) == b"weave"
    except OSError:  # a timeout, or what a firewall answers
        return False
