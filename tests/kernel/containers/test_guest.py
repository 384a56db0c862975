"""A container's interface, in the network namespace of a process."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import TypeVar

import pytest

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.errors import HostError
from weave_cli.host.devices import guest
from weave_cli.host.devices.bindings import list_bindings, list_bound_addresses
from weave_cli.host.devices.guest import attach_guest, detach_guest, read_guest, restore_guest
from weave_cli.host.devices.named_addresses import list_named
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.netlink.netns import (
    call_in_namespace,
    is_in_our_namespace,
    read_interfaces,
    shares_namespace,
)
from weave_cli.host.network import prepare_bridge
from weave_cli.net.addresses import Cidr, parse_cidr

T = TypeVar("T")

ONE, TWO, OTHER = parse_cidr("10.2.1.1/24"), parse_cidr("10.2.1.2/24"), parse_cidr("10.2.2.1/24")


class Container:
    """A process in its own namespace, on a host that has the bridge."""

    def __init__(self, host: Host, name: str) -> None:
        self.host = host
        self.namespace = host.underlay.namespace(name)
        self.process = subprocess.Popen(["ip", "netns", "exec", self.namespace, "sleep", "1000"])
        # `ip` enters the namespace before it executes sleep.
        while not self._sleeps():
            time.sleep(0.01)

    @property
    def pid(self) -> int:
        return self.process.pid

    def from_host(self, function: Callable[[], T]) -> T:
        return call_in(self.host.namespace, function)

    def attach(self, *cidrs: Cidr, multicast: bool = True, dns: bool = True) -> None:
        self.from_host(lambda: attach_guest(self.pid, cidrs, wants_multicast_route=multicast, wants_dns=dns))

    def read(self) -> tuple[Cidr, ...] | None:
        return self.from_host(lambda: read_guest(self.pid))

    def run(self, command: str) -> str:
        return self.host.underlay.run_in(self.namespace, command)

    def end(self) -> None:
        self.process.kill()
        self.process.wait()

    def _sleeps(self) -> bool:
        with open(f"/proc/{self.pid}/comm") as file:
            return file.read().strip() == "sleep"


@pytest.fixture
def container(underlay: Underlay) -> Iterator[Container]:
    host = underlay.host()
    call_in(host.namespace, lambda: prepare_bridge(None, FirewallFacts()))
    container = Container(host, "guest")
    yield container
    container.end()


def test_without_dns_is_stored_with_the_interface_for_the_addresses_of_that_attach(
    container: Container,
) -> None:
    port = f"vethwepl{container.pid}"

    def read_named() -> list[int]:
        return container.from_host(lambda: list_named(port, list_bound_addresses(port)))

    container.attach(ONE)
    assert read_named() == [ONE.address]
    container.attach(ONE, OTHER, dns=False)
    assert read_named() == [ONE.address]
    container.from_host(lambda: detach_guest(container.pid, [ONE]))
    container.attach(ONE, dns=False)
    assert read_named() == []
    container.attach(OTHER)
    assert read_named() == [OTHER.address]


def test_address_that_the_container_adds_itself_gets_no_name(container: Container) -> None:
    port = f"vethwepl{container.pid}"

    def read_named(*cidrs: Cidr) -> list[int]:
        return container.from_host(lambda: list_named(port, [cidr.address for cidr in cidrs]))

    container.attach(ONE)
    container.run(f"ip address add {OTHER} dev ethwe")
    assert read_named(ONE, OTHER) == [ONE.address]
    container.attach(TWO)
    assert read_named(ONE, TWO, OTHER) == [ONE.address, TWO.address]
    for detached, left in ((TWO, [ONE]), (ONE, [])):
        container.from_host(lambda cidr=detached: detach_guest(container.pid, [cidr]))
        assert read_named(*left, OTHER) == [cidr.address for cidr in left]
    container.attach(OTHER)
    assert read_named(OTHER) == [OTHER.address]
    many = [parse_cidr(f"10.200.200.{number}/24") for number in range(100, 120)]
    container.attach(*many)
    assert len(read_named(*many)) == len(many), "the alias has no room for all of them"
    container.host.run(f"ip link set {port} alias ''")
    assert read_named(ONE) == [ONE.address]


def test_port_takes_the_name_of_the_process_that_is_attached(container: Container) -> None:
    command = ["ip", "netns", "exec", container.namespace, "cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as sidecar:
        assert sidecar.stdin and sidecar.stdout
        sidecar.stdin.write(b"\n")
        sidecar.stdin.flush()
        sidecar.stdout.readline()  # it has entered the namespace
        assert shares_namespace(sidecar.pid, container.pid) and not shares_namespace(sidecar.pid, os.getpid())
        container.from_host(
            lambda: attach_guest(sidecar.pid, [OTHER], wants_multicast_route=False, wants_dns=True)
        )
    assert not shares_namespace(sidecar.pid, container.pid)
    container.attach(ONE)
    port = f"vethwepl{container.pid}"
    assert container.from_host(lambda: list_bound_addresses(port)) == [OTHER.address, ONE.address]
    assert (host_end(container)["operstate"], host_end(container)["master"]) == ("UP", "weave")


def test_missing_bindings_are_recorded_only_if_the_kernel_lists_no_addresses(
    container: Container, monkeypatch: pytest.MonkeyPatch
) -> None:
    port = f"vethwepl{container.pid}"
    container.attach(ONE)
    container.host.run(f"ip link set {port} alias ''")
    for on_interface, expected in (([ONE], []), ([], [ONE.address])):
        monkeypatch.setattr(guest, "read_peer_addresses", lambda _, cidrs=on_interface: cidrs)
        container.from_host(lambda: guest.ensure_readable_addresses(container.pid))
        assert container.from_host(lambda: list_bound_addresses(port)) == expected


def host_end(container: Container) -> dict[str, object]:
    (link,) = json.loads(container.host.run(f"ip -j -d link show vethwepl{container.pid}"))
    assert isinstance(link, dict)
    return link


def test_a_container_gets_several_addresses_on_one_interface(container: Container) -> None:
    assert container.read() is None
    container.attach(ONE)
    container.attach(ONE, OTHER)
    assert container.read() == (ONE, OTHER)
    (link,) = json.loads(container.run("ip -j link show ethwe"))
    assert link["mtu"] == 1450 and "UP" in link["flags"]
    end = host_end(container)
    assert end["master"] == "weave" and "UP" in end["flags"]  # type: ignore[operator]
    assert end["linkinfo"]["info_slave_data"]["hairpin"] is True  # type: ignore[index]


def test_neighbour_entries_expire_quickly_in_the_container(container: Container) -> None:
    container.attach(ONE)
    read = [
        container.run(f"cat /proc/sys/net/ipv4/neigh/ethwe/{sysctl}").strip()
        for sysctl in ("base_reachable_time", "delay_first_probe_time", "ucast_solicit")
    ]
    assert read == ["5", "2", "1"]


def test_multicast_route_is_added_unless_present_or_unwanted(container: Container) -> None:
    container.attach(ONE, multicast=False)
    assert "224.0.0.0/4" not in container.run("ip route")
    container.run("ip route add 224.0.0.0/4 dev lo")
    container.attach(ONE)
    assert "224.0.0.0/4 dev lo" in container.run("ip route")
    container.run("ip route del 224.0.0.0/4")
    container.attach(ONE)
    assert "224.0.0.0/4 dev ethwe scope link" in container.run("ip route")


@pytest.mark.guarantees("only containers of `weave attach` and the proxy ignore them")
def test_the_interface_ignores_router_advertisements(container: Container) -> None:
    """This also holds on a kernel without the bridge port filter."""
    container.attach(ONE)
    assert container.run("sysctl -n net.ipv6.conf.ethwe.accept_ra").strip() == "0"


def test_attached_addresses_are_recorded_for_the_router(container: Container) -> None:
    def list_recorded() -> set[int]:
        return {binding.address for binding in container.from_host(list_bindings)}

    container.attach(ONE)
    container.attach(TWO)
    assert list_recorded() == {ONE.address, TWO.address}
    container.from_host(lambda: detach_guest(container.pid, [ONE]))
    assert list_recorded() == {TWO.address}


def test_a_moved_address_is_announced(container: Container) -> None:
    neighbour = Container(container.host, "neighbour")
    try:
        neighbour.attach(OTHER)

        def listen() -> socket.socket:
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
            sock.bind(("ethwe", 0x0806))
            sock.settimeout(5)
            return sock

        with call_in(neighbour.namespace, listen) as listener:
            container.attach(ONE)
            frame = listener.recv(100)
        (link,) = json.loads(container.run("ip -j link show ethwe"))
        mac, address = bytes.fromhex(link["address"].replace(":", "")), bytes([10, 2, 1, 1])
        assert frame[:12] == b"\xff" * 6 + mac
        assert frame[20:42] == b"\x00\x01" + mac + address + b"\xff" * 6 + address
    finally:
        neighbour.end()


def test_detach_keeps_other_addresses_and_removes_the_interface_with_the_last(container: Container) -> None:
    container.attach(ONE, TWO, OTHER)
    container.from_host(lambda: detach_guest(container.pid, [ONE, parse_cidr("10.9.9.9/24")]))
    assert container.read() == (TWO, OTHER) or container.read() == (OTHER, TWO)
    assert "224.0.0.0/4 dev ethwe" in container.run("ip route")
    container.from_host(lambda: detach_guest(container.pid, [TWO, OTHER]))
    assert container.read() is None
    assert "vethwe" not in container.host.run("ip -o link")
    container.from_host(lambda: detach_guest(container.pid, [TWO]))


def test_address_that_is_a_substring_of_another_is_added(container: Container) -> None:
    container.attach(parse_cidr("110.2.1.1/24"))
    container.attach(ONE)
    assert container.read() == (parse_cidr("110.2.1.1/24"), ONE)


def test_failed_attach_is_rolled_back(container: Container) -> None:
    refused = Cidr(TWO.address, 33)
    with pytest.raises(HostError, match=r"cannot add address 10\.2\.1\.2/33 to ethwe"):
        container.attach(ONE, refused)
    container.from_host(lambda: restore_guest(container.pid, None))
    assert container.read() is None
    assert "vethwe" not in container.host.run("ip -o link")
    container.attach(ONE)
    with pytest.raises(HostError):
        container.attach(TWO, refused)
    container.from_host(lambda: restore_guest(container.pid, (ONE,)))
    assert container.read() == (ONE,)


def test_dead_container_fails_attach_but_not_rollback(container: Container) -> None:
    container.end()
    with pytest.raises(ProcessLookupError):
        container.attach(ONE)
    container.from_host(lambda: restore_guest(container.pid, None))


def test_calling_thread_keeps_its_namespace(container: Container) -> None:
    def links() -> str:
        return " ".join(name for _, name in socket.if_nameindex())

    container.attach(ONE)
    assert "ethwe" in container.from_host(lambda: call_in_namespace(container.pid, links))
    assert "ethwe" not in links()
    assert container.from_host(lambda: is_in_our_namespace(container.pid)) is False


def test_prepare_bridge_leaves_an_existing_bridge_unchanged(container: Container) -> None:
    before = container.host.run("ip -o link show weave")
    container.from_host(lambda: prepare_bridge(600, FirewallFacts()))
    assert container.host.run("ip -o link show weave") == before
    assert "mtu 1450" in before and "UP" in before


def test_interfaces_are_read_in_the_namespace_of_a_process(container: Container) -> None:
    interfaces = {interface.name: interface for interface in read_interfaces(container.pid)}
    assert parse_cidr("127.0.0.1/8") in interfaces["lo"].addresses
    assert interfaces["lo"].mac == "00:00:00:00:00:00"
