"""A line topology: each host has a link to the next and no route to any other."""

from __future__ import annotations

import itertools

from tests.kernel.harness.namespaces import Host, Underlay


def chain(underlay: Underlay, length: int) -> list[Host]:
    """Create hosts numbered from 1. Host N+1 reaches host N at its `address`, 10.206.N.1."""
    hosts = [
        _ChainHost(underlay, underlay.namespace(f"l{number}"), number) for number in range(1, length + 1)
    ]
    for left, right in itertools.pairwise(hosts):
        left.run(f"ip link add right type veth peer name left netns {right.namespace}")
        for host, device, byte in ((left, "right", 1), (right, "left", 2)):
            host.run(f"ip addr add 10.206.{left.number}.{byte}/24 dev {device}")
            host.run(f"ip link set {device} up")
    return list(hosts)


class _ChainHost(Host):
    def __init__(self, underlay: Underlay, namespace: str, number: int) -> None:
        super().__init__(underlay, namespace, number)
        self.address = f"10.206.{number}.1"
