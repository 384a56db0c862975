"""Real routers in namespaces with equal, different and missing passwords."""

from __future__ import annotations

import contextlib
import os
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from pytest_mock import MockerFixture

from tests.fakes.sleeve_frames import PeerFrame, encode_frames
from tests.kernel.harness.forged_frames import is_delivered, socket_of
from tests.kernel.harness.members import report
from tests.kernel.harness.namespaces import Host, Underlay, call_in, udp_socket
from tests.kernel.harness.passwords import PASSWORD, connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from tests.sealed_overlay import sealed_overlay
from weave_cli.base.errors import HostError
from weave_cli.base.peer_names import PeerName, pack_peer_name
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import ensure_rules_without_router
from weave_cli.host.firewall.vxlan_guard import has_guard
from weave_cli.host.network import ensure_network, tear_down
from weave_cli.router.datapath.settings import DataPathSettings, make_network_config
from weave_cli.router.wire.gob_encode import encode_stream
from weave_cli.router.wire.gob_types import BYTES
from weave_cli.router.wire.intro import PROTOCOL_MAGIC, Features
from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

_ALL_PROTOCOLS = 3


@contextmanager
def capture_underlay(underlay: Underlay) -> Iterator[list[bytes]]:
    """Capture all frames that cross the underlay."""
    frames: list[bytes] = []
    capture = call_in(
        underlay.router,
        lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(_ALL_PROTOCOLS)),
    )
    capture.settimeout(0.2)
    is_over = threading.Event()

    def listen() -> None:
        while True:
            try:
                frames.append(capture.recv(65536))
            except TimeoutError:
                if is_over.is_set():  # and all earlier frames have been read
                    return

    thread = threading.Thread(target=listen)
    thread.start()
    try:
        yield frames
    finally:
        is_over.set()
        thread.join()
        capture.close()


def send_between(one: str, other: str, address: str) -> bytes:
    """Send random bytes in datagrams until one arrives, and return them."""
    data = os.urandom(64)
    with udp_socket(one) as sender, udp_socket(other, port=5000) as receiver:
        receiver.settimeout(1)
        for _ in range(20):
            sender.sendto(data, (address, 5000))
            with contextlib.suppress(TimeoutError):
                assert receiver.recv(1000) == data
                return data
    raise AssertionError("nothing arrived")


def connect_pair(make: Callable[[], Router], *options: str) -> tuple[Router, Router]:
    """Two routers with the same password and options, connected."""
    one, two = make(), make()
    one.start(password_option(one, PASSWORD), *options)
    two.start(password_option(two, PASSWORD), *options, one.host.address)
    for here in (one, two):
        eventually(lambda: " established " in connections(here), lambda: logs_of(one, two))  # noqa: B023
    return one, two


def test_same_password_connects_and_is_never_revealed(router: Callable[..., Router]) -> None:
    one, two = connect_pair(lambda: router(is_forked=False))
    for here, there in ((one, two), (two, one)):
        eventually(lambda: f" {sealed_overlay()} " in connections(here), lambda: logs_of(one, two))  # noqa: B023
        line = connections(here)
        label = f"7a:00:00:00:00:{there.host.number:02x}(host{there.host.number})"
        assert f" established encrypted   {sealed_overlay()} {label} encrypted=true" in line
        status, overview = here.ask("GET", "/status")
        assert (status, " Encryption: enabled\n" in overview) == (200, True)
        report = here.ask("GET", "/report", headers={"Accept": "application/json"})[1]
        assert '"Encryption": true' in report
        process = Path(f"/proc/{here.pid}")
        for text in (here.log(), line, overview, report, (process / "cmdline").read_text()):
            assert PASSWORD not in text
        assert PASSWORD not in (process / "environ").read_text()


@pytest.mark.parametrize("is_trusting", [False, True], ids=["untrusted", "trusted"])
@pytest.mark.guarantees("sees which hosts communicate, and how much")
def test_frames_are_encrypted_unless_both_hosts_trust_each_other(
    router: Callable[[], Router], underlay: Underlay, is_trusting: bool
) -> None:
    one, two = connect_pair(router, *(["--trusted-subnets=10.205.0.0/16"] if is_trusting else []))
    expected = " unencrypted vxlan " if is_trusting else f" encrypted   {sealed_overlay()} "
    for here in (one, two):
        eventually(lambda: expected in connections(here), lambda: logs_of(one, two))  # noqa: B023
        trusted = "10.205.0.0/16" if is_trusting else "none"
        assert f" TrustedSubnets: {trusted}\n" in here.ask("GET", "/status")[1]
    near, far = one.host.container(), two.host.container()
    with capture_underlay(underlay) as frames:
        sent = [
            send_between(near, far, f"10.32.{two.host.number}.1"),
            send_between(far, near, f"10.32.{one.host.number}.1"),
        ]
    assert len(frames) > 2
    assert [any(data in frame for frame in frames) for data in sent] == [is_trusting] * 2


