"""Identifying the querying container by the source address."""

from __future__ import annotations

from dataclasses import dataclass, field

from weave_cli.host.devices.container_links import ContainerLink
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router.dns.server.clients import ClientFinder

WEAVE = "10.32.0.0/12"


def _name_link(inner: int) -> str:
    return f"veth{inner}" if inner == 10 else f"vethwl{inner}"


@dataclass
class FakeKernel:
    """Containers by namespace, with the addresses of their interfaces; each interface is a veth pair."""

    containers: dict[int, dict[int, str]] = field(default_factory=dict)
    reads: int = 0
    is_old: bool = False
    now: float = 0.0

    def list_container_links(self) -> list[ContainerLink]:
        if self.is_old:
            raise OSError("no such option")
        return [
            ContainerLink(index=inner + 1, namespace=namespace, inner_index=inner, name=_name_link(inner))
            for namespace, interfaces in self.containers.items()
            for inner in interfaces
        ]

    def read_container_addresses(self, namespace: int) -> dict[int, list[Cidr]]:
        self.reads += 1
        return {inner: [parse_cidr(text)] for inner, text in self.containers[namespace].items()}

    def is_index_present(self, index: int) -> bool:
        return any(index - 1 in interfaces for interfaces in self.containers.values())

    def subnets_of(self, finder: ClientFinder, address: str) -> set[str]:
        self.now += 3
        return {str(subnet) for subnet in finder.find((address, 4321)).subnets}


def test_container_is_known_by_any_address_while_it_has_it() -> None:
    kernel = FakeKernel({1: {10: "172.19.0.2/16", 12: "10.32.0.1/12"}, 2: {14: "172.19.0.3/16"}})
    finder = ClientFinder(kernel, lambda: kernel.now)
    assert kernel.subnets_of(finder, "172.19.0.2") == {"172.19.0.0/16", WEAVE}
    assert kernel.subnets_of(finder, "172.19.0.3") == {"172.19.0.0/16"}
    kernel.containers[2][16] = "10.40.0.2/24"  # docker network connect
    assert kernel.subnets_of(finder, "172.19.0.3") == {"172.19.0.0/16", "10.40.0.0/24"}
    # The next container reuses the first one's address and namespace number.
    kernel.containers[1] = {20: "172.19.0.2/16"}
    assert kernel.subnets_of(finder, "172.19.0.2") == {"172.19.0.0/16"}
    del kernel.containers[1]
    assert kernel.subnets_of(finder, "172.19.0.2") == set()


def test_ambiguous_and_unidentified_clients_are_unknown() -> None:
    kernel = FakeKernel({1: {10: "172.19.0.2/16"}, 2: {14: "172.19.0.2/16"}})
    finder = ClientFinder(kernel, lambda: kernel.now)
    assert kernel.subnets_of(finder, "172.19.0.2") == set(), "two have the address"
    assert kernel.subnets_of(finder, "172.17.0.1") == set(), "the host itself"
    assert finder.find((("172.17.0.1", 4321), [])) is UNKNOWN_CLIENT
    kernel.is_old = True
    assert kernel.subnets_of(finder, "172.19.0.9") == set()
    kernel.is_old = False
    del kernel.containers[2]
    assert kernel.subnets_of(finder, "172.19.0.2") == {"172.19.0.0/16"}


def test_client_has_its_weave_interfaces_and_is_new_after_each_change() -> None:
    kernel = FakeKernel({1: {10: "172.19.0.2/16", 12: "10.32.0.1/12"}, 2: {14: "10.32.0.2/12"}})
    finder = ClientFinder(kernel, lambda: kernel.now)

    def find_after(seconds: float) -> Client:
        kernel.now += seconds
        return finder.find(("172.19.0.2", 1))

    first = find_after(0)
    assert (first.interfaces, first.is_new) == (("vethwl12",), True)
    assert find_after(1) is first, "its cached responses stay valid"
    assert not find_after(2).is_new
    kernel.containers[1][16] = "10.40.0.2/24"
    connected = find_after(1)
    assert (connected.interfaces, connected.is_new) == (("vethwl12", "vethwl16"), True)


def test_kernel_lookups_are_cached() -> None:
    kernel = FakeKernel({1: {10: "172.19.0.2/16"}})
    finder = ClientFinder(kernel, lambda: kernel.now)
    for _ in range(100):
        finder.find(("172.19.0.2", 1))
        finder.find(("172.17.0.1", 1))
    assert kernel.reads <= 3
