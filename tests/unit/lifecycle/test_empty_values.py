"""An empty value, as after a failed `cat`, never leaves a host without the protection that it stands for."""

import pytest

from tests.unit.lifecycle.change_records import check_refused
from weave_cli.cli import root


@pytest.mark.parametrize("only", [None, "router"])
@pytest.mark.parametrize(
    ("variables", "options", "message"),
    [
        ({"WEAVE_PASSWORD": ""}, {}, "WEAVE_PASSWORD is set, but empty"),
        ({"WEAVE_PASSWORD": ""}, {"resume": True}, "WEAVE_PASSWORD is set, but empty"),
        ({}, {"password": ""}, "--password is set, but empty"),
        ({"WEAVE_PASSWORD": "secret"}, {"password": ""}, "--password is set, but empty"),
        ({"WEAVE_PASSWORD": "\r"}, {}, "apart from white space"),
        ({}, {"password": "\ufeff\n"}, "apart from white space"),
        ({"WEAVE_JOIN": ""}, {}, "WEAVE_JOIN is set, but empty"),
        ({}, {"host": ""}, "--host is empty"),
    ],
)
def test_a_first_launch_is_refused(machine, only, variables, options, message):
    machine.launch("proxy")
    machine.variables |= variables
    check_refused(machine, machine.launch, message, only=only, **options)


@pytest.mark.parametrize("options", [{"encrypt": True}, {"password": "secret"}])
def test_empty_variables_do_not_matter_to_an_encrypted_launch(machine, options):
    machine.variables |= {"WEAVE_PASSWORD": "", "WEAVE_JOIN": ""}
    machine.launch(**options)
    assert machine.running["router"][1] and "WARNING" not in machine.notices


@pytest.mark.parametrize("as_services", [False, True], ids=["containers", "services"])
def test_an_unencrypted_host_still_starts(machine, as_services):
    machine.launch()
    machine.variables["WEAVE_PASSWORD"] = ""
    if as_services:
        machine.install()
    for start, options in (
        (machine.launch, {}),
        (machine.launch, {"password": "", "host": ""}),
        (machine.launch, {"resume": True}),
        (machine.relaunch, {}),
    ):
        machine.stop()
        start(**options)
        command, password = machine.running["router"]
        assert password == b"" and "--host=" not in command
        assert "so traffic is not encrypted" in machine.notices


def test_a_host_that_has_a_blank_password_keeps_it(machine, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("weave_cli.lifecycle.membership.enrolment.check_not_blank", lambda *_: None)
        machine.launch(password=" ")
    machine.stop()
    machine.launch(password=" ")
    assert "router" in machine.running


def test_an_empty_host_keeps_the_stored_address(machine):
    machine.launch(host="127.0.0.1")
    machine.stop()
    machine.launch(host="")
    assert "--host=127.0.0.1" in machine.running["router"][0]


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("--tlscacert=", "--tlscacert is empty"),
        ("--tlscert=", "--tlscert is empty"),
        ("--tlskey=", "--tlskey is empty"),
        ("--only-networks=", "invalid network name"),
        ("--join=", "not a token"),
        ("--join-file=/dev/null", "not a token"),
    ],
)
@pytest.mark.parametrize("command", ["launch", "relaunch"])
def test_the_command_line_is_refused(monkeypatch, capsys, command, argument, message):
    monkeypatch.setattr("weave_cli.cli.framework.command.runs_remotely", lambda *_: False)
    monkeypatch.setattr("weave_cli.cli.framework.engine_check.check_engine_for", lambda *_: None)
    assert root.run([command, argument]) != 0
    assert message in capsys.readouterr().err
