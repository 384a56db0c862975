"""All hosts end up with the same networks, or every host can say why not."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.sim.seeds import with_seeds
from tests.sim.shared_networks import Host, Mesh
from weave_cli.base.errors import UsageError
from weave_cli.net.network_definition import Definition

pytestmark = pytest.mark.sim

_NAMES = ("shop", "back")


@pytest.fixture
def launch() -> Iterator:
    """Returns a function that takes Mesh's arguments, and connects the hosts."""
    with ExitStack() as stack:

        def launch(seed: int, kinds: str, *, discovery: bool = True) -> Mesh:
            mesh = stack.enter_context(Mesh(seed, kinds, discovery=discovery))
            join(mesh, 10)
            return mesh

        yield launch


def join(mesh: Mesh, seconds: float = 100) -> None:
    mesh.meet()
    mesh.run_for(seconds)


def create(host: Host, name: str, subnet: int, *, is_internal: bool = False) -> None:
    """Define a network without the checks of `weave network create`."""
    definition = Definition(version=0, subnet=f"10.32.{subnet}.0/24", is_internal=is_internal)
    host.router.shared.channel.define(name, definition, host.mesh.now)
    host.mesh.drain(host.mesh.stations[host.number])
    host.mesh.run_for(1)


def remove(host: Host, name: str) -> bool:
    is_removed = host.remove_network(name)
    host.mesh.run_for(1)
    return is_removed


def run(host: Host, name: str) -> bool:
    container = host.run(name)
    host.mesh.run_for(1)
    if not container.cidr:
        host.docker.remove(container)
    return bool(container.cidr)


def stop(host: Host, name: str) -> None:
    for container in host.docker.list_running(name):
        host.docker.stop(container)


def list_subnets(mesh: Mesh, name: str) -> list[int | None]:
    """The third byte of the subnet that each host's Docker has."""
    copies = (host.docker.networks.get(name) for host in mesh.machines)
    return [int(copy.subnet.split(".")[2]) if copy else None for copy in copies]


def _refuses_starts(host: Host, name: str) -> bool:
    try:
        host.docker.plugin.networks.check_start(host.docker.networks[name].id)
    except UsageError:
        return True
    return False


def _take_step(mesh: Mesh, rng: random.Random) -> None:
    host = rng.choice(mesh.machines)
    name = rng.choice(_NAMES)
    match rng.choice(
        ("create", "create", "remove", "run", "run", "stop", "split", "join", "restart", "prune")
    ):
        case "create" | "remove" as step:
            remove(host, name)
            known = host.router.shared.channel.latest.get(name)
            if step == "create" and (known is None or known.is_removed):
                create(host, name, rng.randrange(3), is_internal=rng.random() < 0.3)
        case "run":
            run(host, name)
        case "stop":
            stop(host, name)
        case "split":
            mesh.split(*rng.sample(list(mesh.stations), rng.randint(1, 2)))
        case "join":
            mesh.meet()
        case "restart":
            host.start_router()
        case "prune" if not host.docker.list_running(name):
            host.docker.networks.pop(name, None)
            host.router.network_status.feed.advance()
    mesh.run_for(rng.choice((0, 0.5, 2, 10)))


def _check_settled(mesh: Mesh) -> None:
    first = mesh.machines[0].router.shared
    latest = dict(first.channel.latest)
    mesh.run_for(40)
    expected = set()
    for host in mesh.machines:
        assert host.router.shared.channel.latest == latest, "the definitions are equal and at rest"
        assert not host.router.shared.monitor.arbiter.is_waiting
        for entry in first.directory.networks():
            name, network = entry.name, entry.definition
            copy = host.docker.networks.get(name)
            wanted = None if network.is_removed else (network.subnet, network.is_internal)
            if wanted != (copy and (copy.subnet, copy.is_internal)):
                assert copy and host.docker.list_running(name) and not network.is_removed
                is_laxer = network.is_internal and not copy.is_internal
                assert is_laxer == _refuses_starts(host, name)
                expected.add((host.name, name, "blocked" if is_laxer else "conflict"))
    assert all(host.list_problems() == expected for host in mesh.machines)


