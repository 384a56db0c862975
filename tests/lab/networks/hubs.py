"""Checks of who reaches whom on a network with `--isolate-containers`."""

from __future__ import annotations

import json
import select
import socket
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from itertools import permutations
from typing import Final, NamedTuple

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import networks

EDGE: Final = "edge"
AS_SPOKE: Final = f"--network {EDGE}"
AS_HUB: Final = f"--network name={EDGE},driver-opt=works.weave.hub=true"


class Member(NamedTuple):
    """A container's endpoint on one network."""

    label: str
    namespace: Namespace
    mac: str
    addresses: tuple[str, ...]


def create_edge(hosts: Sequence[LabHost], options: str = "") -> None:
    hosts[0].run(f"weave network create --isolate-containers {options} {EDGE}")
    until(lambda: all(EDGE in networks(host) for host in hosts), 30, "all hosts have the network")


def find_member(host: LabHost, name: str, network: str = EDGE) -> Member:
    (details,) = json.loads(host.run(f"docker container inspect {name}"))
    endpoint = details["NetworkSettings"]["Networks"][network]
    addresses = tuple(filter(None, (endpoint["IPAddress"], endpoint["GlobalIPv6Address"])))
    return Member(f"{name} on {host.name}", Namespace.of(host, name), endpoint["MacAddress"], addresses)


def start_member(host: LabHost, name: str, options: str) -> Member:
    host.run(f"docker run -d --init --name {name} {options} busybox sleep 1d")
    return find_member(host, name)


def list_delivered(pairs: Sequence[tuple[Member, Member]]) -> set[str]:
    """Send a datagram to each address of each pair's receiver, and describe those that arrive within 1 s."""
    with ExitStack() as stack:
        listeners = []
        for sender, receiver in pairs:
            for address in receiver.addresses:
                family = socket.AF_INET6 if ":" in address else socket.AF_INET
                listener = stack.enter_context(receiver.namespace.socket(family, socket.SOCK_DGRAM))
                listener.bind((address, 0))
                listeners.append(listener)
                with sender.namespace.socket(family, socket.SOCK_DGRAM) as client, suppress(OSError):
                    client.sendto(f"{sender.label} to {address}".encode(), listener.getsockname())
        delivered = set()
        deadline = time.monotonic() + 1
        while len(delivered) < len(listeners) and (remaining := deadline - time.monotonic()) > 0:
            ready, _, _ = select.select(listeners, [], [], remaining)
            delivered |= {listener.recv(200).decode() for listener in ready}
        return delivered


def check_roles(hub: Member, spokes: Sequence[Member]) -> None:
    """Datagrams pass between the hub and each spoke, in both directions, and between no two spokes."""
    allowed = [pair for spoke in spokes for pair in permutations((hub, spoke))]
    expected = {
        f"{sender.label} to {address}" for sender, receiver in allowed for address in receiver.addresses
    }

    def are_delivered() -> bool:
        missing = expected - list_delivered(allowed)
        assert not missing, missing
        return True

    until(are_delivered, 60, "the hub and the spokes reach each other")
    leaked = list_delivered(list(permutations(spokes, 2)))
    assert not leaked, leaked
