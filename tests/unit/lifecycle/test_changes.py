"""Launch commands on the simulated machine: each change takes effect, is refused, or shows as pending."""

import shutil
from contextlib import nullcontext
from dataclasses import replace

import pytest

from tests.unit.lifecycle.change_records import check_refused, edit, read_everything
from tests.unit.lifecycle.machine import BAD_PLUGIN, BAD_ROUTER, VOLUME
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.cli import root
from weave_cli.cli.launch import actions
from weave_cli.deploy.config.flags import DECLARED_OPTIONS
from weave_cli.deploy.config.host_config import config_path, read_config
from weave_cli.deploy.config.launch_options import COMPONENTS, make_launch_options
from weave_cli.deploy.config.values import NAMES, find_type
from weave_cli.lifecycle import change
from weave_cli.lifecycle.checks.proxy import PROCESSORS
from weave_cli.proxy.wrapper import WRAPPERS

#: A value other than the default, for each option that has one.
_VALUES = {
    "--conn-limit": 7,
    "--dns-allow-recursion": "192.0.2.0/24",
    "--dns-domain": "corp.internal",
    "--dns-listen-address": "127.0.0.1:5354",
    "--dns-ttl": 7,
    "--ephemeral": "10m",
    "--host": "127.0.0.1",
    "--hostname-from-label": "name",
    "--hostname-match": "a(.*)",
    "--hostname-replacement": "b$1",
    "--ipalloc-default-subnet": "10.33.0.0/16",
    "--ipalloc-init": "consensus=3",
    "--ipalloc-range": "10.48.0.0/16",
    "--ipv6-subnet": "fd00:1::/64",
    "--log-level": "debug",
    "--mesh-network-name": "other",
    "--metrics-addr": "127.0.0.1:9100",
    "--min-protocol-version": 2,
    "--mtu": 1300,
    "--name": "02:00:00:00:00:01",
    "--nickname": "other",
    "--only-networks": "edge",
    "--port": 7000,
    "--status-addr": "127.0.0.1:9101",
    "--allow-from": "198.51.100.0/24",
    "--trusted-subnets": "192.0.2.0/24",
}
_OPTIONS = [
    (name, option.flag)
    for name in COMPONENTS
    for option in DECLARED_OPTIONS[name]
    if option.flag in NAMES[name] and (name == "router" or option.flag != "--only-networks")
]


@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
@pytest.mark.parametrize(("component", "flag"), _OPTIONS)
def test_an_edited_option_is_pending_until_a_relaunch(machine, component, flag, as_services):
    value = True if find_type(flag) is bool else _VALUES[flag]
    machine.launch(password="old", dns_listen_address="127.0.0.1:5353" if "recursion" in flag else None)
    if as_services:
        machine.install()
    edit(lambda document: document["daemons"][component].update({flag: value}))
    assert f"the {component} differs from the stored configuration in {flag}" in machine.list_pending()
    machine.relaunch()
    argument = flag if value is True else f"{flag}={value}"
    assert argument in machine.running[component][0] and f"Set option {flag}" in machine.notices
    assert machine.list_pending() == []
    machine.relaunch(unset=frozenset({flag}))
    assert argument not in machine.running[component][0] and machine.list_pending() == []


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda document: document.update(password=""), "the router has a password"),
        (lambda document: document.update(peers="host2"), 'key "peers" must be'),
        (lambda document: document["daemons"]["router"].update({"--prot": 1}), "daemons.router.--prot"),
        (lambda document: document["daemons"]["router"].update({"--port": "1"}), "daemons.router.--port"),
        (lambda document: document["daemons"]["router"].update({"--port": 99999}), "--port"),
        (lambda document: document["daemons"]["router"].update({"--ipalloc-range": "ten"}), "ten"),
    ],
)
def test_a_bad_edit_is_refused(machine, change, message):
    machine.launch(password="old")
    edit(change)
    check_refused(machine, machine.relaunch, message)


def test_a_syntax_error_is_reported_with_its_line(machine):
    machine.launch()
    path = config_path("config.json")
    path.write_text(path.read_text().replace('"format": 1', '"format" 1'))
    check_refused(machine, machine.relaunch, "config.json is damaged: line 2")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_an_editor_may_change_encoding_and_line_endings(machine, encoding):
    machine.launch(nickname="hôte")
    path = config_path("config.json")
    path.write_text(path.read_text(), encoding=encoding, newline="\r\n")
    machine.relaunch()
    assert "Nothing to restart" in machine.notices


def test_only_unset_turns_encryption_off(machine):
    machine.launch(password="old")
    check_refused(machine, machine.relaunch, "--password is empty", password="")
    machine.variables["WEAVE_PASSWORD"] = ""
    machine.relaunch(conn_limit=7)
    assert machine.running["router"][1] == b"old"
    machine.relaunch(unset=frozenset({"--password"}))
    assert machine.running["router"][1] == b""


