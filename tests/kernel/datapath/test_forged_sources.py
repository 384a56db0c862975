"""With a password, local users cannot impersonate a trusted host by forging an IPv6 source address."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable

import pytest

from tests.fakes.sleeve_frames import PeerFrame, encode_frames
from tests.kernel.harness.namespaces import Underlay, call_in
from tests.kernel.harness.passwords import PASSWORD, connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.lab.helpers.isolation_probes import Namespace, probe_vxlan_as_user, send_as_user
from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import LEGACY, NFT, for_ipv6
from weave_cli.host.firewall.own_rules import apply_rules, ensure_rules_without_router
from weave_cli.host.network import tear_down
from weave_cli.net.addresses import parse_any_cidr

_ETHERTYPE = 0x88B5


@pytest.mark.guarantees("a firewall rule drops users' packets")
def test_users_cannot_forge_a_trusted_source(router: Callable[[], Router]) -> None:
    one, trusted_peer, member = router(), router(), router()
    own6, trusted6, _ = (here.host.add_ipv6() for here in (one, trusted_peer, member))
    own4, trusted4 = one.host.address, trusted_peer.host.address
    one.start(password_option(one, PASSWORD), f"--trusted-subnets={own6}/64,{trusted6}/64,{trusted4}/32")
    trusted_peer.start(password_option(trusted_peer, PASSWORD), f"--trusted-subnets={own6}/64", own6)
    member.start(password_option(member, PASSWORD))
    eventually(lambda: " unencrypted " in connections(one), lambda: logs_of(one, trusted_peer))
    victim = Namespace.named(one.host.container())
    local, trusted, untrusted = (Namespace.named(here.host.namespace) for here in (one, trusted_peer, member))
    us, peer = (PeerName(0x7A0000000000 + here.host.number) for here in (one, trusted_peer))

    def by_vxlan(host: Namespace, destination: str, source: str | None) -> bool:
        return probe_vxlan_as_user(host, victim, destination, source=source)

    def by_sleeve(host: Namespace, destination: str, source: str | None) -> bool:
        frame = bytes.fromhex(f"ffffffffffff0a0000000099{_ETHERTYPE:x}") + os.urandom(64)
        packet = pack_peer_name(peer) + encode_frames([PeerFrame(peer, us, frame)])
        with victim.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ETHERTYPE)) as listener:
            listener.settimeout(0.5)
            send_as_user(host, packet, destination, 6783, source=source)
            try:
                return listener.recv(2048) == frame
            except TimeoutError:
                return False

    attempts = {
        "own address": (local, own6, None),
        "forged": (local, own6, trusted6),
        "forged to loopback": (local, "::1", trusted6),
        "forged to all nodes": (local, "ff02::1%eth0", trusted6),
        "forged and mapped": (local, f"::ffff:{own4}", f"::ffff:{trusted4}"),
        "forged in IPv4": (local, own4, trusted4),
        "forged on another member": (untrusted, own6, trusted6),
    }
    leaks = []
    for probe in (by_vxlan, by_sleeve):
        eventually(lambda: probe(trusted, own6, None), lambda: logs_of(one, trusted_peer))  # noqa: B023
        leaks += [f"{name} {probe.__name__}" for name, attempt in attempts.items() if probe(*attempt)]
    assert leaks == []

    one.kill()
    rules = one.host.run("ip6tables -S")
    call_in(one.host.namespace, lambda: ensure_rules_without_router(FirewallFacts()))
    assert one.host.run("ip6tables -S") == rules
    call_in(one.host.namespace, tear_down)
    assert "WEAVE" not in one.host.run("ip6tables -S")


@pytest.mark.parametrize("backend", [NFT, LEGACY])
def test_ipv6_rules_are_read_back_as_written(underlay: Underlay, backend: str) -> None:
    host = underlay.host()
    facts = FirewallFacts(clear_sources=(parse_any_cidr("fd00:205::/32"),))
    changes = [call_in(host.namespace, lambda: apply_rules(for_ipv6(backend), facts)) for _ in range(2)]
    assert changes == [True, False]
