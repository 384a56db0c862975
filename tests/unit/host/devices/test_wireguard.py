"""Reading the peers of the WireGuard device, from fake kernel responses."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from typing import Any

import pytest
from pyroute2.netlink.exceptions import NetlinkDumpInterrupted

from weave_cli.host.devices import wireguard
from weave_cli.net.overlays import TunnelPeer


class Attributes(dict[str, Any]):
    def get_attr(self, name: str) -> Any:
        return self.get(name)


def peer(number: int, **attributes: Any) -> Attributes:
    named = {f"WGPEER_A_{name.upper()}": value for name, value in attributes.items()}
    return Attributes(WGPEER_A_PUBLIC_KEY=b64encode(bytes([number]) * 32), **named)


def allowed(address: str) -> list[dict[str, str]]:
    return [{"addr": f"{address}/32"}]


class Device:
    """Responds with these messages, after the given number of interrupted dumps."""

    def __init__(self, messages: list[Attributes], interruptions: int = 0) -> None:
        self._messages = messages
        self._interruptions = interruptions
        self.changes: list[dict[str, Any]] = []

    def set(self, name: str, *, peer: dict[str, Any]) -> None:
        self.changes.append(peer)

    def info(self, name: str) -> Iterator[Attributes]:
        yield self._messages[0]
        if self._interruptions:
            self._interruptions -= 1
            raise NetlinkDumpInterrupted
        yield from self._messages[1:]


def read(monkeypatch: pytest.MonkeyPatch, device: Device) -> dict[str, str]:
    @contextmanager
    def open_device() -> Iterator[Device]:
        yield device

    monkeypatch.setattr(wireguard, "_open_wireguard", open_device)
    return wireguard.read_endpoints()


def test_reading_peers_is_repeated_when_they_change_meanwhile(monkeypatch: pytest.MonkeyPatch) -> None:
    messages = [
        Attributes(
            WGDEVICE_A_PEERS=[
                peer(n, allowedips=allowed(f"10.0.0.{n}"), endpoint={"addr": f"::{n}", "port": 6784})
            ]
        )
        for n in (1, 2)
    ]
    assert read(monkeypatch, Device(messages, 3)) == {"10.0.0.1": "::1", "10.0.0.2": "::2"}


def test_peer_split_across_two_messages_is_merged(monkeypatch: pytest.MonkeyPatch) -> None:
    first = peer(1, endpoint={"addr": "192.0.2.1", "port": 6784}, preshared_key=b64encode(bytes(32)))
    second = peer(1, allowedips=allowed("10.0.0.1"))
    messages = [Attributes(WGDEVICE_A_PEERS=[part]) for part in (first, second)]
    assert read(monkeypatch, Device(messages)) == {"10.0.0.1": "192.0.2.1"}


def test_a_peer_that_has_lost_its_allowed_address_is_restored(monkeypatch: pytest.MonkeyPatch) -> None:
    damaged = peer(1, endpoint={"addr": "192.0.2.1", "port": 6784}, preshared_key=b64encode(bytes(32)))
    device = Device([Attributes(WGDEVICE_A_PEERS=[damaged])])
    monkeypatch.setattr(wireguard, "_open_wireguard", lambda: nullcontext(device))
    wireguard.reconcile_peers({"10.0.0.1": TunnelPeer(bytes([1]) * 32, bytes(32), ("192.0.2.1", 6784))})
    last = device.changes[-1]
    assert (last.get("allowed_ips"), last.get("endpoint_addr")) == (["10.0.0.1/32"], "192.0.2.1")
