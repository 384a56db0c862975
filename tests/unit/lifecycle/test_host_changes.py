"""A host changes after the launch: doctor names the difference, and a plain relaunch repairs it."""

import errno
import json
import os
import shutil
import socket
import stat
from dataclasses import replace

import pytest

from tests.fakes.docker_objects import FakeContainer
from tests.unit.lifecycle.change_records import check_refused, read_everything
from tests.unit.lifecycle.machine import BAD_ROUTER, Machine
from weave_cli.base.errors import WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.cli.doctor.checks.host_changes import check_host_changes
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.deploy.config.host_config import CONFIG_FILE, config_path, read_config
from weave_cli.deploy.config.lost_options import find_config
from weave_cli.deploy.observation import find_component
from weave_cli.deploy.state_files import has_state
from weave_cli.deploy.systemd.service_units import DROP_IN, SERVICE_STATE
from weave_cli.diagnosis.findings import Verdict
from weave_cli.host.system import network_managers
from weave_cli.host.system.systemd import UNITS
from weave_cli.lifecycle import host_setup

_NAMES = {"router": "weave", "plugin": "weaveplugin", "proxy": "weaveproxy"}


@pytest.fixture(autouse=True)
def real_files(machine, monkeypatch):
    """Write the files in /etc as on a real host."""
    fake = Machine.session.fget

    def make_session(machine):
        session = fake(machine)
        host = replace(
            session.host,
            list_missing_files=host_setup.list_missing_files,
            restore_files=host_setup.restore_files,
            install_failfast_spec=lambda reporter: host_setup.restore_files(True, "127.0.0.1:6784", reporter),
        )
        return replace(session, host=host)

    monkeypatch.setattr(Machine, "session", property(make_session))
    monkeypatch.setattr(
        "weave_cli.deploy.config.host_config.CONFIG_DIRECTORY", CONFIG_FILE.rpartition("/")[0]
    )
    monkeypatch.setattr(network_managers, "_reload", lambda *_: None)
    monkeypatch.setattr(socket, "gethostname", lambda: "old")
    monkeypatch.setattr(
        "tests.fakes.docker_client._Api.create_host_config",
        lambda _, binds=(), mounts=(), **others: {**others, "Binds": binds, "Mounts": mounts},
    )
    inspect = FakeContainer.to_details

    def add_environment(container):
        details = inspect(container)
        details["Config"]["Env"] = [*map("=".join, container.environment.items())]
        return details

    monkeypatch.setattr(FakeContainer, "to_details", add_environment)
    machine.engine.info["DockerRootDir"] = "/var/lib/docker"
    write("/var/lib/dbus/machine-id")
    listen("/var/run/docker.sock")


def write(path, text=""):
    on_host(path).parent.mkdir(parents=True, exist_ok=True)
    on_host(path).write_text(text)


def listen(path):
    on_host(path).parent.mkdir(parents=True, exist_ok=True)
    os.mknod(on_host(path), stat.S_IFSOCK)


def diagnose(machine):
    session = machine.session
    context = CheckContext(
        settings=session.settings,
        report=None,
        client=session.client,
        config=find_config(session.client, session.settings),
        **{component: find_component(session.client, name) for component, name in _NAMES.items()},
    )
    findings = list(check_host_changes(context))
    assert all(finding.verdict is Verdict.NOTE for finding in findings)
    return "\n".join(finding.message for finding in findings)


def check_repair(machine, difference, *restarted):
    assert difference in diagnose(machine)
    machine.relaunch()
    replaced = [
        line.split()[-1].rstrip(".") for line in machine.reporter.notices if line.startswith("Replaced")
    ]
    assert sorted(replaced) == sorted(restarted)
    check_unchanged(machine)


def check_unchanged(machine):
    assert diagnose(machine) == ""
    before = read_everything(machine)
    machine.relaunch()
    assert "Nothing to restart" in machine.notices
    assert read_everything(machine) == before


def test_files_are_written_without_a_restart(machine):
    machine.launch()
    shutil.rmtree(on_host("/etc"))
    check_repair(machine, "/etc/docker/plugins/weavemesh.json")
    write("/etc/tmpfiles.d/other.conf")
    check_repair(machine, "/etc/tmpfiles.d/weave.conf")
    write("/run/NetworkManager/state")
    check_repair(machine, "/etc/NetworkManager/conf.d/weave.conf")
    write("/etc/firewalld/zones/README")
    check_unchanged(machine)  # only the files of a removed package
    write("/usr/lib/firewalld/zones/trusted.xml", "<zone/>")
    check_repair(machine, "/etc/firewalld/zones/trusted.xml")


def test_files_that_the_operator_has_changed_or_cannot_have_are_no_difference(machine, monkeypatch):
    machine.launch()
    write("/etc/docker/plugins/weavemesh.json", "{}")
    check_unchanged(machine)
    shutil.rmtree(on_host("/etc"))
    monkeypatch.setattr(os, "access", lambda path, _: path != machine.root)
    check_unchanged(machine)


def test_an_absolute_link_to_the_machine_id_is_no_difference_in_a_helper_container(machine):
    machine.launch()
    write("/etc/id-that-only-the-host-has")
    on_host("/var/lib/dbus/machine-id").unlink()
    on_host("/var/lib/dbus/machine-id").symlink_to("/etc/id-that-only-the-host-has")
    check_unchanged(machine)


