"""A mesh without a password, between public addresses. The documentation ranges stand for those."""

from __future__ import annotations

import contextlib
import socket

import pytest

from tests.kernel.harness.diagnosis import doctor, read, status, wait_for_link, wait_until_healthy
from tests.kernel.harness.forged_frames import is_delivered, socket_of
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import wait_for_overlays
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Verdict
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules_without_router
from weave_cli.router.dns.server.sockets import RESTART_MARKER

_REFUSED = "it does not admit this host's public address"
_ALONE = "OK  this host is the only one"


def add_address(host, address):
    """Give the host a further address, from which it does not send."""
    host.run(f"ip address add {address} dev eth0" + (" nodad" if ":" in address else ""))
    via = f"fd00:205:{host.number}::1" if ":" in address else f"10.205.{host.number}.1"
    host.underlay.run_in(host.underlay.router, f"ip route add {address} via {via}")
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
    # Doctor probes the ports from an unknown address.
    context = CheckContext(settings=read_settings({}), report=read(server))
    findings = call_in(server.host.namespace, lambda: list(check_firewall(read_firewall(context))))
    assert not [finding for finding in findings if finding.verdict > Verdict.NOTE]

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
        assert other.stop() == 0
        eventually(lambda: len(read(server)["Router"]["Peers"]) == 1, server.log)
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
