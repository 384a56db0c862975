from __future__ import annotations

import socket
from ipaddress import ip_address

import pytest

from weave_cli.cli.doctor.checks.published_ports import find_only_weave_address
from weave_cli.host.system.listeners import list_listeners

_OURS = {ip_address("10.48.0.1"), ip_address("fd00::1")}


@pytest.mark.parametrize(
    ("bound", "expected"),
    [
        ("10.48.0.1", "10.48.0.1"),
        ("127.0.0.1 fe80::1 fd00::1", "fd00::1"),
        ("10.48.0.1 172.18.0.2", None),
        ("10.48.0.1 ::", None),
        ("0.0.0.0", None),
        ("127.0.0.1", None),
        ("", None),
    ],
)
def test_only_a_port_that_a_bridge_would_serve_is_noted(bound: str, expected: str | None) -> None:
    address = find_only_weave_address([ip_address(text) for text in bound.split()], _OURS)
    assert (address and str(address)) == expected


@pytest.mark.parametrize(
    ("address", "expected"), [("127.0.0.2", "127.0.0.2"), ("::ffff:127.0.0.2", "127.0.0.2"), ("::1", "::1")]
)
def test_listeners_are_read_in_both_families(address: str, expected: str) -> None:
    with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as server:
        server.bind((address, 0))
        listener = ip_address(expected), server.getsockname()[1]
        assert listener not in list_listeners("tcp")
        server.listen()
        assert listener in list_listeners("tcp")