def test_an_unreadable_firewalld_zone_stops_neither_doctor_nor_relaunch(machine):
    machine.launch()
    write("/usr/lib/firewalld/zones/trusted.xml", "<zone/>")
    write("/etc/firewalld/zones/README")
    on_host("/etc/firewalld/zones/office.xml").symlink_to("removed.xml")
    check_unchanged(machine)


def test_a_rebuilt_configuration_has_only_the_docker_arguments_that_were_given(machine):
    machine.variables["WEAVEPROXY_DOCKER_ARGS"] = "--ulimit=nofile=1:2"
    machine.launch()
    machine.variables.pop("WEAVEPROXY_DOCKER_ARGS")
    stored = read_config()
    machine.engine.containers["weave"].host_config["Ulimits"] = [{"Name": "nofile", "Soft": 8, "Hard": 9}]
    shutil.rmtree(config_path())
    check_repair(machine, CONFIG_FILE)
    assert read_config() == stored


@pytest.mark.parametrize("nickname", [None, "old"])
@pytest.mark.parametrize(("loses_config", "as_services"), [(False, False), (True, False), (True, True)])
def test_the_nickname_follows_the_hostname_unless_it_was_given(
    machine, monkeypatch, nickname, loses_config, as_services
):
    machine.launch(encrypt=True, proxy=True, nickname=nickname, conn_limit=7)
    if as_services:
        machine.install()
    stored = read_config()
    monkeypatch.setattr(socket, "gethostname", lambda: "new")
    if loses_config:
        shutil.rmtree(config_path())
    if nickname is None:
        check_repair(machine, "is now named new", "weave-router.service" if as_services else "weave")
    elif loses_config:
        check_repair(machine, CONFIG_FILE)
    check_unchanged(machine)
    command, password = machine.running["router"]
    assert f"--nickname={nickname or 'new'}" in command
    assert password == stored.password and read_config() == stored


def test_mounts_follow_the_host(machine):
    machine.launch()
    write("/run/avahi-daemon/pid")
    check_repair(machine, "before Avahi", "weave")
    on_host("/var/lib/dbus/machine-id").unlink()
    check_repair(machine, "no longer a file", "weave")
    machine.engine.info["DockerRootDir"] = "/srv/docker"
    check_repair(machine, "data-root is now /srv/docker", "weaveplugin")


@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
def test_the_plugin_follows_the_engine(machine, as_services):
    machine.launch()
    if as_services:
        machine.install()
    plugin = "weave-plugin.service" if as_services else "weaveplugin"
    for version in ("28.5.2", "29.1.0"):
        machine.engine.info["ServerVersion"] = version
        check_repair(machine, "another version", plugin)
    listen("/srv/docker.sock")
    machine.variables["DOCKER_HOST"] = "unix:///srv/docker.sock"
    check_unchanged(machine)  # the engine has both sockets
    on_host("/var/run/docker.sock").unlink()
    check_repair(machine, "socket is now /srv/docker.sock", plugin, "weaveproxy")


def test_a_lost_drop_in_is_written_again(machine):
    machine.launch()
    machine.install()
    on_host(UNITS / DROP_IN).unlink()
    check_repair(machine, DROP_IN, "weave-plugin.service")


def lose_units(machine, **options):
    machine.launch(**options)
    machine.install()
    shutil.rmtree(on_host("/etc"))
    machine.enabled.clear()
    machine.reboot()


@pytest.mark.parametrize("loses_config", [False, True])
def test_a_member_that_has_lost_its_units_stays_in_its_mesh(machine, loses_config):
    lose_units(machine, encrypt=True)
    secret = read_config().password
    if loses_config:
        shutil.rmtree(config_path())
    assert "units are missing" in diagnose(machine)
    with pytest.raises(WeaveError, match="died while starting"):
        machine.launch(resume=True, **BAD_ROUTER)
    machine.launch(resume=True)  # the machine checks that the router has its latest database
    assert machine.running["router"][1] == secret and not on_host(SERVICE_STATE).exists()
    machine.install()
    check_unchanged(machine)


def test_the_data_of_lost_units_can_be_on_another_file_system(machine, monkeypatch):
    lose_units(machine, encrypt=True)
    rename = os.rename

    def refuse_service_state(source, target):
        if source == on_host(SERVICE_STATE):
            raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
        rename(source, target)

    monkeypatch.setattr(os, "rename", refuse_service_state)
    machine.launch(resume=True)  # the machine checks that the router has its latest database


def test_services_of_an_earlier_mesh_do_not_replace_a_lost_volume(machine):
    lose_units(machine, encrypt=True)
    on_host(SERVICE_STATE).rename(machine.root / "aside")  # releases up to 0.8.0 ignored the directory
    shutil.rmtree(config_path())
    machine.starts = 0
    machine.launch(password="later")
    (machine.root / "aside").rename(on_host(SERVICE_STATE))
    for name in ("weave", "weaveplugin"):
        machine.engine.client.api.remove_container(name, force=True)
    machine.engine.client.api.remove_volume("weavedb")
    machine.starts = 0
    assert diagnose(machine) == ""
    machine.launch(resume=True)
    assert machine.running["router"][1] == b"later" and has_state(on_host(SERVICE_STATE))


def test_a_lost_password_does_not_turn_encryption_off(machine):
    lose_units(machine, password="secret")
    write(f"{SERVICE_STATE}/members.json", json.dumps({"key": "00" * 32, "check": "00"}))  # as a router does
    shutil.rmtree(config_path())
    check_refused(machine, machine.launch, "its secret is not stored")