@with_seeds(range(100), usual=3)
def test_random_changes_partitions_and_restarts(launch, seed: int) -> None:
    mesh = launch(seed, "pppp", discovery=seed % 3 > 0)
    rng = random.Random(seed)
    for _ in range(3):
        mesh.split(1, 2)
        for _ in range(20):
            _take_step(mesh, rng)
        join(mesh)
        _check_settled(mesh)
        for nickname, name, _ in sorted(mesh.machines[0].list_problems()):
            stop(mesh.machines[int(nickname[-1]) - 1], name)  # the suggested fix
        mesh.run_for(10)
        _check_settled(mesh)
        assert not any(host.list_problems() or host.router.shared.channel.held for host in mesh.machines)
        for host in mesh.machines:
            stop(host, rng.choice(_NAMES))


@pytest.mark.parametrize("second", ["p", "o"])
@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("attempt", ["removed", "kept", "internal"])
def test_a_new_host_does_not_change_a_used_network(
    launch, attempt: str, is_running: bool, second: str
) -> None:
    mesh = launch(1, f"p{second}p", discovery=False)
    first, _, new = mesh.machines
    mesh.split(3)
    create(first, "shop", 1)
    assert run(first, "shop")
    if not is_running:
        stop(first, "shop")
    create(new, "shop", 2, is_internal=attempt == "internal")
    if attempt == "removed":
        assert remove(new, "shop")
    copy = first.docker.networks["shop"]
    join(mesh, 15)
    assert list_subnets(mesh, "shop") == [1, 1, 1]
    assert first.docker.networks["shop"] is copy


@pytest.mark.parametrize("second", ["p", "o"])
@pytest.mark.parametrize(("is_running", "subnet"), [(True, 1), (False, None)])
def test_a_removal_is_undone_only_for_running_containers(
    launch, is_running: bool, subnet: int | None, second: str
) -> None:
    mesh = launch(1, f"p{second}")
    first, away = mesh.machines
    create(first, "shop", 1)
    assert run(away, "shop")
    mesh.split(2)
    assert remove(first, "shop")
    if not is_running:
        stop(away, "shop")
    join(mesh)
    assert list_subnets(mesh, "shop") == [subnet, subnet]


def test_a_restriction_is_not_undone_by_a_host_that_hears_only_of_the_removal(launch) -> None:
    mesh = launch(1, "ppp")
    first, _, away = mesh.machines
    create(first, "back", 1)
    assert run(away, "back")
    mesh.split(3)
    assert remove(first, "back")
    mesh.partition([1], [2], [3])
    create(first, "back", 1, is_internal=True)
    mesh.split(1)
    mesh.run_for(100)
    join(mesh)
    assert first.list_problems() == {("host3", "back", "blocked")}
    assert not run(away, "back")


def test_a_conflict_is_decided_for_the_larger_side_and_stays_decided(launch) -> None:
    mesh = launch(1, "ppp")
    first, second, third = mesh.machines
    mesh.split(3)
    assert first.create_network("shop", "10.48.1.0/28") and third.create_network("shop", "10.48.2.0/28")
    mesh.run_for(1)
    assert all(run(host, "shop") for host in mesh.machines)
    join(mesh)
    stop(first, "shop")
    stop(second, "shop")
    third.start_router()
    join(mesh)
    assert first.list_problems() == {("host3", "shop", "conflict")}
    assert third.router.shared.channel.networks["shop"].subnet == "10.48.2.0/28", (
        "its containers still get addresses"
    )


def test_a_definition_is_held_for_a_container_that_the_plugin_has_not_reported_yet(launch) -> None:
    mesh = launch(1, "p")
    (host,) = mesh.machines
    create(host, "shop", 1)
    host.router.network_status.feed.report = lambda revision, copies: None
    assert run(host, "shop")
    create(host, "shop", 2)
    assert host.router.shared.channel.networks["shop"].subnet == "10.32.1.0/24"
