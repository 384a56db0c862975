"""A mesh without a password, between public addresses. The documentation ranges stand for those."""

from __future__ import annotations

import contextlib
import socket

import pytest

from tests.kernel.harness.diagnosis import (
    doctor,
    read,
    status,
    wait_for_link,
    wait_for_note,
    wait_until_healthy,
)
from tests.kernel.harness.forged_frames import is_delivered, socket_of
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import wait_for_overlays
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.diagnosis.findings import Verdict
from weave_cli.host.firewall import conntrack
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules_without_router
from weave_cli.router.datapath.forwarder.sleeve_packets import encode_heartbeat
from weave_cli.router.dns.server.sockets import RESTART_MARKER
from weave_cli.router.peers.heartbeat_watch import HeartbeatWatch

_REFUSED = "it does not admit this host's public address"
_ALONE = "OK  this host is the only one"


def add_address(host, address):
    """Give the host a further address, from which it does not send."""
    host.run(f"ip address add {address} dev eth0" + (" nodad" if ":" in address else ""))
    via = f"fd00:205:{host.number}::1" if ":" in address else f"10.205.{host.number}.1"
    host.underlay.run_in(host.underlay.router, f"ip route replace {address} via {via}")
    return address


@pytest.fixture
def public(router):
    """Create routers whose hosts send from 198.51.100.N. All are in one subnet, like a provider's tenants."""

    def make():
        made = router()
        host = made.host
        host.address = add_address(host, f"198.51.100.{host.number}")
        for destination in ("default", "198.51.100.0/24"):
            host.run(f"ip route replace {destination} via {host.gateway} src {host.address}")
        return made

    return make


def connect(router, address):
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    assert router.ask("POST", "/connect", body=f"peer={address}", headers=form)[0] < 300


def scan(host, address, data=b""):
    """Return all that the mesh port sends. An admitted client gets the protocol's header."""
    received = b""
    with call_in(host.namespace, lambda: socket.create_connection((address, 6783), 10)) as client:
        with contextlib.suppress(ConnectionError):
            client.sendall(data)
            while not received.startswith(b"weave") and (chunk := client.recv(1000)):
                received += chunk
    return received


def sends_frames(sender, server, container):
    return is_delivered(socket_of(0, sender.namespace), (server.host.address, 6784), container)


def list_rules(router):
    return "\n".join(router.host.run(f"{program} -w -S WEAVE-PEERS") for program in ("iptables", "ip6tables"))


def list_firewall_problems(router):
    context = CheckContext(settings=read_settings({}), report=read(router))
    findings = call_in(router.host.namespace, lambda: list(check_firewall(read_firewall(context))))
    return [finding for finding in findings if finding.verdict > Verdict.NOTE]


def stop_and_wait(router, server):
    assert router.stop() == 0
    eventually(lambda: len(read(server)["Router"]["Peers"]) == 1, server.log)


@pytest.mark.guarantees("admit only")
def test_a_stranger_is_refused_until_it_is_named(underlay, public):
    server, other, neighbour = public(), public(), underlay.host()
    server.start()
    container = server.host.container()
    assert sends_frames(neighbour, server, container)
    assert scan(neighbour, server.host.address).startswith(b"weave")
    assert not sends_frames(other.host, server, container)

    for data in (b"", b"weave\x01\x02\x01" + bytes(32), b"GET / HTTP/1.0\r\n\r\n") * 3:
        assert scan(other.host, server.host.address, data) == b"refused"
    other.start(server.host.address)
    eventually(lambda: _REFUSED in status(other), lambda: status(other))
    for view in (status(other), str(doctor(other))):
        assert 0 < view.index("weave relaunch --encrypt") < view.index("weave connect")
    assert status(server) == _ALONE
    assert not read(server)["Router"]["RefusedHosts"]
    assert server.log().count(other.host.address) == 3
    assert not list_firewall_problems(server)  # doctor probes the ports from an unknown address

    connect(server, other.host.address)
    for each in (server, other):
        wait_for_overlays(each, ["vxlan"])
    wait_until_healthy(server, other)


def test_a_host_with_a_password_learns_that_the_other_has_none(public):
    server, other = public(), public()
    server.start()
    other.start(password_option(other, PASSWORD), server.host.address)
    eventually(lambda: "it has no password" in status(other), lambda: status(other))
    assert status(server) == _ALONE
    assert scan(server.host, other.host.address).startswith(b"weave")
    assert "WEAVE-PEERS" not in other.host.run("iptables -S")


