"""Who is told to give up an address when hosts meet that have defined one network in two ways."""

from __future__ import annotations

import pytest

from tests.sim.shared_networks import Host, Mesh
from weave_cli.diagnosis.address_conflicts import list_yielding

pytestmark = pytest.mark.sim

_ADDRESS = "10.48.1.1"


def meet_with_a_duplicate(mesh: Mesh) -> None:
    """Host 2's definition is the later one, so it wins the gossip until host 1 restores its own."""
    mesh.meet()
    mesh.run_for(10)
    for host in mesh.machines:
        container = host.run("weave")
        mesh.run_for(5)
        host.docker.remove(container)
    mesh.run_for(30)
    mesh.split(2)
    for host, subnet in zip(mesh.machines, ("10.48.1.0/27", "10.48.1.0/28"), strict=True):
        assert host.create_network("wiki", subnet)
        mesh.run_for(2)
        container = host.run("wiki", _ADDRESS)
        mesh.run_for(2)
        assert container.cidr
    mesh.meet()


def list_yielding_hosts(host: Host) -> list[str]:
    duplicates = host.router.report().get("DuplicateAddresses", ())
    return [user["NickName"] for duplicate in duplicates for user in list_yielding(duplicate)]


def test_only_the_host_that_loses_its_definition_is_told_to_yield() -> None:
    with Mesh(0, "pp") as mesh:
        keeper, loser = mesh.machines
        meet_with_a_duplicate(mesh)
        is_shown_without_advice = False
        for _ in range(200):
            mesh.run_for(0.05)
            assert keeper.name not in list_yielding_hosts(keeper)
            if loser.name in list_yielding_hosts(loser):
                assert loser.list_problems(), "doctor would advise a restart on the outdated network"
            if "DuplicateAddresses" in keeper.router.report() and not list_yielding_hosts(keeper):
                is_shown_without_advice = True
        assert is_shown_without_advice
        assert list_yielding_hosts(keeper) == list_yielding_hosts(loser) == [loser.name]


def test_advice_does_not_wait_for_a_plugin_that_is_stopped() -> None:
    with Mesh(0, "pp") as mesh:
        keeper, loser = mesh.machines
        meet_with_a_duplicate(mesh)
        loser.docker.plugin.attach(None)
        mesh.run_for(60)
        assert list_yielding_hosts(keeper) == list_yielding_hosts(loser) == [loser.name]
