"""Pings every address of some subnets from the containers and exposed addresses on all other hosts.

It starts no process, and counts lost probes instead of seconds, so an overloaded machine only slows it down.
"""

from __future__ import annotations

import os
import select
import socket
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from typing import Final, NamedTuple, TypeVar

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.helpers.queries import ask_router
from weave_cli.base.errors import HostError
from weave_cli.host.devices.fdb import NDA_DST, NDA_LLADDR
from weave_cli.host.netlink.links import dump_addresses, dump_links, pack_mac
from weave_cli.host.netlink.netlink_socket import (
    CREATE,
    NEIGHBOUR,
    NEWNEIGH,
    REPLACE,
    encode_attributes,
    request,
)
from weave_cli.host.netlink.netns import call_in_namespace_fd
from weave_cli.net.addresses import format_address
from weave_cli.net.packets import internet_checksum

T = TypeVar("T")

INTERVAL_S: Final = 0.2
_CONTAINERS: Final = "/run/docker/netns"
_HOST: Final = "/proc/1/ns/net"
_ECHO_REPLY: Final = 0
_ECHO_REQUEST: Final = 8
_NUD_REACHABLE: Final = 2


class Interface(NamedTuple):
    host: LabHost
    namespace: str
    ifindex: int
    subnet: str
    address: str
    mac: str

    def __str__(self) -> str:
        return f"{self.address} ({self.mac}) on {self.host.name}"


Pair = tuple[Interface, Interface]
"""A client and its target."""


def warm_caches(hosts: Sequence[LabHost], subnets: Collection[str]) -> list[Interface]:
    """Confirm each client's neighbour entries, as TCP traffic does and pings do not. Returns the clients."""
    interfaces = [interface for host in hosts for interface in _list_interfaces(host, subnets)]
    for client, target in _pair(interfaces):
        body = NEIGHBOUR.pack(socket.AF_INET, client.ifindex, _NUD_REACHABLE, 0, 0) + encode_attributes(
            {NDA_DST: socket.inet_aton(target.address), NDA_LLADDR: pack_mac(target.mac)}
        )
        with suppress(OSError, HostError):  # the container is stopping
            _inside(client.host, client.namespace, partial(request, NEWNEIGH, body, CREATE | REPLACE))
    return interfaces


def find_unreached(
    hosts: Sequence[LabHost],
    subnets: Collection[str],
    *,
    max_lost: int,
    clients: Collection[Interface] | None = None,
    is_changing: Callable[[], bool] = lambda: False,
    count_extra: Callable[[Pair], int] = lambda _: 0,
) -> list[str]:
    """Probe until each client has reached each target, and describe the pairs that lose too many probes.

    Interfaces may come and go meanwhile. is_changing: whether more may come.
    clients: the only interfaces that send probes. A new one's ARP requests would hide a lost announcement.
    count_extra: how many more probes a pair may lose.
    """
    reached: set[Pair] = set()
    lost: Counter[Pair] = Counter()
    while True:
        is_last = not is_changing()
        interfaces = [interface for host in hosts for interface in _list_interfaces(host, subnets)]
        pairs = {pair for pair in _pair(interfaces) if clients is None or pair[0] in clients} - reached
        if failed := [pair for pair in pairs if lost[pair] > max_lost + count_extra(pair)]:
            return sorted(f"{pair[0]} lost {lost[pair]} probes to {pair[1]}" for pair in failed)
        if is_last and not pairs:
            return []
        reached |= _probe(pairs)
        lost.update(pairs - reached)
        for host in hosts:  # a router that gets no CPU time delays the next probe as well
            with suppress(CommandError):
                ask_router(host, "/ip")


def is_joined_across(pair: Pair, stalled: LabHost, isolated_subnet: str, before: Iterable[Interface]) -> bool:
    """Whether the target's host has joined the isolated network, and that news has to cross the stalled link.

    It travels over TCP, which may wait for as long again as the stall has lasted.
    """
    client, target = pair
    was_member = any(each.host is target.host and each.subnet == isolated_subnet for each in before)
    return target.subnet == isolated_subnet and not was_member and stalled in (client.host, target.host)


def _pair(interfaces: Sequence[Interface]) -> list[Pair]:
    return [
        (client, target)
        for client in interfaces
        for target in interfaces
        if client.host is not target.host and client.subnet == target.subnet
    ]


def _list_interfaces(host: LabHost, subnets: Collection[str]) -> Iterable[Interface]:
    for namespace in (_HOST, *(f"{_CONTAINERS}/{name}" for name in os.listdir(host.outside(_CONTAINERS)))):
        if namespace.endswith("/default"):  # the host's own
            continue
        with suppress(OSError, HostError):  # the container is starting or stopping
            links, addresses = _inside(host, namespace, lambda: (dump_links(), dump_addresses()))
            for link in links:
                for cidr in addresses.get(link.index, ()):
                    if link.has_carrier and (subnet := str(cidr.subnet)) in subnets:
                        yield Interface(
                            host, namespace, link.index, subnet, format_address(cidr.address), link.mac
                        )


def _probe(pairs: Iterable[Pair]) -> set[Pair]:
    """Send one probe for each pair, and return the pairs that got a reply within the interval."""
    targets: defaultdict[Interface, list[Interface]] = defaultdict(list)
    for client, target in pairs:
        targets[client].append(target)
    reached: set[Pair] = set()
    # An open socket keeps the namespace of a removed container alive, so none outlasts the interval.
    with ExitStack() as stack:
        clients = {}
        for client, its_targets in targets.items():
            with suppress(OSError, HostError):
                sock = stack.enter_context(_inside(client.host, client.namespace, _open_socket))
                clients[sock] = client
                for target in its_targets:
                    sock.sendto(_make_request(target), (target.address, 0))
        deadline = time.monotonic() + INTERVAL_S
        while ready := select.select(clients, (), (), max(deadline - time.monotonic(), 0))[0]:
            for sock in ready:
                message = sock.recv(1500)[20:]
                client = clients[sock]
                reached |= {
                    (client, target)
                    for target in targets[client]
                    if message[0] == _ECHO_REPLY and message[8:] == str(target).encode()
                }
    return reached


def _make_request(target: Interface) -> bytes:
    head = bytes((_ECHO_REQUEST, 0))
    rest = bytes(4) + str(target).encode()
    return head + internet_checksum(head + rest).to_bytes(2, "big") + rest


def _open_socket() -> socket.socket:
    return socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP)


def _inside(host: LabHost, namespace: str, function: Callable[[], T]) -> T:
    opened = os.open(host.outside(namespace), os.O_RDONLY | os.O_CLOEXEC)
    try:
        return call_in_namespace_fd(opened, function)
    finally:
        os.close(opened)
