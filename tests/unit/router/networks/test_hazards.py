"""Which addresses of a shared network must not be handed out."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Range, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.networks.hazards import AddressHazards

_OTHER = PeerName(2)
_SHOP = Definition(version=1, subnet="10.48.0.0/24", allocated_from="10.32.0.0/24")
_SUBNET = parse_cidr(_SHOP.subnet).network
_ADDRESS = _SUBNET.start + 5
_OFFSET = _SUBNET.start - _SHOP.reserved.address


def find(
    latest,
    offset=_OFFSET,
    *,
    held=None,
    users=(),
    uses_latest=True,
    former=None,
    is_following=False,
    nickname="host2",
):
    """The hazard for _ADDRESS. former: a definition that the other host may still have."""
    channel = SimpleNamespace(
        list_unaccepted=lambda name: (), latest=latest, held=held or {}, networks=latest | (held or {})
    )
    blocks = FormerBlocks(lambda: [_OTHER], lambda _: is_following)
    blocks.observe([former] if former else [])
    blocks.observe(latest.values())
    hazards = AddressHazards(
        channel,
        blocks,
        list_users=lambda _: users,
        uses_latest=lambda _: uses_latest,
        label=lambda _: nickname,
        clock=lambda: 0,
    )
    return hazards.find(_ADDRESS, offset)


@pytest.mark.parametrize(
    ("options", "is_hazard"), [({}, False), ({"uses_latest": False}, True), ({"held": {"shop": _SHOP}}, True)]
)
def test_an_address_of_another_host_is_avoided_while_either_host_has_an_outdated_network(options, is_hazard):
    expected = (Range(_ADDRESS, _ADDRESS + 1), "is in use on host2") if is_hazard else None
    assert find({"shop": _SHOP}, users=[_OTHER], **options) == expected


@pytest.mark.parametrize(
    ("fields", "is_hazard"),
    [
        ({}, True),
        ({"is_removed": True}, False),
        ({"allocated_from": None}, False),
        ({"subnet": "10.49.0.0/24"}, False),
    ],
)
def test_a_subnet_outside_the_range_is_avoided_if_it_has_no_counterpart(fields, is_hazard):
    expected = (_SUBNET, "is on network shop, which overlaps another network") if is_hazard else None
    assert find({"shop": replace(_SHOP, **fields)}, offset=0) == expected


@pytest.mark.parametrize(
    ("name", "fields", "offset", "is_hazard"),
    [
        ("old", {}, _OFFSET - 256, True),
        ("old", {}, _OFFSET, False),
        ("old", {"is_removed": True}, _OFFSET - 256, False),
        ("old", {"subnet": "10.49.0.0/24"}, _OFFSET - 256, False),
        ("shop", {}, _OFFSET - 256, False),
    ],
)
def test_a_network_is_avoided_while_an_outdated_one_gives_it_other_counterparts(
    name, fields, offset, is_hazard
):
    held = {name: replace(_SHOP, allocated_from="10.32.1.0/24")}
    expected = (_SUBNET, "is on network shop, which overlaps an outdated network of this host")
    assert find({"shop": replace(_SHOP, **fields)}, offset, held=held) == (expected if is_hazard else None)


@pytest.mark.parametrize(
    ("subnet", "allocated_from", "is_following", "is_hazard"),
    [
        ("10.48.0.0/25", "10.32.9.0/25", False, True),
        ("10.48.0.0/25", "10.32.9.0/25", True, False),
        ("10.48.0.0/25", "10.32.0.0/25", False, False),
        ("10.48.0.128/25", "10.32.9.0/25", False, False),
        ("10.48.0.0/24", "10.32.9.0/24", False, False),
    ],
)
def test_a_part_that_an_absent_host_maps_differently_is_avoided(
    subnet, allocated_from, is_following, is_hazard
):
    former = replace(_SHOP, subnet=subnet, allocated_from=allocated_from)
    latest = {
        "shop": _SHOP,
        "old": replace(former, is_removed=True),
        "far": replace(_SHOP, subnet="10.49.0.0/24"),
    }
    expected = (parse_cidr(subnet).network, f"may be in use on host2, which still has the subnet {subnet}")
    assert find(latest, former=former, is_following=is_following) == (expected if is_hazard else None)


def test_a_nickname_cannot_control_the_terminal():
    hazard = find({"shop": _SHOP}, users=[_OTHER], uses_latest=False, nickname="two\x1b[31m\nlines")
    assert hazard.reason == r"is in use on two\x1b[31m\nlines"
