"""A peer stays connected at its configured address, even if other peers know it by another one."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_nodes import PORT, peer_name
from tests.fakes.network import FakeNetwork
from tests.fakes.old_node import OldNode
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.local_peer import LocalConnection
from weave_cli.router.mesh.node import MeshNode

#: Station 3 knows both others by their public addresses.
OUTSIDER = 3


def name_peers(network: FakeNetwork, number: int, caller: int, called: int) -> None:
    if number == caller:
        network.connect(caller, called)
    outsider = network.stations[OUTSIDER]
    public = [network.stations[other].public_ip for other in (caller, called)]
    outsider.node.connect([DirectTarget(ip, ip) for ip in public], replace=False, now=network.now)
    network.drain(outsider)


def form_mesh(network: FakeNetwork, caller: int, called: int) -> None:
    for station in network.add(3):
        station.public_ip = f"192.0.2.{station.number}"
    name_peers(network, caller, caller, called)
    network.run_for(30)


def find_connection(network: FakeNetwork, caller: int, called: int) -> LocalConnection:
    assert network.is_full_mesh()
    return next(
        connection
        for connection in network.stations[caller].node.connections()
        if connection.remote == peer_name(called)
    )


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize(("caller", "called"), [(1, 2), (2, 1)])
@pytest.mark.parametrize("restarted", [1, 2])
def test_named_address_is_used_after_a_restart(seed: int, caller: int, called: int, restarted: int) -> None:
    network = FakeNetwork(seed)
    form_mesh(network, caller, called)
    network.stop(restarted)
    network.run_for(300)
    network.restart(restarted)
    name_peers(network, restarted, caller, called)
    network.run_for(10)
    assert find_connection(network, caller, called).address == f"{network.stations[called].ip}:{PORT}"


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize(("caller", "called"), [(1, 2), (2, 1)])
def test_discovered_address_is_used_only_while_the_named_one_is_down(
    seed: int, caller: int, called: int
) -> None:
    network = FakeNetwork(seed)
    form_mesh(network, caller, called)
    named = f"{network.stations[called].ip}:{PORT}"
    network.blocked = {named}
    network.cut(caller, called)
    network.run_for(200)
    assert find_connection(network, caller, called).address.startswith("192.0.2.")
    assert network.stations[caller].node.targets() == ()

    network.blocked = set()
    network.run_for(100)
    connection = find_connection(network, caller, called)
    assert connection.address == named
    network.run_for(300)
    assert find_connection(network, caller, called) is connection


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("is_old", [False, True])
def test_hosts_that_name_different_addresses_settle_on_one_connection(seed: int, is_old: bool) -> None:
    network = FakeNetwork(seed)
    network.make_node = lambda number, **facts: (OldNode if is_old and number == 2 else MeshNode)(**facts)
    form_mesh(network, 1, 2)
    public = network.stations[1].public_ip
    network.stations[2].node.connect([DirectTarget(public, public)], replace=False, now=network.now)
    network.drain(network.stations[2])
    network.run_for(30)
    connection = find_connection(network, 1, 2)
    network.run_for(300)
    assert find_connection(network, 1, 2) is connection


def test_named_address_that_carries_no_frames_does_not_replace_a_working_connection() -> None:
    network = FakeNetwork(1, overlay_s=10_000)
    form_mesh(network, 1, 2)
    network.blocked = {f"{network.stations[2].ip}:{PORT}"}
    network.cut(1, 2)
    network.run_for(30)
    (discovered,) = (
        connection
        for connection in network.stations[1].node.connections()
        if connection.remote == peer_name(2)
    )
    network.blocked = set()
    network.run_for(300)
    assert discovered in network.stations[1].node.connections()