@pytest.mark.parametrize(("is_trusting", "port"), [(False, 6785), (True, 6784)], ids=["untrusted", "trusted"])
@pytest.mark.guarantees(
    "holds even if weave is stopped and the firewall is flushed",
    "sends frames to the containers of other hosts that trust it",
)
def test_forged_unencrypted_frames_reach_no_container(
    router: Callable[[], Router], underlay: Underlay, is_trusting: bool, port: int
) -> None:
    one, trusted_host, outsider = router(), underlay.host(), underlay.host()
    host = one.host
    trust = [f"--trusted-subnets={trusted_host.address}/32,{host.address}/32"] if is_trusting else []
    one.start(password_option(one, PASSWORD), *trust)
    container = host.container()

    def reaches(sender: Host, address: str = host.address) -> bool:
        return is_delivered(socket_of(65534, sender.namespace), (address, port), container)

    assert (reaches(trusted_host), reaches(outsider)) == (is_trusting, False)
    assert not reaches(host) and not reaches(host, "255.255.255.255")
    assert call_in(host.namespace, lambda: has_guard(port, ()))
    one.kill()
    # As `weave expose` does while the router is stopped.
    rules = host.run("iptables -S"), host.run("iptables -t raw -S")
    call_in(host.namespace, lambda: ensure_rules_without_router(FirewallFacts()))
    assert (host.run("iptables -S"), host.run("iptables -t raw -S")) == rules
    host.run("iptables -F")
    assert (reaches(trusted_host), reaches(outsider)) == (is_trusting, False)
    if is_trusting:
        one.start()  # without a password
        assert reaches(outsider)
    else:
        call_in(host.namespace, tear_down)
    assert host.run("ip xfrm policy") == "" and not call_in(host.namespace, lambda: has_guard(port, ()))


@pytest.mark.parametrize("has_password", [False, True])
@pytest.mark.guarantees("without trusted subnets closes that gap")
def test_only_a_password_protects_from_a_bridge_that_is_created_while_the_router_is_stopped(
    router: Callable[[], Router], underlay: Underlay, has_password: bool
) -> None:
    one, sender = router(), underlay.namespace("new")
    one.start(*([password_option(one, PASSWORD)] if has_password else []))
    container = one.host.container()
    one.kill()
    one.host.run("ip link add lan0 up type bridge")
    one.host.run("ip addr add 172.30.0.1/24 dev lan0")
    one.host.run(f"ip link add port0 master lan0 up type veth peer name eth0 netns {sender}")
    for command in ("ip addr add 172.30.0.2/24 dev eth0", "ip link set eth0 up", "ping -c1 -w30 172.30.0.1"):
        underlay.run_in(sender, command)
    delivered = (is_delivered(socket_of(0, sender), ("172.30.0.1", port), container) for port in (6784, 6785))
    assert any(delivered) != has_password


def test_vxlan_device_is_not_up_without_its_firewall_rules(underlay: Underlay, mocker: MockerFixture) -> None:
    host = underlay.host()
    mocker.patch("weave_cli.host.network.ensure_rules", side_effect=HostError("no iptables"))
    config = make_network_config(
        DataPathSettings(name=PeerName(0x7A0000000001), mesh_port=6783, clear_sources=())
    )
    with pytest.raises(HostError, match="no iptables"):
        call_in(host.namespace, lambda: ensure_network(config))
    assert host.run("ip link show up type vxlan") == ""


def test_unencrypted_sleeve_frames_are_accepted_only_from_trusted_hosts(
    router: Callable[[], Router], underlay: Underlay
) -> None:
    one, two, outsider = router(), router(), underlay.host()
    one.start(password_option(one, PASSWORD), "--no-fastdp", f"--trusted-subnets={two.host.address}/32")
    two.start(password_option(two, PASSWORD), f"--trusted-subnets={one.host.address}/32", one.host.address)
    eventually(lambda: " unencrypted " in connections(one), lambda: logs_of(one, two))
    container = one.host.container()
    us, peer = (PeerName(0x7A0000000000 + here.host.number) for here in (one, two))
    capture = call_in(
        container, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(_ALL_PROTOCOLS))
    )
    reached = []
    with capture:
        capture.settimeout(0.2)
        for sender in (outsider, one.host, two.host):
            data = os.urandom(64)
            frame = PeerFrame(peer, us, bytes.fromhex("ffffffffffff0a000000009988b5") + data)
            received = []
            with udp_socket(sender.namespace) as forger:
                for _ in range(10):
                    forger.sendto(pack_peer_name(peer) + encode_frames([frame]), (one.host.address, 6783))
                    with contextlib.suppress(TimeoutError):
                        received.append(capture.recv(65536))
            if any(data in frame for frame in received):
                reached.append(sender)
    assert reached == [two.host], logs_of(one, two)


@pytest.mark.guarantees("is disconnected before any of its data is used")
def test_handshake_without_the_password_displaces_no_peer(router: Callable[[], Router]) -> None:
    """Protocol version 1 sends the name before it has proved the password."""
    one, two = connect_pair(router, "--conn-limit=5")
    before = report(one)["Router"]["TerminationCount"]
    with contextlib.ExitStack() as stack:
        clients = []
        # Half use the name of the real peer. The unknown names are enough to exhaust the limit.
        for number in range(40):
            name = PeerName(0x7A0000000000 + two.host.number if number % 2 else 0x020000000001 + number)
            features = Features(name=name, nickname="unproven", uid=number + 1, conn_id=number)
            key = Secret(b"a guess", os.urandom(KEY_SIZE)).public_key
            client = call_in(
                two.host.namespace, lambda: socket.create_connection((one.host.address, 6783), 30)
            )
            clients.append(stack.enter_context(client))
            with contextlib.suppress(ConnectionError):
                client.sendall(PROTOCOL_MAGIC + b"\1\1" + features.encode_version_1(key))
        # The others stay open, as if they were about to authenticate.
        for client in clients[::3]:
            with contextlib.suppress(ConnectionError):
                client.sendall(encode_stream((BYTES, os.urandom(40))))
                while client.recv(4096):
                    pass
        assert report(one)["Router"]["TerminationCount"] == before
        assert connections(one).count("established") == connections(two).count("established") == 1
        assert "unproven" not in one.ask("GET", "/status/peers")[1] + one.log()
