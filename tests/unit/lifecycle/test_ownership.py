"""Launch, stop and reset change only what is weave's, and complete their work when they are repeated."""

import itertools

import pytest

from tests.unit.lifecycle.machine import VOLUME, Killed
from tests.unit.lifecycle.plans import plan_reset
from weave_cli.base.constants import LABEL
from weave_cli.base.errors import DockerError, HostError
from weave_cli.base.host_files import on_host
from weave_cli.deploy.helper.resume_container import list_resumers
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import (
    DROP_IN,
    PLUGIN_UNIT,
    RECOVERY_UNIT,
    ROUTER_UNIT,
    SOCKET_UNIT,
    UNIT_HEADER,
)
from weave_cli.host.system import systemd
from weave_cli.lifecycle import executor, handover
from weave_cli.plugin.journal import Journal
from weave_cli.store.database import Store

_OUR_LABELS = {LABEL: "0.1.0"}
_SECRETS = {
    "network.json": '{"password": "00ff", "options": {}}',
    "members.json": f'{{"key": "{"0" * 64}"}}',
    ".members.json.new": f'{{"key": "{"0" * 64}"}}',
    "container.json": f'{{"launch": "{"0" * 64}", "password": "00ff"}}',
}


@pytest.fixture(autouse=True)
def _without_handover(monkeypatch):
    monkeypatch.setattr(handover.Handover, "leave", lambda *_: None)


def reset(machine, *, force=False, **options):
    session = machine.session
    executor.execute(session, plan_reset(session, force=force, **options))


def list_networks(machine):
    return [row["Id"] for row in machine.engine.network_rows]


def add_volume(machine, files, name="weavedb"):
    machine.engine.client.api.create_volume(name, labels={})
    machine.engine.unlabelled_volumes = {name}
    for path, text in files.items():
        on_host(f"/volumes/{name}/_data/{path}").write_text(text)


def read_volume(name="weavedb"):
    return {path.name: path.read_text() for path in on_host(f"/volumes/{name}/_data").iterdir()}


@pytest.mark.parametrize(("driver", "labels"), [("weave", None), ("weave", _OUR_LABELS), ("weavemesh", None)])
def test_stop_keeps_the_users_network(machine, driver, labels):
    machine.engine.add_network_row("mine", driver, labels=labels)
    machine.launch(mesh_network_name="mine")
    at_launch = machine.notices
    machine.stop("plugin")
    assert list_networks(machine) == ["mine"]
    assert "Using the existing network mine" in at_launch
    assert "Network mine stays" in machine.notices


def test_stop_keeps_a_network_whose_id_starts_with_the_name(machine):
    machine.engine.add_network_row("db12", "weavemesh", name="other", labels=_OUR_LABELS)
    machine.launch(mesh_network_name="db")
    machine.stop()
    assert list_networks(machine) == ["db12"]


@pytest.mark.parametrize("labels", [None, _OUR_LABELS])
def test_rollback_keeps_a_network_that_existed(machine, labels):
    machine.engine.add_network_row("weave", "weavemesh", labels=labels)
    machine.broken = {"weave_cli.plugin"}
    with pytest.raises(DockerError, match="died"):
        machine.launch()
    assert list_networks(machine) == ["weave"]


@pytest.mark.parametrize("keep_config", [False, True])
@pytest.mark.parametrize("name", ["weavedb", "weavewait"])
@pytest.mark.parametrize(
    "files", [{}, {"notes": "mine"}, {"weave.db": "mine", "members.json": '{"key": "a"}'}]
)
def test_reset_keeps_the_users_volume(machine, name, files, keep_config):
    add_volume(machine, files, name)
    reset(machine, keep_config=keep_config)
    assert read_volume(name) == files
    assert machine.notices == f"The volume {name} stays, because it does not belong to weave."


@pytest.mark.parametrize("file", _SECRETS)
def test_reset_removes_a_restored_volume_even_if_it_is_damaged(machine, file):
    add_volume(machine, {file: _SECRETS[file], "weave.db": ""})
    reset(machine)
    assert not machine.engine.volumes


def test_reset_removes_a_secret_that_an_earlier_release_was_writing(machine):
    add_volume(machine, {**_SECRETS, "network.new": _SECRETS["network.json"], "share.tmp": ""})
    reset(machine)
    assert not machine.engine.volumes


@pytest.mark.parametrize("command", [reset, lambda machine: machine.install()], ids=["reset", "install"])
def test_only_our_files_leave_a_shared_volume(machine, command):
    files = {"notes": "mine", "members.jsonl": "mine"}
    add_volume(machine, files)
    machine.launch()
    at_launch = machine.notices
    on_host(f"{VOLUME}/container.json").write_text(_SECRETS["container.json"])
    command(machine)
    assert read_volume() == files
    assert "Using the existing volume weavedb" in at_launch


@pytest.mark.parametrize("name", ["weave.db", "plugin.db"])
def test_a_database_identifies_a_restored_volume(machine, name):
    add_volume(machine, {})
    path = on_host(VOLUME) / name
    database = Store(path) if name == "weave.db" else Journal(str(path))
    database.close()
    reset(machine)
    assert not machine.engine.volumes


def test_reset_follows_no_link_out_of_a_shared_volume(machine):
    add_volume(machine, {"notes": "mine", **_SECRETS})
    on_host("/hosts").touch()
    on_host(f"{VOLUME}/host").symlink_to(machine.root)
    reset(machine)
    assert read_volume() == {"notes": "mine"}
    assert on_host("/hosts").exists()


