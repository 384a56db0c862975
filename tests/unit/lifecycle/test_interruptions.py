"""Each plan is interrupted after every step, and after every change within a step."""

import itertools
import random
from contextlib import suppress

import pytest

from tests.unit.lifecycle.machine import BAD_PLUGIN, BAD_ROUTER, Killed, Machine
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.names import CONTENT_LABEL
from weave_cli.deploy.host_config import read_config
from weave_cli.deploy.service_units import RECOVERY_UNIT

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
def test_an_interrupted_change_leaves_the_old_or_the_new_configuration(machine, name, fault, first):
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
    for position in itertools.count(first, len(_FAULTS)):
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
def test_an_interrupted_launch_is_finished_by_a_relaunch(machine, before, fault, first):
    for position in itertools.count(first, len(_FAULTS)):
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
