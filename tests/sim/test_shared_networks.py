"""All hosts end up with the same networks, or every host can say why not."""

from __future__ import annotations

import random
from contextlib import suppress

import pytest

from tests.sim.seeds import with_seeds
from tests.sim.shared_networks import Mesh
from weave_cli.base.errors import WeaveError
from weave_cli.plugin.network_comparison import make_spec

pytestmark = pytest.mark.sim

_NAMES = ("shop", "back")


def _take_step(mesh: Mesh, rng: random.Random) -> None:
    host = rng.choice(mesh.hosts)
    name = rng.choice(_NAMES)
    match rng.choice(
        ("create", "create", "remove", "run", "run", "stop", "split", "join", "restart", "prune")
    ):
        case "create" | "remove" as step:
            with suppress(WeaveError):  # it is in use, or does not exist
                host.remove(name)
            known = host.channel.latest.get(name)
            if step == "create" and (known is None or known.is_removed):
                host.create(name, rng.randrange(3), is_internal=rng.random() < 0.3)
        case "run":
            host.run(name)
        case "stop":
            host.stop(name)
        case "split":
            mesh.split(*rng.sample(list(mesh.stations), rng.randint(1, 2)))
        case "join":
            mesh.join(0)
        case "restart":
            mesh.restart_router(host)
        case "prune" if name not in host.running:
            host.docker.pop(name, None)
            host.wake()
    mesh.advance(rng.choice((0, 0.5, 2, 10)))


def _check_settled(mesh: Mesh) -> None:
    first = mesh.hosts[0]
    latest = dict(first.channel.latest)
    mesh.advance(40)
    expected = set()
    for host in mesh.hosts:
        assert host.channel.latest == latest, "the definitions are equal and at rest"
        assert not host.arbiter.is_waiting
        for row in first.directory.networks():
            name = row["name"]
            copy = host.docker.get(name)
            if copy != make_spec(row, has_ipv6=True):
                assert copy and name in host.running and not row["removed"]
                is_laxer = row["internal"] and not copy.is_internal
                assert is_laxer == (name in host.refusing)
                expected.add((f"host{host.station.number}", name, "blocked" if is_laxer else "conflict"))
    assert all(host.list_problems() == expected for host in mesh.hosts)


@with_seeds(range(200), usual=8)
def test_random_changes_partitions_and_restarts(seed: int) -> None:
    mesh = Mesh(seed, 4, discovery=seed % 3 > 0)
    rng = random.Random(seed)
    for _ in range(3):
        mesh.split(1, 2)
        for _ in range(20):
            _take_step(mesh, rng)
        mesh.join()
        _check_settled(mesh)
        for nickname, name, _ in sorted(mesh.hosts[0].list_problems()):
            mesh.hosts[int(nickname[-1]) - 1].stop(name)  # the suggested fix
        mesh.advance(10)
        _check_settled(mesh)
        assert not any(host.list_problems() or host.channel.held for host in mesh.hosts)
        for host in mesh.hosts:
            host.stop(rng.choice(_NAMES))


@pytest.mark.parametrize("old", [(), (2,)])
@pytest.mark.parametrize("is_running", [True, False])
@pytest.mark.parametrize("attempt", ["removed", "kept", "internal"])
def test_a_new_host_does_not_change_a_used_network(
    attempt: str, is_running: bool, old: tuple[int, ...]
) -> None:
    mesh = Mesh(1, 3, old=old, discovery=False)
    first, _, new = mesh.hosts
    mesh.split(3)
    first.create("shop", 1)
    assert first.run("shop")
    if not is_running:
        first.stop("shop")
    new.create("shop", 2, is_internal=attempt == "internal")
    if attempt == "removed":
        new.remove("shop")
    copy = first.docker["shop"]
    mesh.join(15)
    assert mesh.list_subnets("shop") == [1, 1, 1]
    assert first.docker["shop"] is copy


@pytest.mark.parametrize("old", [(), (2,)])
@pytest.mark.parametrize(("is_running", "subnet"), [(True, 1), (False, None)])
def test_a_removal_is_undone_only_for_running_containers(
    is_running: bool, subnet: int | None, old: tuple[int, ...]
) -> None:
    mesh = Mesh(1, 2, old=old)
    first, away = mesh.hosts
    first.create("shop", 1)
    assert away.run("shop")
    mesh.split(2)
    first.remove("shop")
    if not is_running:
        away.stop("shop")
    mesh.join()
    assert mesh.list_subnets("shop") == [subnet, subnet]


def test_a_restriction_is_not_undone_by_a_host_that_hears_only_of_the_removal() -> None:
    mesh = Mesh(1, 3)
    first, _, away = mesh.hosts
    first.create("back", 1)
    assert away.run("back")
    mesh.split(3)
    first.remove("back")
    mesh.partition([1], [2], [3])
    first.create("back", 1, is_internal=True)
    mesh.split(1)
    mesh.advance(100)
    mesh.join()
    assert first.list_problems() == {("host3", "back", "blocked")}
    assert not away.run("back")


def test_a_conflict_is_decided_for_the_larger_side_and_stays_decided() -> None:
    mesh = Mesh(1, 3)
    first, second, third = mesh.hosts
    mesh.split(3)
    first.create("shop", 1)
    third.create("shop", 2)
    assert all(host.run("shop") for host in mesh.hosts)
    mesh.join()
    first.stop("shop")
    second.stop("shop")
    mesh.restart_router(third)
    mesh.join()
    assert first.list_problems() == {("host3", "shop", "conflict")}
    assert third.channel.networks["shop"].subnet == "10.32.2.0/24", "its containers still get addresses"


def test_a_definition_is_held_for_a_container_that_the_plugin_has_not_reported_yet() -> None:
    mesh = Mesh(1, 1)
    (host,) = mesh.hosts
    host.create("shop", 1)
    earlier_report = host.arbiter.copies
    assert host.run("shop")
    host.arbiter.copies = earlier_report
    host.create("shop", 2)
    assert host.channel.networks["shop"].subnet == "10.32.1.0/24"
