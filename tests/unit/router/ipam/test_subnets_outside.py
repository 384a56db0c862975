"""The allocator's service with networks whose subnet is outside the address range."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.unit.router.ipam.addresses import SHOP, Addresses
from tests.unit.router.ipam.builders import BIG, US, WHOLE, Host
from weave_cli.base.errors import RouterError
from weave_cli.net.addresses import Cidr, Range, parse_address, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.ipam.operations import Cause, Succeeded
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router.networks.placement import SubnetOffsets, list_blocks
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError


@pytest.fixture
def addresses(tmp_path: Path) -> Iterator[Addresses]:
    addresses = Addresses(tmp_path / "weave.db")
    yield addresses
    addresses.router.store.close()


def test_addresses_are_allocated_inside_the_range(addresses: Addresses) -> None:
    assert addresses.allocate("10.48.8.0/24") == "10.48.8.1/24"
    addresses.claim("10.48.8.77/24")
    addresses.claim("10.48.8.78/24", ident="10.48.8.78")
    assert addresses.allocated() == {"10.32.8.1/24", "10.32.8.77/24", "10.32.8.78/24"}
    seen = {"10.48.8.1", "10.48.8.77", "10.48.8.78"}
    assert addresses.owned() == {address: [f"{address}/24"] for address in seen}
    part = parse_cidr("10.48.8.0/24")
    assert addresses.service.lookup("10.48.8.1", part) == [parse_cidr("10.48.8.1/24")]
    addresses.service.delete("10.48.8.1")
    addresses.service.free("10.48.8.77", parse_address("10.48.8.77"))
    assert addresses.allocated() == {"10.32.8.78/24"}


def test_other_subnets_are_not_translated(addresses: Addresses) -> None:
    assert addresses.allocate("10.32.9.0/24") == "10.32.9.1/24"
    addresses.claim("10.99.1.1/16")
    assert addresses.allocated() == {"10.32.9.1/24", "10.99.1.1/16"}
    with pytest.raises(RouterError, match=r"10\.99\.0\.0/16 out of bounds"):
        addresses.allocate("10.99.0.0/16")


def test_an_address_outlives_its_network(addresses: Addresses) -> None:
    addresses.allocate("10.48.8.0/24")
    addresses.networks.clear()
    addresses.service.networks_changed()
    assert addresses.owned() == {"10.48.8.1": ["10.48.8.1/24"]}
    addresses.service.delete("10.48.8.1")
    assert addresses.allocated() == set()


def test_error_for_an_address_in_use_names_both_addresses(addresses: Addresses) -> None:
    addresses.claim("10.32.8.7/12")
    with pytest.raises(RequestRefusedError) as refused:
        addresses.claim("10.48.8.7/24")
    assert refused.value.message == (
        "Unable to claim: address 10.48.8.7/24 already in use (allocated as 10.32.8.7)"
    )
    assert (refused.value.reason, refused.value.owner) == (Reason.ADDRESS_IN_USE, "")


def test_host_that_lost_its_data_claims_counterparts_when_it_learns_of_the_network(
    addresses: Addresses,
) -> None:
    addresses.networks = []
    addresses.service.networks_changed()
    addresses.claim("10.48.8.7/24", ident="10.48.8.7")
    assert addresses.allocated() == {"10.48.8.7/24"}
    addresses.networks = [SHOP]
    for _ in range(2):
        addresses.service.networks_changed()
        assert addresses.allocated() == {"10.48.8.7/24", "10.32.8.7/24"}
    assert addresses.owned() == {"10.48.8.7": ["10.48.8.7/24"]}
    addresses.service.delete("10.48.8.7")
    assert addresses.allocated() == set()


def test_automatic_network_avoids_parts_reserved_for_other_networks(addresses: Addresses) -> None:
    """Otherwise `--ip` would be refused there for an address that appears to be unused."""
    assert addresses.allocate("10.32.8.0/22") == "10.32.10.0/22"
    # Unless no other address is free.
    assert addresses.allocate("10.32.8.0/23") == "10.32.8.1/23"


@pytest.mark.parametrize("is_reachable", [True, False])
def test_reserved_addresses_are_used_if_no_peer_donates_others(is_reachable: bool) -> None:
    """This host's only range is reserved for another network."""
    part = Range(WHOLE.start + 64, WHOLE.start + 128)
    entries = [(WHOLE.start, BIG, 64), (part.start, US, 64), (part.end, BIG, 128)]
    host = Host(Ring(WHOLE, [Entry(token=token, peer=peer, free=free) for token, peer, free in entries]))
    host.pool.network_parts = (part,)
    if not is_reachable:
        host.messenger.unreachable = {BIG}
    host.allocate()
    if is_reachable:
        assert host.events() == [] and host.messenger.asked == [(BIG, WHOLE)]
        host.operations.retry(0.0, Cause.TIMEOUT)
    assert host.events() == [Succeeded(1, Cidr(part.start, 24))]


