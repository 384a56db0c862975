"""Each plan is interrupted after every step, and after every change within a step."""

import itertools
import random
from contextlib import suppress

import pytest

from tests.unit.lifecycle.machine import BAD_PLUGIN, BAD_ROUTER, Killed, Machine
from weave_cli.base.constants import CONTENT_LABEL
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.deploy.config.host_config import config_path, read_config
from weave_cli.deploy.config.values import DOCKER_ARGS
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.systemd.service_units import RECOVERY_UNIT
from weave_cli.lifecycle import record

_FAULTS = ("error", "kill", "reboot")
#: A fault at every third position from the given one. Each position gets one fault, and at night all.
_CASES = [
    pytest.param(fault, first, marks=() if first == index else pytest.mark.night)
    for index, fault in enumerate(_FAULTS)
    for first in range(len(_FAULTS))
]
_ALL = {"log_level": "debug", "password": "new", "ipalloc_default_subnet": "10.33.0.0/16"}


def relaunch(**options):
    return lambda machine: machine.relaunch(**options)


def uninstall(machine):
    machine.install(as_services=False)


#: The commands after the first launch. The last one is interrupted.
_CHANGES = {
    "options": [relaunch(**_ALL)],
    "upgrade": [Machine.make_outdated, relaunch(conn_limit=7)],
    "bad router": [relaunch(**_ALL, **BAD_ROUTER)],
    "bad plugin": [relaunch(**_ALL, **BAD_PLUGIN)],
    "encrypt": [relaunch(unset=frozenset({"--password"})), relaunch(encrypt=True, password="new")],
    "proxy on": [relaunch(proxy=False), relaunch(proxy=True, log_level="debug")],
    "proxy off": [relaunch(proxy=False, log_level="debug")],
    "network name": [relaunch(mesh_network_name="other")],
    "managed plugin": [Machine.launch_managed, relaunch(log_level="debug")],
    "install": [Machine.install],
    "uninstall": [Machine.install, uninstall],
    "service options": [Machine.install, relaunch(**_ALL)],
    "bad service": [Machine.install, relaunch(**_ALL, **BAD_PLUGIN)],
}


@pytest.fixture
def positions(request, thinning):
    """Like `itertools.count`. A short run skips most positions, and each test skips different ones."""
    skipped = random.Random(request.node.name).randrange(thinning)
    return lambda first, stride: itertools.count(first + stride * skipped, stride * thinning)


def take_snapshot(machine):
    """Everything that must be entirely old or entirely new."""
    running = {
        name: ({*command} - {"--resume"}, password) for name, (command, password) in machine.running.items()
    }
    networks = {row["Name"]: row["IPAM"]["Config"] for row in machine.engine.network_rows}
    plugins = [(plugin.config["entrypoint"], plugin.is_enabled) for plugin in machine.engine.plugins.values()]
    return running, networks, plugins, read_config()


def interrupt(machine, command, fault, position):
    """Return where the command was interrupted; None if it ended before that position."""
    changes = []

    def on_change(name):
        changes.append(name)
        if len(changes) > position:
            machine.on_change, machine.is_killed = lambda _: None, fault != "error"
            raise Killed if machine.is_killed else DockerError("no space left on device")

    machine.on_change = on_change
    with suppress(Killed, WeaveError):
        command(machine)
    machine.on_change = lambda _: None
    if fault == "reboot":
        machine.reboot()
    elif fault in ("Docker restart", "live restore"):
        machine.restart_docker(live_restore=fault == "live restore")
    return changes[-3:] if len(changes) > position else None


def check_finished(machine):
    assert machine.list_pending() == []
    named = {name for name in machine.engine.containers if not name.startswith("nameless")}
    assert named <= {"weave", "weaveplugin", "weaveproxy"}
    assert "older" not in (
        container.labels[CONTENT_LABEL] for container in machine.engine.containers.values()
    )
    assert RECOVERY_UNIT not in machine.enabled
    snapshot = take_snapshot(machine)
    machine.relaunch()
    assert "Nothing to restart" in machine.notices
    machine.reboot()
    assert take_snapshot(machine) == snapshot


@pytest.mark.parametrize(("fault", "first"), _CASES)
@pytest.mark.parametrize("name", _CHANGES)
def test_an_interrupted_change_leaves_the_old_or_the_new_configuration(
    machine, positions, name, fault, first
):
    *preparations, command = _CHANGES[name]

    def prepare():
        machine.wipe()
        machine.launch(password="old")
        for preparation in preparations:
            preparation(machine)
        return take_snapshot(machine)

    old = prepare()
    with suppress(WeaveError):
        command(machine)
    new = take_snapshot(machine)
    assert (new == old) == name.startswith("bad")
    for position in positions(first, len(_FAULTS)):
        prepare()
        if (where := interrupt(machine, command, fault, position)) is None:
            break
        machine.run_recovery_job()
        assert (snapshot := take_snapshot(machine)) in (old, new), where
        machine.relaunch()
        assert take_snapshot(machine) == snapshot, where
        check_finished(machine)
    assert position > 15


