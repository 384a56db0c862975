from __future__ import annotations

import pytest

from weave_cli.base.errors import HostError
from weave_cli.host.system import own_addresses
from weave_cli.host.system.own_addresses import has_moved, is_own_address
from weave_cli.net.addresses import Cidr, parse_address

_ADDRESSES = {2: [Cidr(parse_address("10.0.0.1"), 24), Cidr(parse_address("10.0.0.5"), 24)]}


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("10.0.0.1", True),
        ("10.0.0.5", True),
        ("10.0.0.2", False),
        ("127.0.1.1", True),
        ("0.0.0.0", True),
        ("::1", True),
        ("2001:db8::1", False),
        ("fe80::1%eth0", False),
    ],
)
def test_device_and_loopback_addresses_are_own(
    address: str, expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(own_addresses, "dump_addresses", lambda: _ADDRESSES)
    assert is_own_address(address) is expected


def test_loopback_is_own_even_if_netlink_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse() -> None:
        raise HostError("cannot list network devices")

    monkeypatch.setattr(own_addresses, "dump_addresses", refuse)
    assert is_own_address("127.0.0.1") and not is_own_address("10.0.0.1")


@pytest.mark.parametrize(
    ("own", "remote", "expected"),
    [
        ("192.0.2.1", "127.0.0.1", True),
        ("127.0.0.1", "127.0.0.1", False),
        # still assigned, although the route to that peer uses another source
        ("10.0.0.1", "127.0.0.1", False),
        # connect fails, as it does without a route
        ("192.0.2.1", "255.255.255.255", False),
    ],
)
def test_host_has_moved_when_its_address_is_gone_and_another_one_works(
    own: str, remote: str, expected: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(own_addresses, "dump_addresses", lambda: _ADDRESSES)
    assert has_moved(own, remote) is expected
