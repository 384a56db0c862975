"""Container traffic between real routers: across restarts, and in partial meshes."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.kernel.harness.datapath_traffic import ETHERTYPE, exchange, mac_of, receive_test_frames, stream
from tests.kernel.harness.namespaces import packet_socket, udp_socket
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router, wait_for_overlays

Launch = Callable[..., Router]


class Echo:
    """Sends a request to another container every 20 ms, and counts the replies."""

    def __init__(self, one: str, other: str, address: str) -> None:
        self._sender = udp_socket(one)
        self._receiver = udp_socket(other, port=5001)
        self._address = address
        self._stop = threading.Event()
        self.requests = 0
        self.replies = 0
        self._threads = [
            threading.Thread(target=work) for work in (self._send_requests, self._send_replies, self._count)
        ]
        for udp in (self._sender, self._receiver):
            udp.settimeout(0.2)
        for thread in self._threads:
            thread.start()

    def end(self) -> None:
        self._stop.set()
        for thread in self._threads:
            thread.join()
        self._sender.close()
        self._receiver.close()

    def _send_requests(self) -> None:
        while not self._stop.is_set():
            self._sender.sendto(b"?", (self._address, 5001))
            self.requests += 1
            time.sleep(0.02)

    def _send_replies(self) -> None:
        while not self._stop.is_set():
            try:
                _, source = self._receiver.recvfrom(10)
                self._receiver.sendto(b"!", source)
            except TimeoutError:
                pass

    def _count(self) -> None:
        while not self._stop.is_set():
            try:
                self._sender.recv(10)
                self.replies += 1
            except TimeoutError:
                pass


@contextmanager
def echo(one: str, other: str, address: str) -> Iterator[Echo]:
    pinger = Echo(one, other, address)
    eventually(lambda: pinger.replies > 10, lambda: "no replies")
    yield pinger
    pinger.end()


@pytest.mark.parametrize("ending", ["stop", "kill"])
def test_vxlan_traffic_continues_while_a_router_restarts(router: Launch, ending: str) -> None:
    one, two = router(), router()
    two.start()
    one.start(two.host.address)
    wait_for_overlays(one, ["vxlan"])
    wait_for_overlays(two, ["vxlan"])
    with echo(one.host.container(), two.host.container(), "10.32.2.1") as pinger:
        time.sleep(1)
        before = pinger.requests - pinger.replies
        two.stop() if ending == "stop" else two.kill()
        two.start()
        wait_for_overlays(one, ["vxlan"])
        wait_for_overlays(two, ["vxlan"])
        time.sleep(2)
        lost = pinger.requests - pinger.replies - before
    assert lost <= 3, f"{lost} of {pinger.requests}"


def test_sleeve_traffic_resumes_after_a_router_restart(router: Launch) -> None:
    one, two = router(), router()
    two.host.block_udp(6784)
    two.start()
    one.start(two.host.address)
    wait_for_overlays(one, ["sleeve"])
    wait_for_overlays(two, ["sleeve"])
    with stream(one.host.container(), two.host.container(), "10.32.2.1") as running:
        running.wait_for_progress()
        two.kill()
        two.start()
        wait_for_overlays(one, ["sleeve"])
        running.wait_for_progress()


def test_the_first_broadcast_of_a_new_connection_arrives(router: Launch) -> None:
    one, two = router(), router()
    two.host.block_udp(6784)
    containers = []
    for started in (two, one):
        started.start()
        containers.append(started.host.container())
    with packet_socket(containers[0]) as there, packet_socket(containers[1]) as here:
        one.ask("POST", f"/connect?peer={two.host.address}")
        wait_for_overlays(one, ["sleeve"])
        frame = b"\xff" * 6 + mac_of(here) + ETHERTYPE + b"the first"
        here.send(frame)
        assert receive_test_frames(there, 2) == [frame]


def test_report_shows_the_overlay_and_mac_locations(router: Launch, tmp_path: Path) -> None:
    one, two = router(), router()
    two.host.block_udp(6784)
    two.start()
    one.start(two.host.address)
    wait_for_overlays(one, ["sleeve"])
    eventually(lambda: "vxlan=our heartbeats to" in one.ask("GET", "/status/connections")[1], one.log)
    eventually(lambda: " mtu=1438 vxlan=" in one.ask("GET", "/status/connections")[1], one.log)
    here, there = one.host.container(), two.host.container()
    exchange(here, there, "10.32.2.1")
    mac = two.host.underlay.run_in(there, "cat /sys/class/net/eth0/address").strip()
    status, text = one.ask("GET", "/report?format={{json%20.}}")
    assert status == 200
    report = json.loads(text)["Router"]
    (entry,) = [line for line in report["MACs"] if line["Mac"] == mac]
    assert (entry["Name"], entry["NickName"]) == ("7a:00:00:00:00:02", "host2")
    assert report["OverlayDiagnostics"]["vxlan"]["Carriage"] == [
        {"Name": "7a:00:00:00:00:02", "Address": two.host.address, "Carries": "nothing"}
    ]
    assert report["Interface"] == "weave-vxlan (via kernel), weave-tap (via sleeve)"
