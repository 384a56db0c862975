"""On which networks the endpoint container of `weave forward` may take an address."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from weave_cli.base.errors import HostError
from weave_cli.base.settings import read_settings
from weave_cli.cli.forward import relay
from weave_cli.cli.forward.frames import RelayRequest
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


def test_an_unreachable_machine_on_the_lan_gets_its_own_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    network = {"Name": "iot", "Driver": "macvlan", "IPAM": {"Config": [_WHOLE]}}
    monkeypatch.setattr(relay.lookup, "list_network_rows", lambda _: [network])
    monkeypatch.setattr(relay, "read_only_networks", tuple)
    monkeypatch.setattr(relay.lan, "create_socket", Mock(side_effect=TimeoutError))
    far_end = relay._Relay(Mock(), read_settings({}), RelayRequest("192.0.2.77", "80", "", "", "image"))
    far_end._set_up()
    with pytest.raises(HostError) as raised:
        far_end._connect(1)
    assert "needs a route" in raised.value.hint
