"""A starting container gets its last address if it can be identified with certainty."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeContainer, FakeDocker, FakeEngine
from tests.fakes.virtual_time import VirtualTimeLoop
from weave_cli.addresses.states import State
from weave_cli.addresses.table import AddressTable, ContainerAddress
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.engine.restarts.failed_starts import failed_without_plugin
from weave_cli.net.addresses import Cidr, parse_address, parse_cidr
from weave_cli.plugin.ipam.last_address import StartGuesser
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.protocol import Pool

POOL = Pool(subnet=parse_cidr("10.32.0.0/12"), ip_range=parse_cidr("10.32.0.0/12"))
WEB = parse_cidr("10.32.0.1/12")


@pytest.fixture(autouse=True)
def fast_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weave_cli.plugin.ipam.last_address._RETRY_S", 0.0)


class Guesser(StartGuesser):
    """`locked`: names of locked containers. `slow`: Docker responds late for these once."""

    locked: frozenset[str] = frozenset()
    slow: frozenset[str] = frozenset()
    is_busy = False

    async def _find_locked(self, containers: Collection[str], limit_s: float) -> frozenset[str]:
        if self.is_busy:
            raise DockerError("Docker did not respond")
        late = self.locked | (self.slow - self.probed)
        self.probed.update(self.names[container] for container in containers)
        if self.stopping.id in containers:
            self.stopping.is_running = False
        return frozenset(container for container in containers if self.names[container] in late)

    names: dict[str, str]
    probed: set[str]
    stopping: FakeContainer


class Docker(FakeDocker):
    is_starting = False
    latency_s = 0.0

    def away_s(self) -> float:
        return 5.0 if self.is_starting else 0.0

    async def call(self, function, *args, **kwargs):
        await asyncio.sleep(self.latency_s)
        return await super().call(function, *args, **kwargs)


def find(
    tmp_path: Path,
    *locked: str,
    connected: str = "",
    expected: str = "",
    is_docker_starting: bool = False,
    stopped_before: int = 0,
    probed: set[str] | None = None,
    waiting: int = 0,
    db_address: str = "",
    slow: Collection[str] = (),
    is_busy: bool = False,
    name: str = "",
    renamed: Mapping[str, str] | None = None,
    replacements: Collection[str] = (),
    yielded: str = "",
    then: Collection[str] = (),
    loop_factory=None,
) -> Cidr | None:
    """Find the last address on a host with stopped containers web and db, and others without an address.

    db_address: the plugin started db before, which runs with this address. name: in Docker's request.
    renamed: new names that the journal does not have yet. replacements: containers whose predecessors had
    10.32.1.1, 10.32.1.2 and so on; the inherited address is returned instead. yielded: a container whose
    address db has used since. then: containers that the plugin starts after the expected one.
    """

    async def run() -> Cidr | None:
        engine = FakeEngine()
        engine.add_network_row("net", "weavemesh", config=[{"Subnet": "10.32.0.0/12"}])
        containers = {
            key: engine.add(key, is_running=False, is_new=key == "new", addresses={"net": ""})
            for key in ("web", "db", "new")
        }
        engine.add_network_row("bridge", "bridge", config=[{"Subnet": "172.17.0.0/16"}])
        containers["elsewhere"] = engine.add("elsewhere", is_running=False, addresses={"bridge": ""})
        containers["joining"] = engine.add("joining", addresses={"bridge": "172.17.0.9"})
        containers["restarting"] = engine.add("restarting", addresses={"bridge": "172.17.0.8"})
        containers["router"] = engine.add("router", host_config={"NetworkMode": "host"})
        containers["sidecar"] = engine.add("sidecar", host_config={"NetworkMode": "container:joining"})
        containers["fixed"] = engine.add(
            "fixed", is_running=False, addresses={"net": "", "bridge": ""}, configured={"net": "10.32.0.9"}
        )
        if connected:
            engine.stale_endpoints["net"] = {"ep-1": {"EndpointID": "1", "Name": connected}}
        journal = Journal(str(tmp_path / "plugin.db"))
        old = [f"old{number}" for number in range(stopped_before)]
        containers |= {key: engine.add(key, is_running=False, addresses={"net": ""}) for key in old}
        for number, key in reversed([*enumerate(("web", "db", *old), 1)]):
            journal.save_address(parse_cidr(f"10.32.0.{number}/12"), State.KEPT)
            journal.save_container(
                containers[key].id,
                [
                    ContainerAddress(
                        container=containers[key].id,
                        network="net",
                        address=parse_address(f"10.32.0.{1 if yielded and key == 'db' else number}"),
                        prefix_len=12,
                        is_configured=False,
                        yielded_to="db" if key == yielded else "",
                    )
                ],
                key,
            )
        for key, new_name in (renamed or {}).items():
            containers[key].name = new_name
        for number, key in enumerate(replacements, 1):
            journal.save_predecessor(key, [parse_cidr(f"10.32.1.{number}/12")])

        table = AddressTable()
        table.load(journal)
        docker = Docker(engine)
        docker.is_starting = is_docker_starting
        guesser = Guesser(
            read_settings({"DOCKER_HOST": f"unix://{tmp_path}/none.sock"}),
            docker,
            journal,
            table,
            drivers=("weavemesh",),
            defers_starts=True,
        )
        queued = waiting + len(then)
        announced = [containers[key].id for key in (expected, *then) if key]
        guesser.names = {container.id: key for key, container in containers.items()}
        guesser.stopping = containers["restarting"]
        guesser.locked, guesser.slow, guesser.is_busy = frozenset(locked), frozenset(slow), is_busy
        guesser.probed = set() if probed is None else probed
        try:
            if replacements:
                inheritance = await guesser.find_inherited_address(POOL, name)
                return inheritance and inheritance.cidr
            if db_address:
                with guesser.expect(containers["db"].id, queued):
                    await guesser.find_last_address(POOL)
                containers["db"].is_running, containers["db"].addresses = True, {"net": db_address}
                await guesser.verify(containers["db"].id)
            with (
                guesser.announce(announced),
                guesser.expect(containers[expected].id if expected else "", queued),
            ):
                last = await guesser.find_last_address(POOL, name)
                return last and last.cidr
        finally:
            journal.close()

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        return runner.run(run())


def test_the_only_container_that_can_be_starting_gets_its_last_address(tmp_path: Path) -> None:
    assert find(tmp_path, "web") == WEB


@pytest.mark.parametrize("locked", [(), ("new",), ("web", "db"), ("web", "new"), ("web", "joining")])
def test_no_address_is_chosen_when_another_container_may_be_starting(
    tmp_path: Path, locked: tuple[str, ...]
) -> None:
    assert find(tmp_path, *locked) is None


def test_connected_container_is_not_a_candidate(tmp_path: Path) -> None:
    assert find(tmp_path, "web", "new", connected="new") == WEB


def test_containers_that_need_no_dynamic_address_may_start_at_the_same_time(tmp_path: Path) -> None:
    assert find(tmp_path, "web", "elsewhere", "fixed") == WEB


@pytest.mark.parametrize("other", ["router", "sidecar"])
def test_containers_without_their_own_namespace_may_start_at_the_same_time(
    tmp_path: Path, other: str
) -> None:
    assert find(tmp_path, "web", other) == WEB


def test_recently_stopped_containers_are_candidates(tmp_path: Path) -> None:
    assert find(tmp_path, "web", stopped_before=100) == WEB


def test_a_new_container_does_not_wait_for_probes_of_stopped_ones(tmp_path: Path) -> None:
    probed: set[str] = set()
    assert find(tmp_path, "new", stopped_before=100, probed=probed) is None
    assert probed == {"new"}


def test_the_probes_for_a_restart_do_not_grow_with_exited_containers(tmp_path: Path) -> None:
    probed: set[str] = set()
    assert find(tmp_path, "web", stopped_before=250, probed=probed) == WEB
    assert len(probed) < 140


@pytest.mark.parametrize("other", ["old10", "old249"], ids=["recently stopped", "recently created"])
def test_another_start_is_noticed_among_many_exited_containers(tmp_path: Path, other: str) -> None:
    assert find(tmp_path, "web", other, stopped_before=250) is None


@pytest.mark.parametrize(
    "boot", [{"expected": "web", "then": ["db"]}, {"name": "web", "is_docker_starting": True}]
)
def test_a_backup_that_starts_at_a_boot_leaves_the_address_to_its_replacement(tmp_path: Path, boot) -> None:
    assert find(tmp_path, "web", yielded="web", name="web") == WEB
    assert find(tmp_path, "web", yielded="web", **boot) is None


def test_a_container_that_starts_at_a_boot_without_its_partner_takes_the_address(tmp_path: Path) -> None:
    assert find(tmp_path, "web", yielded="web", expected="web", then=["new"]) == WEB


@pytest.mark.parametrize(("starting", "inherits"), [("new", True), ("old100", False)])
def test_an_unlisted_exited_container_is_not_taken_for_a_replacement(
    tmp_path, monkeypatch, starting, inherits
):
    monkeypatch.setattr("weave_cli.plugin.ipam.last_address._MAX_REPLACEMENTS", 1000)
    assert bool(find(tmp_path, starting, replacements=["new"], stopped_before=250)) == inherits


def test_docker_is_not_probed_while_it_starts(tmp_path: Path) -> None:
    assert find(tmp_path, "web", is_docker_starting=True) is None


def test_expected_container_is_identified(tmp_path: Path) -> None:
    assert find(tmp_path, expected="web") == WEB
    assert find(tmp_path, "new", expected="web") is None


def test_expected_container_is_identified_however_many_stopped_after_it(tmp_path: Path) -> None:
    assert find(tmp_path, expected="old99", stopped_before=100) == parse_cidr("10.32.0.102/12")


def test_a_container_that_is_just_stopping_is_waited_for(tmp_path: Path) -> None:
    assert find(tmp_path, "web", "restarting") == WEB


@pytest.mark.parametrize(("db_address", "is_probed"), [("10.32.0.2", False), ("10.32.0.77", True)])
def test_docker_is_not_probed_while_many_wait_unless_others_start_containers(
    tmp_path: Path, db_address: str, is_probed: bool
) -> None:
    probed: set[str] = set()
    assert find(tmp_path, expected="web", waiting=100, db_address=db_address, probed=probed) == WEB
    assert bool(probed) == is_probed


def test_slow_response_is_not_taken_for_a_starting_container(tmp_path: Path) -> None:
    assert find(tmp_path, expected="web", slow=["db"]) == WEB
    assert find(tmp_path, "web", slow=["db"]) == WEB


def test_only_the_expected_container_is_identified_when_docker_is_busy(tmp_path: Path) -> None:
    assert find(tmp_path, expected="web", is_busy=True) == WEB
    assert find(tmp_path, "web", is_busy=True) is None


def test_expected_container_is_identified_before_events_are_subscribed_again(tmp_path: Path) -> None:
    assert find(tmp_path, expected="web", is_docker_starting=True) == WEB


@pytest.mark.parametrize("is_docker_starting", [False, True])
def test_named_container_is_identified_however_many_start(tmp_path: Path, is_docker_starting: bool) -> None:
    probed: set[str] = set()
    last = find(
        tmp_path,
        "web",
        "db",
        name="old99",
        expected="db",
        stopped_before=100,
        is_docker_starting=is_docker_starting,
        probed=probed,
    )
    assert last == parse_cidr("10.32.0.102/12")
    assert not probed


def test_address_follows_a_renamed_container_and_not_its_name(tmp_path: Path) -> None:
    renamed = {"web": "backup", "new": "web"}
    assert find(tmp_path, name="backup", renamed=renamed) == WEB
    assert find(tmp_path, name="web", renamed=renamed) is None


def test_start_is_deferred_when_docker_starts_many_at_boot(tmp_path: Path) -> None:
    with pytest.raises(UsageError) as refusal:
        find(tmp_path, is_docker_starting=True, stopped_before=100)
    state = {"Status": "exited", "Error": f"IpamDriver.RequestAddress: {refusal.value.message}"}
    assert failed_without_plugin({"State": state, "HostConfig": {"RestartPolicy": {"Name": "always"}}})


@pytest.mark.parametrize(("starting", "address"), [("new", "10.32.1.1/12"), ("joining", "10.32.1.2/12")])
def test_each_replacement_inherits_from_its_own_predecessor(
    tmp_path: Path, starting: str, address: str
) -> None:
    assert find(tmp_path, starting, replacements=["new", "joining"]) == parse_cidr(address)


def test_a_single_replacement_does_not_wait_for_its_own_probe(tmp_path: Path) -> None:
    probed: set[str] = set()
    assert find(tmp_path, "new", replacements=["new"], probed=probed)
    assert "new" not in probed


@pytest.mark.parametrize(("latency_s", "inherits"), [(1.0, True), (2.0, False)])
def test_a_replacement_waits_three_seconds_for_a_slow_docker(tmp_path, monkeypatch, latency_s, inherits):
    monkeypatch.setattr(Docker, "latency_s", latency_s)
    found = find(tmp_path, "new", replacements=["new"], loop_factory=lambda: VirtualTimeLoop(monkeypatch))
    assert bool(found) == inherits


def test_nothing_is_probed_without_a_replacement(tmp_path: Path) -> None:
    probed: set[str] = set()
    assert find(tmp_path, "new", replacements=["gone", "elsewhere"], probed=probed) is None
    assert not probed


@pytest.mark.parametrize("locked", [("web",), ("joining",), ("new", "web")])
def test_nothing_is_inherited_when_another_container_may_be_starting(
    tmp_path: Path, locked: tuple[str, ...]
) -> None:
    assert find(tmp_path, *locked, replacements=["new"]) is None


@pytest.mark.parametrize("name", ["", "new"])
def test_only_a_named_replacement_inherits_while_docker_is_busy(tmp_path: Path, name: str) -> None:
    assert bool(find(tmp_path, "new", name=name, replacements=["new"], is_busy=True)) == bool(name)