def test_planning_changes_nothing(machine):
    machine.launch(password="old")
    config_path("config.json").unlink()  # so that it must be read from the daemons
    before = read_everything(machine)
    plan = change.prepare_relaunch(machine.session, make_launch_options(encrypt=True, conn_limit=7)).plan
    assert "replace container weave" in map(str, plan.list_actions())
    machine.list_pending()
    assert read_everything(machine) == before


def test_a_missing_daemon_is_pending(machine):
    machine.launch()
    del machine.engine.containers["weaveproxy"]
    assert machine.list_pending() == ["the proxy is configured, but is not running"]
    machine.relaunch()
    assert machine.notices == "Started container weaveproxy."


def test_a_refused_launch_keeps_the_stopped_router(machine):
    machine.launch(encrypt=True)
    machine.engine.containers["weave"].is_running = False
    check_refused(machine, machine.launch, "not this password", password="other")


def test_a_failed_first_launch_leaves_nothing(machine):
    check_refused(machine, machine.launch, "weaveplugin died", encrypt=True, **BAD_PLUGIN)


def test_only_a_successful_launch_removes_the_resumer(machine):
    machine.launch()
    machine.stop()
    before = read_everything(machine)[1]
    with pytest.raises(WeaveError, match="weave died"):
        machine.launch(**BAD_ROUTER)
    assert read_everything(machine)[1] == before
    machine.launch()
    assert [item.is_running for item in machine.engine.containers.values()] == [True] * 3


def test_the_cause_is_reported_before_the_rollback(machine):
    machine.launch()
    with pytest.raises(WeaveError):
        machine.relaunch(**BAD_ROUTER)
    assert machine.notices.startswith("weave died") and machine.notices.endswith("was rolled back.")


def test_launch_enables_the_managed_plugin(machine):
    machine.launch()
    machine.launch_managed()
    machine.stop()
    (plugin,) = machine.engine.plugins.values()
    assert not plugin.is_enabled
    machine.launch()
    assert plugin.is_enabled


@pytest.mark.parametrize("option", DECLARED_OPTIONS["plugin"], ids=lambda option: option.flag)
def test_an_option_of_the_plugin_reaches_the_managed_plugin_or_is_refused(
    machine, monkeypatch, capsys, option
):
    machine.launch()
    machine.engine.is_in_swarm = True
    monkeypatch.setattr(actions, "_open_session", lambda dry_run: nullcontext(machine.session))
    argument = option.flag if option.is_switch else f"{option.flag}={_VALUES[option.flag]}"
    status = root.run(["--local", "launch-plugin", "--managed", argument])
    if option.reaches_managed:
        (plugin,) = machine.engine.plugins.values()
        assert status == 0 and argument in plugin.config["entrypoint"]
        assert read_config().values("swarm-plugin").keys() == {option.flag}
    else:
        assert status == 1 and option.flag in capsys.readouterr().err
        assert not machine.engine.plugins


def test_services_stay_if_the_image_cannot_be_built(machine):
    def fail(*_):
        raise DockerError("no space left on device")

    machine.launch()
    machine.install()
    session, running = machine.session, machine.running
    session = replace(session, host=replace(session.host, ensure_image=fail))
    check_refused(machine, change.prepare_services(session, as_services=False).apply, "no space")
    assert machine.running == running


@pytest.mark.parametrize("resume", [False, True])
def test_trusted_subnets_must_be_repeated_with_encrypt(machine, resume):
    machine.launch(encrypt=True, trusted_subnets="192.0.2.0/24", conn_limit=7)
    machine.stop()
    machine.launch(encrypt=True, resume=resume)
    command = machine.running["router"][0]
    assert "--conn-limit=7" in command and ("--trusted-subnets=192.0.2.0/24" in command) == resume
    for text in ("dropped: --trusted-subnets=192.0.2.0/24", "kept: --conn-limit=7"):
        assert (text in machine.notices) != resume


def test_a_lost_list_of_members_never_meets_the_old_secret(machine):
    machine.launch(encrypt=True)
    secret = read_config().password
    machine.engine.containers.clear()
    shutil.rmtree(on_host(VOLUME))
    machine.starts = 0
    check_refused(machine, machine.launch, "has lost its key")
    machine.launch(encrypt=True)
    assert machine.running["router"][1] not in (b"", secret) and "starts a new mesh" in machine.notices


def test_the_launch_knows_the_processors_of_the_proxy():
    assert set(PROCESSORS) == set(WRAPPERS)


@pytest.mark.parametrize(("key", "message"), [("disable", 'key "disable"'), ("disabled", 'daemon "proksy"')])
def test_an_ignored_entry_causes_a_warning(machine, key, message):
    machine.launch()
    edit(lambda document: document.update({key: ["proksy"]}))
    assert message in machine.list_pending()[0]
    machine.relaunch()
    assert message in machine.notices


def test_an_edited_mesh_wide_option_needs_force_on_a_stopped_member(machine):
    machine.launch(encrypt=True)
    machine.stop()
    edit(lambda document: document["daemons"]["router"].update({"--port": 7000}))
    check_refused(machine, machine.relaunch, "--port must be the same")
    machine.relaunch(force=True)
