"""The bridge's TAP port and its forwarding entries."""

from __future__ import annotations

import json
import os
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from tests.kernel.harness.programs import eventually
from weave_cli.base.errors import HostError
from weave_cli.host.devices.bridge import ensure_bridge, get_bridge
from weave_cli.host.devices.fdb import TapEntries
from weave_cli.host.devices.tap import ensure_tap_port, is_tun_present, open_tap
from weave_cli.host.netlink.links import Link
from weave_cli.host.network import tear_down

MACS = [bytes.fromhex(f"0a000000000{number}") for number in range(3)]


@pytest.fixture
def host(underlay: Underlay) -> Host:
    host = underlay.host()
    call_in(host.namespace, lambda: ensure_bridge("7a:00:00:00:00:01", 1450))
    return host


@pytest.fixture
def tap(host: Host) -> Iterator[int]:
    descriptor = call_in(host.namespace, open_tap)
    call_in(host.namespace, lambda: ensure_tap_port(1450))
    yield descriptor
    os.close(descriptor)


@pytest.fixture
def entries(host: Host, tap: int) -> Iterator[TapEntries]:
    port = call_in(host.namespace, lambda: ensure_tap_port(1450))
    assert port is not None
    entries = call_in(host.namespace, lambda: TapEntries(port.index))
    yield entries
    entries.close()


def port_by_mac(host: Host) -> dict[str, str]:
    """Map our MAC addresses to their ports in the bridge's table."""
    listed = json.loads(host.run("bridge -j fdb show br weave"))
    return {entry["mac"]: entry["ifname"] for entry in listed if entry["mac"].startswith("0a:00:00:00:00")}


def test_device_that_is_closed_while_it_is_set_up_counts_as_absent(
    host: Host, monkeypatch: pytest.MonkeyPatch
) -> None:
    descriptor = call_in(host.namespace, open_tap)

    def close_first(name: str) -> Link:
        os.close(descriptor)
        return get_bridge(name)

    monkeypatch.setattr("weave_cli.host.devices.tap.get_bridge", close_first)
    assert call_in(host.namespace, lambda: ensure_tap_port(1450)) is None


def test_port_is_isolated_learns_nothing_and_is_flooded(host: Host, tap: int) -> None:
    (link,) = json.loads(host.run("ip -j -d link show weave-tap"))
    port = link["linkinfo"]["info_slave_data"]
    assert (link["mtu"], link["master"]) == (1450, "weave")
    assert (port["isolated"], port["learning"], port["flood"]) == (True, False, True)
    assert "UP" in link["flags"]


def test_device_disappears_when_closed(host: Host) -> None:
    descriptor = call_in(host.namespace, open_tap)
    assert "weave-tap" in host.run("ip -br link")
    os.close(descriptor)
    assert "weave-tap" not in host.run("ip -br link")
    assert call_in(host.namespace, lambda: ensure_tap_port(1450)) is None


def test_open_waits_for_a_busy_device(host: Host) -> None:
    first = call_in(host.namespace, open_tap)

    def replace_it() -> int:
        threading.Timer(0.3, os.close, [first]).start()
        return open_tap()

    os.close(call_in(host.namespace, replace_it))


def test_conflicting_device_is_reported(host: Host) -> None:
    host.run("ip link add weave-tap type veth peer name other")
    with pytest.raises(HostError, match="weave-tap") as caught:
        call_in(host.namespace, open_tap)
    assert caught.value.hint == (
        "Another device has that name. Deleting it cuts off what uses it."
        " If nothing does, run 'ip link del weave-tap'."
    )


def test_missing_tun_driver_is_reported(host: Host, tmp_path: Path) -> None:
    control = str(tmp_path / "tun")
    assert not is_tun_present(control)
    with pytest.raises(HostError, match="cannot open") as caught:
        call_in(host.namespace, lambda: open_tap(control=control))
    assert caught.value.hint is not None and "modprobe tun" in caught.value.hint


def test_reset_removes_the_device_while_it_is_open(host: Host, tap: int) -> None:
    assert "weave-tap" in call_in(host.namespace, tear_down)
    assert "weave-tap" not in host.run("ip -br link")


def test_large_batches_work_even_if_every_request_fails(host: Host, entries: TapEntries) -> None:
    many = [number.to_bytes(6, "big") for number in range(0x0A0000000000, 0x0A0000000000 + 1000)]
    entries.put(many)
    assert len(port_by_mac(host)) == 256  # those that begin with 0a:00:00:00:00
    for _ in range(2):
        entries.drop(many)
    assert port_by_mac(host) == {}


def test_container_that_moves_to_this_host_takes_over_its_entry(host: Host, entries: TapEntries) -> None:
    container = host.container()
    entries.put(MACS)
    frame = b"\xff" * 6 + MACS[0] + b"\x88\xb5" + bytes(50)
    with call_in(container, lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW)) as sender:
        sender.bind(("eth0", 0))
        sender.send(frame)
        eventually(lambda: port_by_mac(host)[MACS[0].hex(":")] == "vethwl1", lambda: str(port_by_mac(host)))
    entries.drop(MACS)
    assert port_by_mac(host) == {MACS[0].hex(":"): "vethwl1"}, "entries on other ports are kept"
    entries.put(MACS[:1])
    assert port_by_mac(host) == {MACS[0].hex(":"): "weave-tap"}, "it moved away again"


def test_kernel_errors_are_reported(host: Host, entries: TapEntries) -> None:
    host.run("ip link del weave")
    with pytest.raises(HostError, match="cannot change the bridge's entries"):
        entries.put(MACS)


def test_bridge_does_not_learn_from_the_tap_port(host: Host, tap: int, entries: TapEntries) -> None:
    no_offload = bytes(10)
    os.write(tap, no_offload + b"\xff" * 6 + MACS[0] + b"\x88\xb5" + bytes(50))
    assert port_by_mac(host) == {}
