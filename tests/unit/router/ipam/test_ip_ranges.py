"""Automatic addresses and reserves come only from a network's `--ip-range`."""

import pytest

from tests.unit.router.ipam.addresses import Addresses
from tests.unit.router.ipam.reserve_mesh import ReserveMesh
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_definition import Definition


@pytest.mark.parametrize(
    ("ip_range", "offsets"),
    [("10.32.9.0/28", range(1, 16)), ("10.32.9.16/28", range(16, 32)), ("10.32.9.240/28", range(240, 255))],
)
@pytest.mark.parametrize("names_range", [False, True])
def test_one_host_gets_all_of_the_range_and_nothing_else(ip_range, offsets, names_range):
    mesh = ReserveMesh("10.32.9.0/24", ip_range=ip_range)
    _, two, three = (mesh.join() for _ in range(3))
    assert set() < set(mesh.list_free(three)) < set(offsets)
    requested = parse_cidr(ip_range) if names_range else mesh.subnet
    assert sorted(mesh.run(two, requested) for _ in offsets) == list(offsets)
    assert mesh.run(two, requested, within_s=11) is None
    assert mesh.run_and_remove(two, 100)
    assert mesh.run(two, requested) is None


def test_donor_that_ignores_the_range_is_asked_for_nothing_else():
    mesh = ReserveMesh("10.32.9.0/24", ip_range="10.32.9.16/28")
    mesh.join(knows_ip_range=False)
    two = mesh.join()
    assert len(mesh.list_free(two)) == 3
    assert sorted(mesh.run(two) for _ in range(16)) == list(range(16, 32))
    assert mesh.list_free(two) == []


@pytest.mark.parametrize("requested", ["10.48.8.0/24", "10.48.8.128/25"])
def test_range_of_a_subnet_outside_the_allocation_range(tmp_path, requested):
    addresses = Addresses(tmp_path / "weave.db")
    options = (("works.weave.ip-range", "10.48.8.128/25"),)
    addresses.networks = [
        Definition(version=5, subnet="10.48.8.0/24", allocated_from="10.32.8.0/24", options=options)
    ]
    addresses.service.networks_changed()
    assert addresses.allocate(requested).startswith("10.48.8.128/")
    assert addresses.service.count_free(parse_cidr("10.32.8.0/24")) == 126
    addresses.router.store.close()


@pytest.mark.parametrize("text", ["", "abc", "10.49.0.0/25", "10.48.0.0/16", "fd00::/80", ","])
def test_invalid_range_from_an_earlier_release_is_ignored(text):
    options = (("works.weave.ip-range", text),)
    assert Definition(version=5, subnet="10.48.8.0/24", options=options).reserved_range is None


def test_address_that_another_host_has_just_released_is_found_before_the_next_gossip():
    mesh = ReserveMesh("10.32.9.0/24", ip_range="10.32.9.8/30")
    one, two = mesh.join(), mesh.join()
    two.allocate("first", mesh.subnet)
    mesh.wait(1)
    (cidr,) = two.allocator.cidrs_of("first")
    assert all(mesh.run(one) for _ in range(3))
    mesh.gossip()
    mesh.wait(10)
    two.delete("first")
    assert mesh.run(one, within_s=8) == cidr.address - mesh.subnet.address
