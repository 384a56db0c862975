from __future__ import annotations

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import (
    Cidr,
    Fixed,
    FromSubnet,
    Range,
    check_assignable,
    format_address,
    parse_address,
    parse_cidr,
    parse_subnet,
    parse_trusted_subnets,
    split_address_specs,
    split_addresses,
)


@given(st.integers(0, (1 << 32) - 1))
def test_every_address_round_trips_through_text(address: int) -> None:
    assert format_address(address) == str(ipaddress.IPv4Address(address))
    assert parse_address(format_address(address)) == address


@pytest.mark.parametrize(
    "text",
    [
        *("", "10.0.0", "10.0.0.0.1", "10.0.0.256", "10.0.0.-1", " 10.0.0.1", "10.0.0.1\n", "10.0.0.1/8"),
        *("a.b.c.d", "0x10.0.0.1", "::1", "10.0.0.010", "00.0.0.0", "1٣.0.0.1", "10..0.1", "1000.0.0.1"),
    ],
)
def test_invalid_address_is_reported(text: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_address(text)
    assert str(caught.value) == f"invalid IP Address: {text}"


@given(st.integers(0, (1 << 32) - 1), st.integers(0, 32))
def test_networks_match_the_ipaddress_module(address: int, prefix_len: int) -> None:
    cidr = Cidr(address, prefix_len)
    assert parse_cidr(str(cidr)) == cidr
    network = ipaddress.IPv4Network((address, prefix_len), strict=False)
    assert (cidr.network.start, cidr.network.size) == (int(network.network_address), network.num_addresses)
    assert cidr.is_network == (address == int(network.network_address))
    assert address in cidr.network


@pytest.mark.parametrize("text", ["10.0.0.0", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/-1", "10.0.0/8", "/8"])
def test_invalid_cidr_is_reported(text: str) -> None:
    with pytest.raises(UsageError) as caught:
        parse_cidr(text)
    assert str(caught.value) == f"invalid CIDR address: {text}"


def test_first_and_last_address_are_not_usable() -> None:
    assert parse_cidr("10.1.2.77/24").usable == Range(parse_address("10.1.2.1"), parse_address("10.1.2.255"))
    assert parse_cidr("0.0.0.0/0").usable.size == (1 << 32) - 2


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("10.0.0.1/24", "invalid subnet - bits after network prefix are not all zero: 10.0.0.1/24"),
        ("10.0.0.0/31", "invalid subnet - smaller than minimum size 4: 10.0.0.0/31"),
        ("10.0.0.0/32", "invalid subnet - smaller than minimum size 4: 10.0.0.0/32"),
        ("ten/8", "invalid CIDR address: ten/8"),
    ],
)
def test_subnets_are_checked(text: str, message: str) -> None:
    with pytest.raises(UsageError) as raised:
        parse_subnet(text)
    assert str(raised.value) == message


def test_smallest_and_largest_subnets_are_accepted() -> None:
    assert parse_subnet("10.0.0.252/30") == Cidr(parse_address("10.0.0.252"), 30)
    assert parse_subnet("0.0.0.0/0") == Cidr(0, 0)


@given(*[st.integers(0, 20)] * 4)
def test_ranges_overlap_when_an_address_is_in_both(a: int, b: int, c: int, d: int) -> None:
    one, other = Range(min(a, b), max(a, b) + 1), Range(min(c, d), max(c, d) + 1)
    common = [address for address in range(22) if address in one and address in other]
    assert one.overlaps(other) == bool(common)
    assert other.overlaps(one) == bool(common)


def test_range_is_written_with_its_last_address() -> None:
    assert str(parse_cidr("10.32.0.0/12").network) == "10.32.0.0-10.47.255.255"


@pytest.mark.parametrize(
    ("text", "networks"),
    [
        ("", []),
        ("10.0.0.0/8", ["10.0.0.0/8"]),
        ("10.1.2.3/8,192.168.0.0/16", ["10.0.0.0/8", "192.168.0.0/16"]),
        ("10.0.0.1/32, 10.0.0.2/32", ["10.0.0.1/32", "10.0.0.2/32"]),
        ("0.0.0.0/0", ["0.0.0.0/0"]),
    ],
)
def test_trusted_subnets_are_comma_separated(text: str, networks: list[str]) -> None:
    assert [str(subnet) for subnet in parse_trusted_subnets(text)] == networks


@pytest.mark.parametrize("text", ["10.0.0.0", "10.0.0.0/8,", ",", "10.0.0.0/33", "10.0.0.0/8;10.1.0.0/16"])
def test_invalid_subnet_list_is_rejected(text: str) -> None:
    with pytest.raises(UsageError, match="invalid CIDR address"):
        parse_trusted_subnets(text)


def test_address_specs_end_at_the_first_other_argument() -> None:
    arguments = ["10.2.1.1/24", "ip:10.2.2.1/24", "net:10.2.3.0/24", "net:default", "box", "10.9.9.9/8"]
    specs, rest = split_address_specs(arguments)
    assert specs == (
        Fixed(parse_cidr("10.2.1.1/24")),
        Fixed(parse_cidr("10.2.2.1/24")),
        FromSubnet(parse_cidr("10.2.3.0/24")),
        FromSubnet(None),
    )
    assert rest == ("box", "10.9.9.9/8")


@pytest.mark.parametrize(
    "arguments",
    [(), ("box",), ("10.2.1.1", "box"), ("ip:default",), ("net:",), ("ip:10.2.1.1",), ("a10.2.1.1/24",)],
)
def test_no_address_spec_means_the_default_subnet(arguments: tuple[str, ...]) -> None:
    assert split_address_specs(arguments) == ((FromSubnet(None),), arguments)


@pytest.mark.parametrize("argument", ["999.0.0.1/99", "ip:10.2.1.1/33", "net:10.2.1.1/24", "net:10.2.1.0/31"])
def test_invalid_address_spec_is_reported(argument: str) -> None:
    with pytest.raises(UsageError, match=argument.rpartition(":")[2]):
        split_address_specs([argument, "box"])


def test_plain_addresses_end_at_the_first_other_argument() -> None:
    assert split_addresses(["10.2.1.1", "10.2.1.2", "box", "10.9.9.9"]) == (
        (parse_address("10.2.1.1"), parse_address("10.2.1.2")),
        ("box", "10.9.9.9"),
    )
    with pytest.raises(UsageError, match=r"300\.1\.1\.1"):
        split_addresses(["300.1.1.1"])


@pytest.mark.parametrize(
    ("argument", "kind"),
    [
        ("127.0.0.1/8", "a loopback address"),
        ("0.0.0.1/24", "a reserved address"),
        ("224.0.0.1/24", "a multicast address"),
        ("10.2.1.255/24", "the broadcast address of 10.2.1.0/24"),
        ("ip:10.2.1.3/30", "the broadcast address of 10.2.1.0/30"),
        ("255.255.255.255/0", "the broadcast address of 0.0.0.0/0"),
    ],
)
def test_unassignable_addresses_are_rejected(argument: str, kind: str) -> None:
    specs, _ = split_address_specs([argument])
    with pytest.raises(UsageError, match=kind):
        check_assignable(specs)


@pytest.mark.parametrize(
    "argument",
    ["10.2.1.0/24", "10.2.1.0/31", "10.2.1.1/31", "10.2.1.0/32", "10.2.1.255/16", "net:10.2.1.0/24"],
)
def test_other_addresses_can_be_assigned(argument: str) -> None:
    check_assignable(split_address_specs([argument])[0])
