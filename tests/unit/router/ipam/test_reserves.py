"""What a donor grants for another host's reserve."""

import pytest

from tests.unit.router.ipam.reserve_mesh import ReserveMesh
from weave_cli.router.ipam.reserve_policy import Demand


@pytest.mark.parametrize(("keep", "granted"), [(8, 30), (250, 4), (254, 0)])
def test_donor_keeps_the_level_that_the_requester_tries_to_reach(keep, granted):
    mesh = ReserveMesh("10.32.9.0/24")
    donor = mesh.join()
    requester = mesh.join(has_reserves=False)
    donor.allocator.reserves.on_request(requester.name, {mesh.subnet: Demand(30, keep)}, mesh.now)
    mesh.wait(1)
    assert len(mesh.list_free(requester)) == granted
