from __future__ import annotations

import asyncio
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.peers.configured_peers import has_name, resolve_target


@pytest.fixture(autouse=True)
def resolver(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """A fake resolver; no query leaves this machine."""
    real = socket.getaddrinfo

    def lookup(host: str, *args: Any, **kwargs: Any) -> Any:
        if host == "two":
            addresses = ("10.0.0.3", "10.0.0.2", "10.0.0.3")
            return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (address, 0)) for address in addresses]
        if host == "host2":
            return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("10.0.0.2", 0))]
        if host.replace(".", "").isdigit():
            return real(host, *args, **kwargs)
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    yield


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("host2", "10.0.0.2"),
        ("host2:6784", "10.0.0.2:6784"),
        ("192.0.2.7", "192.0.2.7"),
        ("192.0.2.7:1", "192.0.2.7:1"),
        ("host2:http", "10.0.0.2:80"),
    ],
)
def test_target_keeps_its_text_and_gets_its_address(text: str, address: str) -> None:
    assert asyncio.run(resolve_target(text)) == DirectTarget(text=text, address=address)


def test_a_name_keeps_all_its_addresses() -> None:
    assert asyncio.run(resolve_target("two")) == DirectTarget("two", "10.0.0.3", ("10.0.0.2",))
    assert asyncio.run(resolve_target("two:1")) == DirectTarget("two:1", "10.0.0.3:1", ("10.0.0.2:1",))


def test_this_host_is_recognised_by_its_address() -> None:
    assert asyncio.run(resolve_target("127.0.1.1")).is_this_host


@pytest.mark.parametrize(("text", "expected"), [("host2", True), ("h:1", True), ("10.0.0.1:6783", False)])
def test_has_name_is_false_for_ip_addresses(text: str, expected: bool) -> None:
    assert has_name(text) is expected


@pytest.mark.parametrize(
    "text", ["", "a b", "http://x/", "x:", ":6783", "[::1]:", "[::1", "::1]:5", "g:h:i", "-x", "x\n"]
)
def test_invalid_target_is_reported(text: str) -> None:
    with pytest.raises(UsageError) as caught:
        asyncio.run(resolve_target(text))
    assert str(caught.value) == f'invalid peer name "{text}", should be host[:port]'


@pytest.mark.parametrize("port", ["0", "65536", "99999999", "no-such-service", "٣"])
def test_invalid_port_is_reported(port: str) -> None:
    with pytest.raises(UsageError) as caught:
        asyncio.run(resolve_target(f"host2:{port}"))
    assert f'invalid peer name "host2:{port}"' in str(caught.value)


@pytest.mark.parametrize("host", ["nowhere.invalid", "999.999.999.999"])
def test_unresolvable_name_is_reported(host: str) -> None:
    with pytest.raises(UsageError, match=f"^lookup {host}: Name or service not known$"):
        asyncio.run(resolve_target(f"{host}:6783"))