def test_no_address_has_two_counterparts() -> None:
    """Two hosts created networks concurrently."""
    newer = Definition(version=6, subnet="10.48.0.0/16", allocated_from="10.33.0.0/16")
    removed = Definition(version=1, subnet="10.48.8.0/25", allocated_from="10.34.0.0/25", is_removed=True)
    offsets = SubnetOffsets.of([newer, removed, SHOP])
    assert offsets.find(parse_cidr("10.48.8.7/32").network) == 16 << 16
    assert offsets.find(parse_cidr("10.48.0.0/16").network) == 0


@pytest.mark.parametrize(
    ("whole", "first", "count"),
    [
        ("10.32.0.0/12", "10.48.0.0/12", 15),
        ("10.240.0.0/12", "10.0.0.0/12", 15),
        ("10.2.0.0/16", "10.3.0.0/16", 16),
        ("172.30.0.0/16", "10.48.0.0/16", 16),
        ("10.0.0.0/8", None, 0),
        ("0.0.0.0/4", None, 0),
    ],
)
def test_blocks_are_outside_the_range(whole: str, first: str | None, count: int) -> None:
    blocks = list_blocks(parse_cidr(whole))
    assert len(set(blocks)) == len(blocks) == count
    assert [str(block) for block in blocks[:1]] == ([first] if first else [])
    private = parse_cidr("10.0.0.0/8").network
    assert all(block.address in private and block.is_network for block in blocks)
    assert not any(block.network.overlaps(parse_cidr(whole).network) for block in blocks)


def test_addresses_follow_when_another_network_gets_the_subnet(addresses: Addresses) -> None:
    """A stopped container may have such an address, or a container on a host that was unreachable."""
    addresses.allocate("10.48.8.0/24")
    removed = replace(SHOP, version=6, is_removed=True)
    addresses.networks = [removed, replace(SHOP, version=7, allocated_from="10.32.77.0/24")]
    addresses.service.networks_changed()
    assert addresses.allocated() == {"10.32.8.1/24", "10.32.77.1/24"}
    assert addresses.allocate("10.48.8.0/24") == "10.48.8.2/24"
    addresses.service.delete("10.48.8.1")
    assert addresses.allocated() == {"10.32.77.2/24"}


def test_duplicate_address_is_logged(addresses: Addresses, caplog: pytest.LogCaptureFixture) -> None:
    addresses.networks = []
    addresses.service.networks_changed()
    addresses.claim("10.48.8.7/24", ident="10.48.8.7")
    addresses.claim("10.32.8.7/12")
    addresses.networks = [SHOP]
    addresses.service.networks_changed()
    addresses.service.deliver()
    assert addresses.owned() == {"10.32.8.7": ["10.32.8.7/12"]}, "so that doctor reports it"
    assert "two containers may have address 10.48.8.7: Unable to claim: address 10.32.8.7/24" in caplog.text


def test_unsafe_addresses_are_neither_allocated_nor_claimed(addresses: Addresses) -> None:
    addresses.unsafe = parse_cidr("10.48.8.0/25").network
    assert addresses.allocate("10.48.8.0/24") == "10.48.8.128/24"
    with pytest.raises(RequestRefusedError, match=r"10\.48\.8\.7/24 may be in use on host2"):
        addresses.claim("10.48.8.7/24")


def test_a_release_also_frees_the_counterpart_in_a_former_block(addresses: Addresses) -> None:
    addresses.allocate("10.48.8.0/24")
    addresses.networks = [replace(SHOP, allocated_from="10.32.20.0/24")]
    addresses.service.networks_changed()
    assert addresses.allocated() == {"10.32.8.1/24", "10.32.20.1/24"}
    addresses.service.free("10.48.8.1", parse_address("10.48.8.1"))
    assert not addresses.allocated()


def test_a_refusal_frees_the_counterpart_in_a_former_block(addresses: Addresses) -> None:
    addresses.allocate("10.48.8.0/24")
    addresses.claim("10.32.20.1/12")
    addresses.networks = [replace(SHOP, allocated_from="10.32.20.0/24")]
    addresses.service.networks_changed()
    with pytest.raises(RequestRefusedError, match="already in use"):
        addresses.claim("10.48.8.1/24")
    assert addresses.allocated() == {"10.32.20.1/12"}


def test_a_release_cancels_the_claim_for_a_counterpart_of_an_unreachable_host(addresses: Addresses) -> None:
    addresses.allocate("10.48.8.0/24")
    addresses.router.allocator.pool.grant(parse_cidr("10.32.20.0/24").network, BIG)
    addresses.networks = [replace(SHOP, allocated_from="10.32.20.0/24")]
    addresses.service.networks_changed()
    assert addresses.router.allocator.list_pending_claims()
    addresses.service.delete("10.48.8.1")
    assert not addresses.router.allocator.list_pending_claims()


def test_the_subnet_that_was_removed_last_keeps_its_counterpart() -> None:
    earlier = replace(SHOP, version=1, is_removed=True, allocated_from="10.32.20.0/24")
    offsets = SubnetOffsets.of([earlier, replace(SHOP, is_removed=True)])
    assert offsets.find(parse_cidr(SHOP.subnet).network) == 16 << 16
