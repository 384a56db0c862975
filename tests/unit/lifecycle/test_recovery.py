"""Recovery on the simulated machine: edited files, errors that persist, and killed launches."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from tests.unit.lifecycle.change_records import check_refused, edit, read_everything
from tests.unit.lifecycle.machine import Killed
from weave_cli.base.errors import DockerError
from weave_cli.cli.launch import recovery_main
from weave_cli.deploy.config.host_config import config_path
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.own_containers import AlreadyRunningError
from weave_cli.lifecycle.change import prepare_relaunch


def kill_after(machine, step, command, **options):
    def on_change(name):
        if name == step:
            machine.on_change = lambda _: None
            machine.is_killed = True
            raise Killed

    machine.on_change = on_change
    with pytest.raises(Killed):
        command(**options)


@pytest.mark.parametrize("step", ["begin", "stop weave", "start router weave-staged", "commit"])
@pytest.mark.parametrize("has_record", [True, False])
def test_a_restored_file_without_the_password_never_turns_encryption_off(machine, step, has_record):
    machine.launch(password="secret")
    edit(lambda document: document.update(password=""))
    kill_after(machine, step, machine.relaunch, password="secret", log_level="debug")
    if not has_record:
        config_path("change.json").write_text("damaged")
    machine.run_recovery_job()
    assert machine.running["router"][1] == b"secret"
    assert not machine.has_job


def test_a_broken_proxy_does_not_restart_the_router(machine):
    machine.launch()
    kill_after(machine, "stop weaveproxy", machine.relaunch, log_level="debug")
    machine.broken.add("weave_cli.proxy")
    machine.run_recovery_job()
    starts = machine.starts
    assert "will try again: weaveproxy died" in machine.list_pending()[0]
    machine.run_recovery_job(is_last_attempt=True)
    assert "has stopped: weaveproxy died" in machine.list_pending()[0]
    machine.relaunch(proxy=False)
    assert machine.list_pending() == []
    assert (machine.starts, set(machine.running)) == (starts, {"router", "plugin"})


def test_the_job_gives_up_but_waits_for_docker(mocker):
    mocker.patch.object(recovery_main, "host_lock", nullcontext)
    mocker.patch("time.sleep")
    mocker.patch(
        "weave_cli.engine.connection.client.open_docker", side_effect=[DockerError("down")] * 9 + [None] * 9
    )
    job = mocker.patch(
        "weave_cli.lifecycle.interrupted_changes.run_job",
        side_effect=lambda _, is_last_attempt: is_last_attempt,
    )
    recovery_main.main()
    assert job.call_count == 5


@pytest.mark.parametrize("repair", ["run_recovery_job", "relaunch"])
def test_the_swarm_plugin_returns_after_a_full_disk(machine, repair):
    machine.launch()
    machine.launch_managed()
    kill_after(machine, "remove_plugin", machine.relaunch, log_level="debug")
    machine.is_disk_full = True
    machine.run_recovery_job()
    assert "no space" in machine.list_pending()[0]
    machine.is_disk_full = False
    getattr(machine, repair)()
    assert [plugin.is_enabled for plugin in machine.engine.plugins.values()] == [True]


@pytest.mark.parametrize("options", [{"password": "secret"}, {"encrypt": True, "proxy": True}])
@pytest.mark.parametrize(
    "step", ["begin", "create router weave", "start router weave", "start plugin weaveplugin"]
)
def test_a_killed_launch_can_be_repeated(machine, step, options):
    kill_after(machine, step, machine.launch, **options)
    machine.launch(**options)
    assert (len(machine.running), machine.starts, machine.list_pending()) == (3, 1, [])
    check_refused(machine, machine.launch, "already running", **options)


def test_another_launch_after_a_killed_one_gets_advice(machine):
    kill_after(machine, "start router weave", machine.launch, conn_limit=7)
    with pytest.raises(AlreadyRunningError) as caught:
        machine.launch()
    assert "To start the proxy and the plugin, run 'weave relaunch'" in caught.value.hint


def test_stop_ends_an_open_change(machine):
    machine.launch()
    kill_after(machine, "start router weave-staged", machine.relaunch, log_level="debug")
    machine.stop()
    assert (list(machine.engine.containers), machine.running, machine.list_pending()) == (["weave"], {}, [])


def test_a_dry_run_does_not_recover(machine):
    machine.launch()
    kill_after(machine, "stop weave", machine.relaunch, log_level="debug")
    before = read_everything(machine)
    prepare_relaunch(replace(machine.session, is_dry_run=True), LaunchOptions())
    assert read_everything(machine) == before
    assert "earlier change is incomplete" in machine.notices