def test_introduced_hosts_stay_admitted_until_they_leave(public):
    routers = hub, one, two = public(), public(), public()
    stranger = public().host
    hub.start("--allow-from=198.51.100.2/31")
    for each in (one, two):
        each.start(hub.host.address)
    for each in routers:
        wait_for_overlays(each, ["vxlan", "vxlan"])
    container = hub.host.container()
    assert scan(stranger, hub.host.address) == b"refused"

    assert hub.stop() == 0
    call_in(hub.host.namespace, lambda: ensure_rules_without_router(FirewallFacts()))
    assert sends_frames(one.host, hub, container) and not sends_frames(stranger, hub, container)
    for each in (one, two):
        each.kill()
    hub.start("--resume")
    assert sends_frames(one.host, hub, container) and not sends_frames(stranger, hub, container)
    for each in (one, two):
        each.start("--resume")
    wait_until_healthy(*routers)

    assert two.ask("DELETE", "/peer")[0] < 300
    assert two.stop() == 0
    eventually(lambda: not sends_frames(two.host, hub, container), lambda: logs_of(hub), timeout_s=60)
    assert scan(two.host, hub.host.address) == b"refused"


@pytest.mark.parametrize("was_connected", [True, False], ids=["connected", "absent"])
def test_a_host_without_addresses_stays_admitted_after_a_plain_launch(public, was_connected):
    server, other = public(), public()
    server.start(f"--allow-from={other.host.address}/32")
    other.start("--ipalloc-init=observer", server.host.address)
    wait_for_overlays(server, ["vxlan"])
    if not was_connected:
        stop_and_wait(other, server)
    assert server.stop() == 0
    (server.state / RESTART_MARKER).unlink()  # a launch creates a new container
    # Other peers make the router discard its address book, which also lacks most hosts of a large mesh.
    server.start(*(["10.205.99.2"] if was_connected else []))
    assert scan(other.host, server.host.address).startswith(b"weave")
    assert sends_frames(other.host, server, server.host.container())


def test_a_host_that_is_named_by_a_floating_address_uses_vxlan(public):
    one, two = public(), public()
    floating = add_address(two.host, "203.0.113.2")
    two.start("--allow-from=198.51.100.1/32")
    one.start(floating)
    wait_for_link(one, floating)
    for each in (one, two):
        wait_for_overlays(each, ["vxlan"])


def test_ipv6_is_guarded_too(router):
    server, other = router(), router()
    private, _ = (each.host.add_ipv6() for each in (server, other))
    one, two = (add_address(each.host, f"2001:db8::{each.host.number}") for each in (server, other))
    server.start()
    container = server.host.container()
    assert scan(other.host, private).startswith(b"weave")
    assert scan(other.host, one) == b"refused"

    def sends(address):
        sender = call_in(other.host.namespace, lambda: socket.socket(socket.AF_INET6, socket.SOCK_DGRAM))
        return is_delivered(sender, (address, 6784), container)

    other.start(f"[{private}]")  # the VXLAN device for IPv6 exists only while that family is in use
    wait_for_overlays(server, ["vxlan"])
    assert sends(private) and not sends(one)
    connect(server, f"[{two}]")
    eventually(lambda: sends(one), server.log)


def test_the_refusal_of_a_host_that_has_moved_is_named(public):
    server, home, scanner = public(), public(), public().host
    server.start(f"--allow-from={home.host.address}/32")
    home.start(server.host.address)
    wait_for_overlays(server, ["vxlan"])
    assert home.ask("POST", "/ip/web")[0] < 300
    eventually(
        lambda: len({entry["Peer"] for entry in read(server)["IPAM"]["Entries"] or ()}) == 2, server.log
    )
    stop_and_wait(home, server)
    assert scan(scanner, server.host.address, b"GET / HTTP/1.0\r\n\r\n") == b"refused"
    assert "not responding" in status(server)

    new = add_address(home.host, "203.0.113.77")
    home.host.run(f"ip route replace 198.51.100.0/24 via {home.host.gateway} src {new}")
    home.start("--resume")
    eventually(lambda: f"it may have moved to {new}" in status(server), lambda: status(server))
    for view in (status(server), str(doctor(server))):
        assert 0 < view.index("weave relaunch --encrypt") < view.index(f"weave connect {new}")
    assert [entry["Address"] for entry in read(server)["Router"]["UnknownRouters"]] == [new]
    assert scan(home.host, server.host.address) == b"refused"

    connect(server, new)
    wait_until_healthy(server, home)
    assert "UnknownRouters" not in read(server)["Router"]


