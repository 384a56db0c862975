"""On which networks the endpoint container of `weave forward` may take an address."""

from __future__ import annotations

import pytest

from weave_cli.cli.forward.lan import may_take_address

_WHOLE = {"Subnet": "192.0.2.0/24"}
_RANGED = {**_WHOLE, "IPRange": "192.0.2.64/28"}


@pytest.mark.parametrize(
    ("driver", "pools", "expected"),
    [
        ("bridge", [_WHOLE], True),
        ("macvlan", [_RANGED], True),
        ("macvlan", [_WHOLE], False),
        ("ipvlan", [_WHOLE], False),
        ("macvlan", [_RANGED, {"Subnet": "2001:db8::/64"}], False),
        ("macvlan", None, False),
    ],
)
def test_a_lan_needs_a_range_in_each_subnet(driver: str, pools: object, expected: bool) -> None:
    assert may_take_address({"Driver": driver, "IPAM": {"Config": pools}}) is expected
