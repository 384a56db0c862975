"""Routers on hosts with several addresses, and on paths that change or lose packets."""

from __future__ import annotations

import re
import socket
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import pytest

from tests.kernel.harness import members
from tests.kernel.harness.homes import Home
from tests.kernel.harness.namespaces import Underlay, call_in, udp_socket
from tests.kernel.harness.passwords import PASSWORD, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router, wait_for_overlays
from tests.kernel.harness.sleeve_hosts import SleeveMesh, line

pytestmark = pytest.mark.kernel

Make = Callable[..., Router]

_SECOND = {False: "10.205.1.2", True: "fd00:205:1::2"}
_IP_MTU_DISCOVER, _IP_PMTUDISC_DONT = 10, 0
both_families = pytest.mark.parametrize("ipv6", [False, True], ids=["ipv4", "ipv6"])


def add_second_address(server: Router, client: Router, *, ipv6: bool) -> str:
    """Give the server an address that its kernel does not choose as a source, and return it as a peer."""
    if not ipv6:
        server.host.run(f"ip addr add {_SECOND[False]}/24 dev eth0")
        return _SECOND[False]
    server.host.add_ipv6()
    client.host.add_ipv6()
    server.host.run(f"ip addr add {_SECOND[True]}/64 dev eth0 nodad preferred_lft 0")
    return f"[{_SECOND[True]}]"


def wait_for_ping(container: str, *routers: Router) -> None:
    """Wait until the container reaches that of the first host."""
    command = f"ip netns exec {container} ping -c1 -W0.3 10.32.1.1".split()
    eventually(
        lambda: subprocess.run(command, check=False, capture_output=True).returncode == 0,
        lambda: logs_of(*routers),
    )


def read_mtu(router: Router) -> int:
    (connection,) = members.report(router)["Router"]["Connections"]
    return int(connection["Attrs"]["mtu"])


@contextmanager
def in_background(step: Callable[[], object], pause_s: float) -> Iterator[None]:
    has_ended = threading.Event()

    def repeat() -> None:
        while not has_ended.wait(pause_s):
            with suppress(OSError):
                step()

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def upload(sender: str, receiver: str) -> None:
    """Send a megabyte by TCP to the container of the first host."""
    content = bytes(1_000_000)
    with (
        call_in(receiver, lambda: socket.create_server(("", 5001))) as listener,
        call_in(sender, lambda: socket.create_connection(("10.32.1.1", 5001), 120)) as ours,
        listener.accept()[0] as theirs,
    ):
        thread = threading.Thread(target=ours.sendall, args=(content,))
        thread.start()
        theirs.settimeout(120)
        with theirs.makefile("rb") as stream:
            assert stream.read(len(content)) == content
        thread.join()


def connect_by_sleeve(router: Make) -> tuple[Router, Router, str, str]:
    """Return a server, a host that dials it, and a container on each."""
    server, client = router(), router()
    server.host.block_udp(6784)
    server.host.underlay.disable_gso()
    server.start()
    client.start(server.host.address)
    wait_for_overlays(client, ["sleeve"])
    receiver, sender = server.host.container(), client.host.container()
    wait_for_ping(sender, server, client)
    assert read_mtu(client) == 1438
    return server, client, receiver, sender


def test_a_host_behind_nat_joins_at_the_second_address(underlay: Underlay, router: Make) -> None:
    server, home = router(), router()
    Home(underlay).move_in(home.host, 2)
    address = add_second_address(server, home, ipv6=False)
    server.host.block_udp(6784)  # in case the kernel has WireGuard
    password_option(server, PASSWORD)
    members.start(server)
    members.redeem(home, members.invite(server, address=address))
    members.start(home, address)
    server.host.container()
    wait_for_ping(home.host.container(), server, home)


@both_families
def test_replies_pass_a_stateful_firewall_and_outlast_their_address(router: Make, ipv6: bool) -> None:
    server, client = router(), router()
    address = add_second_address(server, client, ipv6=ipv6)
    rule = "INPUT -i eth0 -p udp -m conntrack --ctstate NEW -j DROP"
    iptables = "ip6tables" if ipv6 else "iptables"
    client.host.run(f"{iptables} -w -t mangle -A {rule}")
    server.start()
    client.start(address)
    receiver, sender = server.host.container(), client.host.container()
    wait_for_ping(sender, server, client)
    upload(sender, receiver)

    client.host.run(f"{iptables} -w -t mangle -D {rule}")
    with udp_socket(receiver) as source, udp_socket(sender, port=5000) as sink:
        server.host.run(f"ip addr del {_SECOND[ipv6]}/{64 if ipv6 else 24} dev eth0")
        source.sendto(b"still there", ("10.32.2.1", 5000))
        assert sink.recv(100) == b"still there"


def test_replies_leave_from_the_first_address_if_only_those_arrive(underlay: Underlay, router: Make) -> None:
    server, client = router(), router()
    address = add_second_address(server, client, ipv6=False)
    underlay.run_in(underlay.router, f"iptables -w -A FORWARD -s {address} -p udp -j DROP")
    server.host.block_udp(6784)
    server.start()
    client.start(address)
    server.host.container()
    wait_for_ping(client.host.container(), server, client)
    assert f"changed from {address}:6783 to {server.host.address}:6783" in client.log()


@pytest.mark.timeout(300)
def test_the_mtu_follows_a_path_that_starts_to_drop_large_packets(router: Make) -> None:
    server, client, receiver, sender = connect_by_sleeve(router)
    server.host.drop_large(1400)
    upload(sender, receiver)
    assert read_mtu(client) == 1338

    with udp_socket(sender) as source, udp_socket(receiver, port=5000) as sink:
        source.setsockopt(socket.IPPROTO_IP, _IP_MTU_DISCOVER, _IP_PMTUDISC_DONT)
        source.sendto(bytes(5000), ("10.32.1.1", 5000))
        assert sink.recv(65_536) == bytes(5000)
        server.host.allow_large(1400)
        with in_background(lambda: source.sendto(bytes(1000), ("10.32.1.1", 5000)), 0.1):
            eventually(lambda: read_mtu(client) == 1438, client.log)


@pytest.mark.parametrize(
    ("fault", "checks"),
    [
        ("iptables -w -A FORWARD -o h1 -p udp -m statistic --mode random --probability 0.4 -j DROP", 5),
        # The queue holds six full packets, and then still has room for a small one.
        ("tc qdisc add dev h1 root tbf rate 500kbit burst 2000 limit 10000", 1),
    ],
    ids=["random-loss", "full-uplink"],
)
def test_lost_packets_do_not_lower_the_mtu(
    underlay: Underlay, mesh: SleeveMesh, fault: str, checks: int
) -> None:
    one, two = line(underlay, mesh, 2)
    underlay.disable_gso()
    one.host.container()

    def has_dropped() -> bool:
        commands = "tc -s qdisc show dev h1", "iptables -w -nvxL FORWARD"
        counters = "".join(underlay.run_in(underlay.router, command) for command in commands)
        return bool(re.search(r"dropped [1-9]|\b[1-9][0-9]* DROP", counters))

    with udp_socket(two.host.container()) as source:
        underlay.run_in(underlay.router, fault)
        with in_background(lambda: source.sendto(bytes(1400), ("10.32.1.1", 5000)), 0.002):
            eventually(has_dropped, lambda: "the fault has no effect")
            for _ in range(checks):
                mesh.check_mtu(two)
                assert two.link_mtu(one) == 1438