@pytest.mark.parametrize(("fault", "first"), _CASES)
@pytest.mark.parametrize("before", ["new host", "stopped", "stopped by Docker", "stopped services"])
def test_an_interrupted_launch_is_finished_by_a_relaunch(machine, positions, before, fault, first):
    for position in positions(first, len(_FAULTS)):
        machine.wipe()
        if before != "new host":
            machine.launch(password="old")
            if before == "stopped services":
                machine.install()
            if before == "stopped by Docker":
                for container in machine.engine.containers.values():
                    container.is_running = False
            else:
                machine.stop()
        if (where := interrupt(machine, lambda machine: machine.launch(**_ALL), fault, position)) is None:
            break
        if read_config() is None:
            assert before == "new host" and not machine.engine.containers, where
            continue
        machine.relaunch()
        levels = ["--log-level=debug" in command for command, _ in machine.running.values()]
        assert (levels, machine.running["router"][1]) in (([False] * 3, b"old"), ([True] * 3, b"new")), where
        check_finished(machine)
    assert position > 15


@pytest.mark.parametrize(
    "seed", [pytest.param(n, marks=pytest.mark.night if n >= 20 else ()) for n in range(200)]
)
def test_interruptions_in_a_row(machine, seed):
    """The recovery job is interrupted too, and the next command may get the host lock before it."""
    chance = random.Random(seed)
    commands = [
        Machine.install,
        uninstall,
        Machine.run_recovery_job,
        relaunch(),
        relaunch(**BAD_ROUTER),
        relaunch(**BAD_PLUGIN),
    ]
    commands += (relaunch(log_level=level, password=level) for level in ("debug", "warning", "error"))
    machine.launch(log_level="info", password="info")
    for _ in range(6):
        interrupt(machine, chance.choice(commands), chance.choice(_FAULTS), chance.randrange(60))
    for repair in (machine.run_recovery_job, machine.relaunch)[seed % 2 :]:
        repair()
        level = f"--log-level={machine.running['router'][1].decode()}"
        assert [level in command for command, _ in machine.running.values()] == [True] * 3
    check_finished(machine)


def interrupt_everywhere(machine, name, fault, points, variables=()):
    """Yield after each interruption of a change, then check that recovery leaves the old or the new state."""
    *preparations, command = _CHANGES[name]

    def prepare():
        machine.wipe()
        machine.variables.update(variables)
        machine.launch(password="old")
        for preparation in preparations:
            preparation(machine)
        return take_snapshot(machine)

    old = prepare()
    with suppress(WeaveError):
        command(machine)
    new = take_snapshot(machine)
    for position in points:
        prepare()
        if (where := interrupt(machine, command, fault, position)) is None:
            return
        yield position
        machine.run_recovery_job()
        assert take_snapshot(machine) in (old, new), where
        assert machine.list_pending() == [], where


@pytest.fixture(params=[11, pytest.param(2, marks=pytest.mark.night)])
def points(request, thinning):
    """The positions at which the slower tests interrupt a command."""
    return itertools.count(request.param // 2, request.param * min(thinning, 3))


main_changes = pytest.mark.parametrize(
    "name", ["options", "managed plugin", "install", "uninstall", "service options"]
)


@main_changes
def test_recovery_is_interrupted_too(machine, name, points):
    for position in interrupt_everywhere(machine, name, "reboot", points):
        for offset, fault in enumerate(_FAULTS):
            interrupt(machine, Machine.run_recovery_job, fault, position * (offset + 2) % 17)


@main_changes
def test_the_disk_stays_full(machine, name, points):
    for _ in interrupt_everywhere(machine, name, "kill", points):
        machine.is_disk_full = True
        machine.run_recovery_job()
        with suppress(WeaveError):
            machine.relaunch()
        machine.is_disk_full = False


@pytest.mark.parametrize(
    ("fault", "policy"),
    [
        ("Docker restart", "always"),
        ("Docker restart", "unless-stopped"),
        ("live restore", "always"),
        ("live restore", "no"),
    ],
)
def test_docker_restarts_during_a_change(machine, fault, policy, points):
    variables = dict.fromkeys(DOCKER_ARGS.values(), f"--restart={policy}")
    for _ in interrupt_everywhere(machine, "options", fault, points, variables):
        machine.run_recovery_job()
        # A job that was created, but never started, stays until the next command.
        daemons = (item for name, item in machine.engine.containers.items() if name != recovery_job.CONTAINER)
        assert {item.host_config["RestartPolicy"]["Name"] for item in daemons} == {policy}


def test_stopped_containers_are_pruned_before_recovery(machine, points):
    for _ in interrupt_everywhere(machine, "options", "kill", points):
        for name, container in list(machine.engine.containers.items()):
            if not container.is_running:
                del machine.engine.containers[name]


@main_changes
def test_a_change_with_a_damaged_record_is_recovered(machine, name, points):
    for _ in interrupt_everywhere(machine, name, "kill", points):
        if record.exists():
            config_path("change.json").write_text("{")
        machine.run_recovery_job()
