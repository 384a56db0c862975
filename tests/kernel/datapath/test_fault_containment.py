"""A fault of one host, network, request or process does not spread in the data path."""

from __future__ import annotations

import os
import signal
import socket
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from tests.kernel.datapath.test_isolated_networks import BLUE, RED, ensure, reaches
from tests.kernel.harness.homes import Home
from tests.kernel.harness.namespaces import Underlay, call_in
from tests.kernel.harness.passwords import connections, logs_of
from tests.kernel.harness.programs import eventually, open_children
from tests.kernel.harness.routers import Router, overlays
from weave_cli.host.devices.tap import open_tap
from weave_cli.host.system.binaries import find_program

Routers = Callable[..., Router]


def kill_sleeve_process(router: Router) -> None:
    (child,) = open_children(router.pid)
    signal.pidfd_send_signal(child, signal.SIGKILL)
    os.close(child)


def test_forwarding_ports_to_one_host_does_not_cut_off_another_behind_that_nat(
    underlay: Underlay, router: Routers
) -> None:
    routers = server, forwarded, other = router(), router(), router()
    home = Home(underlay)
    home.move_in(forwarded.host, 2)
    home.move_in(other.host, 3)
    home.forward_to(forwarded.host)
    server.start()
    other.start(server.host.address)
    rented, at_home = server.host.container(), other.host.container()
    eventually(lambda: "vxlan=" in connections(server), server.log)
    assert reaches(rented, at_home, "10.32.3.1")

    forwarded.start(server.host.address)
    eventually(lambda: sorted(overlays(server)) == ["sleeve", "vxlan"], server.log)
    assert reaches(rented, forwarded.host.container(), "10.32.2.1")
    assert reaches(rented, at_home, "10.32.3.1"), logs_of(*routers)


def test_a_network_without_its_bridge_does_not_stop_the_others(router: Routers) -> None:
    here = router()
    here.start()
    here.host.run(f"ip link del {ensure(here, RED.key)}")
    ensure(here, BLUE.key)
    assert BLUE.tap in here.host.run(f"ip -br link show up master {BLUE.bridge}")


def test_a_network_whose_tap_name_is_taken_fails_alone(router: Routers) -> None:
    here = router()
    here.start()
    here.host.run(f"ip tuntap add {RED.tap} mode tap multi_queue")
    for _ in range(2):
        status, text = here.ask("PUT", f"/realm/{RED.key}")
        assert status != 200
        assert RED.tap in text
    ensure(here, BLUE.key)
    here.kill()
    here.start()
    assert BLUE.tap in here.host.run(f"ip -br link show up master {ensure(here, BLUE.key)}")
    here.host.run(f"ip link del {RED.tap}")
    assert RED.tap in here.host.run(f"ip -br link show up master {ensure(here, RED.key)}")


def test_the_sleeve_process_restarts_although_a_network_has_lost_its_tap(router: Routers) -> None:
    one, two = router(), router()
    one.start("--no-fastdp")
    two.start(one.host.address)
    near, far = one.host.container(), two.host.container()
    ensure(one, RED.key)
    assert reaches(near, far, "10.32.2.1")
    one.host.run(f"ip link del {RED.tap}")
    kill_sleeve_process(one)
    assert reaches(near, far, "10.32.2.1", tries=100)
    assert one.log().count("the forwarder ended") == 1


def test_a_network_is_completed_although_its_client_has_disconnected(router: Routers) -> None:
    here = router()
    here.start()
    # The router waits for a busy TAP device, so the request is certain to end halfway.
    tap = call_in(here.host.namespace, lambda: open_tap(name=RED.tap))
    with start_request(here, f"PUT /realm/{RED.key}"):
        eventually(lambda: count_tap_descriptors(here) == 2, here.log)
    here.wait_until_ready()
    os.close(tap)
    eventually(lambda: RED.tap in here.host.run("ip -br link"), here.log)
    for network in (BLUE, RED):
        assert network.tap in here.host.run(f"ip -br link show up master {ensure(here, network.key)}")


def test_expose_and_hide_are_completed_although_their_client_has_disconnected(
    router: Routers, tmp_path: Path
) -> None:
    pause = tmp_path / "pause"
    here = router()
    command = sys.executable, "-m", "weave_cli.router", f"--state-dir={here.state}", "--no-dns"
    here.run((*command, "--name=7a:00:00:00:00:01"), {"PATH": wrap_iptables_restore(pause)})
    here.wait_until_ready()
    for method, is_exposed in (("POST", True), ("DELETE", False)):
        pause.touch()
        with start_request(here, f"{method} /expose/10.9.0.1/24") as client:
            try:
                eventually(lambda: "waiting" in pause.read_text(), here.log)
                client.shutdown(socket.SHUT_WR)
                client.settimeout(20)
                assert client.recv(1) == b"", "the router ends the request without a response"
            finally:
                pause.unlink()
        assert here.ask("POST", "/expose/10.8.0.1/24")[0] == 204
        assert ("10.9.0.1/24" in here.host.run("ip address show weave")) == is_exposed
        assert ("10.9.0.0/24" in here.host.run("iptables-save")) == is_exposed


def wrap_iptables_restore(pause: Path) -> str:
    """Return a PATH with which a change of the firewall says so in this file, and waits while it exists."""
    for name in ("iptables-restore", "iptables-nft-restore", "iptables-legacy-restore"):
        wrapper = pause.with_name(name)
        wrapper.write_text(
            "#!/bin/sh\n"
            f"[ -e {pause} ] && echo waiting >{pause}\n"
            f"while [ -e {pause} ]; do sleep 0.05; done\n"
            f'exec {find_program(name)} "$@"\n'
        )
        wrapper.chmod(0o755)
    return f"{pause.parent}:{os.environ['PATH']}"


def start_request(router: Router, line: str) -> socket.socket:
    client = call_in(router.host.namespace, lambda: socket.create_connection(("127.0.0.1", 6784)))
    client.sendall(f"{line} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode())
    return client


def count_tap_descriptors(router: Router) -> int:
    count = 0
    for descriptor in Path(f"/proc/{router.pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            count += descriptor.readlink().name == "tun"
    return count