def test_only_a_known_host_returns_from_its_address_in_the_other_family(public):
    routers = server, home, stranger = public(), public(), public()
    for each in routers:
        each.host.add_ipv6()
    target, announced = (add_address(each.host, f"2001:db8::{each.host.number}") for each in (server, home))
    server.start(f"--allow-from={home.host.address}/32")
    home.start(server.host.address)
    wait_for_overlays(server, ["vxlan"])
    eventually(lambda: announced in list_rules(server), server.log)
    stop_and_wait(home, server)
    assert server.stop() == 0
    server.start()

    # The address changes hands.
    add_address(stranger.host, announced)
    stranger.start(f"[{target}]")
    eventually(lambda: f"[{announced}]" in server.log(), server.log)
    assert len(read(server)["Router"]["Peers"]) == len(read(stranger)["Router"]["Peers"]) == 1
    assert announced not in list_rules(server)
    assert stranger.stop() == 0

    home.host.run(f"ip address del {announced} dev eth0")
    add_address(home.host, announced)
    # As behind NAT, it cannot announce its public IPv4 address, so the last one must be remembered.
    home.host.run(f"ip route replace default via {home.host.gateway}")
    (home.state / RESTART_MARKER).unlink()  # otherwise it keeps its earlier target
    home.start(f"[{target}]")
    wait_for_link(server, f"[{announced}]")
    eventually(lambda: home.host.address not in list_rules(server), server.log)
    stop_and_wait(home, server)
    (home.state / RESTART_MARKER).unlink()
    home.start(server.host.address)
    wait_for_link(server, home.host.address)


@pytest.mark.parametrize("second", ["203.0.113.9", "2001:db8::9"])
def test_only_sleeve_is_admitted_from_the_second_address_of_a_hosts_udp(public, second):
    server, home = public(), public()
    target, first, program, block = server.host.address, f"{home.host.address}/32", "iptables", "{}"
    if ":" in second:
        target, first = (each.host.add_ipv6() for each in (server, home))
        first, program, block = f"{first}/128", "ip6tables", "[{}]"
    add_address(home.host, second)
    translation = f"{program} -w -t nat -I POSTROUTING -p udp -j SNAT --to-source {block.format(second)}"
    home.host.run(f"{translation}:40000-40100")
    server.start(f"--allow-from={first}")
    container = server.host.container()
    home.start(block.format(target))
    for each in (server, home):
        wait_for_overlays(each, ["sleeve"])
    wait_for_note(server, f"sends UDP from a second address ({second})")
    assert not list_firewall_problems(server)

    (rule,) = (line for line in list_rules(server).splitlines() if second in line)
    assert " --sport 40" in rule and " --dport 6783 " in rule
    family = socket.AF_INET6 if ":" in second else socket.AF_INET
    sender = call_in(home.host.namespace, lambda: socket.socket(family, socket.SOCK_DGRAM))
    assert not is_delivered(sender, (target, 6784), container)

    if family == socket.AF_INET:  # the NAT loses its mapping
        home.host.run(f"{translation}:41000-41100")
        call_in(home.host.namespace, lambda: conntrack._remove(family, lambda *_: True))
        eventually(lambda: " --sport 41" in list_rules(server), server.log, timeout_s=90)
        assert list_rules(server).count(second) == 1
    assert home.stop() == 0
    eventually(lambda: second not in list_rules(server), server.log)


def test_only_the_heartbeat_of_a_waiting_connection_is_seen(underlay):
    server, other = underlay.host(), underlay.host()
    uid = 0x1122334455667788
    header = bytes(18) + (22).to_bytes(2)
    heartbeat = header + encode_heartbeat(uid)
    server.run("iptables -w -A INPUT -p udp -j DROP")
    with contextlib.closing(HeartbeatWatch(6783)) as watch:
        call_in(server.namespace, lambda: watch.look_for({1, uid}))
        with socket_of(0, other.namespace) as stranger, socket_of(0, other.namespace) as peer:
            for wrong in (uid ^ 1, uid ^ 1 << 40):
                stranger.sendto(header + encode_heartbeat(wrong), (server.address, 6783))
            for data, port in ((heartbeat, 6784), (heartbeat + b"?", 6783), (heartbeat[1:], 6783)):
                stranger.sendto(data, (server.address, port))
            peer.sendto(heartbeat, (server.address, 6783))
            seen = []
            eventually(lambda: seen.extend(watch.read()) or seen, lambda: "no heartbeat")
            assert seen == [(uid, other.address, peer.getsockname()[1])]
