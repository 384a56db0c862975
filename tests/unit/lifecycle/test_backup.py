"""What commands do with the router's backup. The simulated router has none, so the tests write it."""

import os
import shutil
import subprocess

import pytest

from tests.unit.lifecycle.machine import BAD_ROUTER, VOLUME
from weave_cli.base.constants import PLUGIN_STATE
from weave_cli.base.errors import WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.base.secret_files import RESTORED_FILE
from weave_cli.deploy.config.host_config import config_path
from weave_cli.deploy.state_files import backup_path, find_state_directory
from weave_cli.deploy.systemd.service_units import SERVICE_STATE
from weave_cli.lifecycle import reset

_FILES = {"members.json", "weave.db"}


@pytest.fixture
def launched(machine):
    machine.launch(encrypt=True)
    backup_path().mkdir(exist_ok=True)
    for name in _FILES:
        shutil.copy(on_host(VOLUME) / name, backup_path())
    return machine


def list_backup():
    return {path.name for path in backup_path().iterdir()}


def find_state(machine):
    session = machine.session
    return find_state_directory(session.client, session.settings)


def lose_volume(machine):
    machine.engine.containers.clear()
    machine.engine.client.api.remove_volume("weavedb")
    machine.starts = 0


def test_a_member_without_its_volume_keeps_its_secret(launched):
    secret = launched.running["router"][1]
    lose_volume(launched)
    launched.launch()
    assert launched.running["router"][1] == secret and "restoring it from" in launched.notices


def test_a_member_that_has_lost_only_its_key_keeps_its_secret(launched):
    secret = launched.running["router"][1]
    (on_host(VOLUME) / "members.json").unlink()
    launched.relaunch(nickname="other")
    assert launched.running["router"][1] == secret


def test_an_ordinary_relaunch_restores_nothing(launched):
    launched.relaunch(nickname="other")
    assert "restoring" not in launched.notices and list_backup() == _FILES


def test_a_link_in_the_backup_is_not_followed(launched):
    (backup_path() / "members.json").rename(on_host("/private.json"))
    (backup_path() / "members.json").symlink_to(on_host("/private.json"))
    lose_volume(launched)
    with pytest.raises(WeaveError, match="has lost its key"):
        launched.launch()


def test_a_rollback_leaves_no_backup_that_the_old_router_would_let_age(launched):
    with pytest.raises(WeaveError):
        launched.relaunch(**BAD_ROUTER)
    assert "router" in launched.running and list_backup() == set()


def test_a_failed_launch_keeps_the_backup_of_a_lost_volume(launched):
    lose_volume(launched)
    with pytest.raises(WeaveError, match="died while starting"):
        launched.launch(**BAD_ROUTER)
    assert list_backup() == _FILES


@pytest.mark.parametrize("fault", ["none", "incomplete", "from an earlier stop"])
def test_the_copy_of_a_stop_is_preferred_only_if_it_is_complete_and_current(launched, fault):
    launched.stop()
    lose_volume(launched)
    copy = config_path("weavedb")
    if fault == "incomplete":
        (copy / "members.json").unlink()
    elif fault == "from an earlier stop":
        os.utime(copy, (0, 0))
    assert find_state(launched) == (copy if fault == "none" else backup_path())


def test_a_reset_that_keeps_the_configuration_keeps_no_addresses(launched):
    launched.stop()
    reset.clear_addresses(launched.session)
    assert list_backup() == {"members.json"}


def is_marked():
    return (on_host(VOLUME) / RESTORED_FILE).exists()


def stop_and_prune(machine, release):
    machine.launch()
    os.utime(on_host(VOLUME) / "weave.db", (1000, 1000))
    machine.stop()
    machine.engine.client.api.remove_volume("weavedb")
    copy = config_path("weavedb")
    if release == "0.11.0":
        (copy / "origin").unlink()
    return copy


@pytest.mark.parametrize("release", ["current", "0.11.0"])
def test_the_copy_of_the_last_stop_is_not_a_backup(machine, release):
    stop_and_prune(machine, release)
    machine.launch()
    assert "from the last stop" in machine.notices and not is_marked()


@pytest.mark.parametrize("release", ["current", "0.11.0"])
@pytest.mark.parametrize(
    "restore",
    [
        "tar -cf a.tar weavedb && rm -r weavedb && tar -xf a.tar",
        "tar -cf a.tar weavedb && tar -xf a.tar",
        "mv weavedb old && cp -r old weavedb",
    ],
    ids=["tar", "tar over the original", "without times"],
)
def test_a_restored_copy_of_a_stop_is_a_backup(machine, release, restore):
    copy = stop_and_prune(machine, release)
    if release == "0.11.0":  # the stop was some time ago
        os.utime(copy / PLUGIN_STATE, (1000, 1000))
    subprocess.run(restore, shell=True, cwd=copy.parent, check=True)
    machine.launch()
    assert "from a backup" in machine.notices and is_marked()


def test_a_backup_stays_one_if_its_launch_fails(machine):
    copy = stop_and_prune(machine, "current")
    (copy / "origin").write_text("1")
    with pytest.raises(WeaveError, match="died while starting"):
        machine.launch(**BAD_ROUTER)
    machine.engine.client.api.remove_volume("weavedb")
    assert (find_state(machine) / RESTORED_FILE).exists()


def test_a_restored_copy_does_not_affect_a_volume_that_still_exists(machine):
    machine.launch()
    machine.stop()
    (config_path("weavedb") / "origin").write_text("1")
    machine.launch()
    assert not is_marked()


def test_the_directory_of_services_without_their_units_is_a_backup(machine):
    copy = stop_and_prune(machine, "current")
    on_host(SERVICE_STATE).parent.mkdir(parents=True, exist_ok=True)
    copy.rename(on_host(SERVICE_STATE))
    machine.launch()
    assert "units are missing" in machine.notices and is_marked()