@pytest.mark.parametrize("unit", [ROUTER_UNIT, PLUGIN_UNIT, SOCKET_UNIT, DROP_IN, RECOVERY_UNIT])
def test_the_users_unit_is_neither_adopted_nor_replaced_nor_removed(machine, unit):
    text = "[Service]\nExecStart=/usr/bin/weave launch-router\n"
    systemd.write_units({unit: text})
    machine.enabled.add(unit)
    machine.launch()
    with pytest.raises(HostError, match=f"did not write .*{unit}"):
        machine.install()
    assert machine.engine.containers["weave"].is_running
    reset(machine)
    assert systemd.read_unit(unit) == text
    assert machine.enabled == {unit}


def test_units_of_the_first_release_are_ours(machine):
    machine.launch()
    machine.install()
    header = "# Written by `weave install-service`."
    systemd.write_units(
        {name: text.replace(UNIT_HEADER, header) for name, text in services.read_units().items()}
    )
    reset(machine)
    assert not any(on_host(systemd.UNITS).iterdir())


def test_reset_removes_the_other_units_if_the_routers_is_gone(machine):
    machine.launch()
    machine.install()
    machine.stop()
    systemd.remove_units(ROUTER_UNIT)
    reset(machine)
    assert not any(on_host(systemd.UNITS).iterdir())


@pytest.mark.parametrize(("force", "message"), [(False, "attached containers"), (True, "WEAVE_NO_PLUGIN")])
def test_reset_without_the_plugin_refuses_first(machine, force, message):
    machine.launch()
    machine.engine.add_network("shop", "weave", {"abc": "web"})
    machine.variables["WEAVE_NO_PLUGIN"] = "1"
    machine.engine.calls.clear()
    with pytest.raises(DockerError, match=message):
        reset(machine, force=force)
    assert machine.engine.calls == []


def test_reset_works_on_a_host_without_a_plugin(machine):
    machine.variables["WEAVE_NO_PLUGIN"] = "1"
    machine.launch()
    machine.engine.add_network("shop", "weave", {"abc": "web"})
    reset(machine)
    assert not machine.engine.containers


def test_repeated_stop_removes_a_network_that_has_become_unused(machine):
    machine.launch()
    machine.engine.attached["weave"] = {"abc": "web"}
    machine.stop()
    machine.stop()
    assert list_networks(machine) == ["weave"]
    machine.engine.attached["weave"] = {}
    machine.stop()
    assert list_networks(machine) == []


@pytest.mark.parametrize("name", ["weaveplugin", "weave", "weaveproxy"])
def test_the_resumer_is_left_if_a_stop_was_killed_while_a_daemon_ended(machine, name):
    def on_change(_):
        if not machine.engine.containers[name].is_running:
            raise Killed

    machine.launch()
    machine.on_change = on_change
    with pytest.raises(Killed):
        machine.stop()
    machine.on_change = lambda _: None
    machine.stop()
    assert list(machine.engine.containers) == list_resumers(machine.engine.client) == ["weave"]


def is_killed(machine, command, point):
    changes = itertools.count()

    def on_change(_):
        if next(changes) == point:
            raise Killed

    machine.on_change = on_change
    try:
        command(machine)
    except Killed:
        return True
    finally:
        machine.on_change = lambda _: None
    return False


@pytest.mark.parametrize("as_services", [False, True])
@pytest.mark.parametrize(
    "command",
    [lambda machine: machine.stop(), lambda machine: reset(machine, force=True)],
    ids=["stop", "reset"],
)
def test_repeated_command_completes_a_killed_one(machine, command, as_services):
    results = []
    for point in itertools.count():
        machine.wipe()
        machine.launch()
        if as_services:
            machine.install()
        else:
            machine.engine.containers["weaveplugin"].status = "exited"  # it is removed before its network
        if was_killed := is_killed(machine, command, point):
            command(machine)
        files = {path.relative_to(machine.root) for path in machine.root.rglob("*") if path.is_file()}
        results.append(
            (machine.running, machine.enabled, machine.engine.volumes, list_networks(machine), files)
        )
        if not was_killed:
            break
    assert len(results) > 5
    assert results == [results[-1]] * len(results)


@pytest.mark.parametrize("files", [{}, {"notes": "mine"}])
def test_reset_keeps_a_bound_volume_without_the_secret(machine, files):
    add_volume(machine, {})
    machine.engine.volume_details["weavedb"] = {"Options": {"type": "none", "o": "rw,bind", "device": "/srv"}}
    on_host("/srv").mkdir()
    machine.launch()
    for name, text in (files | _SECRETS).items():
        on_host(f"/srv/{name}").write_text(text)
    reset(machine)
    assert machine.engine.volumes == {"weavedb"}
    assert {path.name: path.read_text() for path in on_host("/srv").iterdir()} == files
    assert "The volume weavedb stays" in machine.notices and "secret" not in machine.notices


@pytest.mark.parametrize(
    ("details", "warns"),
    [
        ({"Options": {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/srv"}}, True),
        ({"Driver": "other"}, True),
        ({"Options": {"type": "tmpfs", "device": "tmpfs"}}, False),
    ],
)
def test_reset_keeps_a_volume_whose_files_it_cannot_see(machine, details, warns):
    add_volume(machine, {})
    machine.engine.volume_details["weavedb"] = details
    machine.launch()
    reset(machine)
    assert machine.engine.volumes == {"weavedb"}
    assert ("may still hold weave's data and secret" in machine.notices) == warns
