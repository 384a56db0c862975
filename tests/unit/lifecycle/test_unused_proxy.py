"""A member starts its proxy at the first use, and no command overrides a choice about it."""

import os
from contextlib import nullcontext
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from weave_cli.base.constants import PROXY_SOCKET
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import WeaveError
from weave_cli.base.host_files import on_host
from weave_cli.cli.framework import location, remote
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.launch import actions, proxy_commands
from weave_cli.deploy import proxy_beacon
from weave_cli.deploy.config.host_config import read_config
from weave_cli.lifecycle.checks import dockerd_config
from weave_cli.lifecycle.checks.dockerd_config import DockerdConfig

_ADDRESS = f"unix://{PROXY_SOCKET}"
_WITHOUT = {"router", "plugin"}
_ALL = {*_WITHOUT, "proxy"}


@pytest.fixture
def run_env(machine, monkeypatch):
    """Runs `weave env` as root on the machine, and returns its standard output."""
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(actions, "_open_session", lambda **_: nullcontext(machine.session))
    monkeypatch.setattr(
        proxy_beacon, "wait_for_proxy", lambda _: (_ADDRESS,) if "proxy" in machine.running else None
    )

    def run(**variables):
        return CliRunner().invoke(proxy_commands.env, env=variables, catch_exceptions=False).stdout

    return run


@pytest.mark.parametrize(
    ("options", "variables", "expected"),
    [
        ({}, {}, _ALL),
        ({"password": "secret"}, {}, _ALL),
        ({"encrypt": True}, {}, _WITHOUT),
        ({"encrypt": True, "log_level": "debug", "no_multicast_route": True}, {}, _WITHOUT),
        ({"encrypt": True, "proxy": True}, {}, _ALL),
        ({"encrypt": True, "rewrite_inspect": True}, {}, _ALL),
        ({"encrypt": True, "listen": (_ADDRESS,)}, {}, _ALL),
        ({"encrypt": True}, {"WEAVEPROXY_DOCKER_ARGS": "-e A=1"}, _ALL),
        ({"encrypt": True, "plugin": False}, {}, {"router", "proxy"}),
        ({"encrypt": True, "plugin": False, "proxy": False}, {}, {"router"}),
    ],
)
def test_what_a_first_launch_starts(machine, options, variables, expected):
    machine.variables |= variables
    machine.launch(**options)
    assert (machine.running.keys(), machine.list_pending()) == (expected, [])


def check_stays(machine, expected):
    for change in (machine.relaunch, machine.reboot, machine.install, machine.reboot):
        change()
        assert machine.running.keys() == expected
    for options in ({"resume": True}, {}, {"encrypt": True}):
        machine.stop()
        machine.launch(**options)
        assert (machine.running.keys(), machine.list_pending()) == (expected, [])


def test_the_first_use_starts_the_proxy_which_then_stays(machine, run_env):
    machine.launch(encrypt=True)
    check_stays(machine, _WITHOUT)
    assert run_env().startswith(f"export DOCKER_HOST={_ADDRESS} ")
    assert "Started the proxy" in machine.notices
    check_stays(machine, _ALL)


@pytest.mark.parametrize(
    ("address", "verifies", "starts"),
    [("0.0.0.0", False, False), ("0.0.0.0", True, True), ("127.0.0.1", False, True)],
)
def test_a_first_use_from_another_machine_opens_no_port_to_strangers(
    machine, run_env, monkeypatch, address, verifies, starts
):
    machine.launch(encrypt=True)
    on_host("/tls.pem").write_text("any")
    files = dict.fromkeys(("tlscacert", "tlscert", "tlskey"), "/tls.pem")
    docker = DockerdConfig(has_tls=verifies, verifies=verifies, files=files, addresses=(address,))
    monkeypatch.setattr(dockerd_config, "find_server", lambda _: object())
    monkeypatch.setattr(dockerd_config, "derive_config", lambda _: docker)
    machine.variables["DOCKER_CLIENT_HOST"] = "ssh://admin@host1"
    run_env()
    assert (f"Started the proxy at tcp://{address}:12375" in machine.notices) is starts
    assert read_config().has_unused_proxy is not starts


def test_a_host_that_becomes_a_member_keeps_its_proxy(machine):
    machine.launch()
    machine.relaunch(encrypt=True)
    check_stays(machine, _ALL)


def test_containers_of_an_earlier_proxy_get_one_at_once(machine):
    machine.engine.client.api.create_volume("weavewait", labels={})
    machine.launch(encrypt=True)
    assert machine.running.keys() == _ALL


@pytest.mark.parametrize("start", ["env", "launch-proxy", "relaunch"])
def test_a_late_proxy_gets_the_options_that_it_shares_with_other_daemons(machine, run_env, start):
    options = {"encrypt": True, "only_networks": "edge", "no_multicast_route": True, "no_restart": True}
    machine.variables["WEAVE_HTTP_ADDR"] = "127.0.0.1:7000"
    machine.launch(**options, log_level="debug", proxy=True)
    expected = read_config().values("proxy")
    machine.wipe()
    machine.variables["WEAVE_HTTP_ADDR"] = "127.0.0.1:7000"
    machine.launch(**options)
    machine.variables = {}
    machine.relaunch(log_level="debug")
    if start == "env":
        run_env()
    elif start == "launch-proxy":
        machine.launch("proxy")
    else:
        machine.relaunch(proxy=True)
    assert read_config().values("proxy") == expected


@pytest.mark.parametrize(
    ("options", "expected"), [({"rewrite_inspect": True}, _ALL), ({"plugin": False}, {"router", "proxy"})]
)
def test_a_relaunch_that_needs_the_proxy_starts_it(machine, options, expected):
    machine.launch(encrypt=True)
    machine.relaunch(**options)
    assert machine.running.keys() == expected


@pytest.mark.parametrize("was_used", [False, True])
@pytest.mark.parametrize("choice", ["stop-proxy", "--proxy=false"])
def test_only_an_explicit_command_turns_the_proxy_on_again(machine, run_env, choice, was_used):
    machine.launch(encrypt=True, proxy=was_used or None)
    if choice == "stop-proxy":
        machine.stop("proxy")
    else:
        machine.relaunch(proxy=False)
    machine.relaunch(rewrite_inspect=True)
    assert (run_env(), machine.running.keys()) == ("", _WITHOUT)
    machine.launch("proxy")
    assert run_env().startswith("export ")


def test_env_starts_nothing_on_other_hosts(machine, run_env):
    assert (run_env(), machine.running) == ("", {})
    machine.launch("router")
    assert (run_env(), machine.running.keys()) == ("", {"router"})
    machine.wipe()
    machine.launch(encrypt=True)
    assert (run_env(WEAVE_NO_PROXY="1"), machine.running.keys()) == ("", _WITHOUT)
    machine.stop()
    assert (run_env(), machine.running) == ("", {})


def test_a_proxy_that_fails_to_start_is_tried_again_at_the_next_use(machine, run_env):
    machine.launch(encrypt=True)
    machine.broken.add("weave_cli.proxy")
    with pytest.raises(WeaveError):
        run_env()
    machine.broken.clear()
    assert run_env().startswith("export ")


def test_a_member_of_the_group_docker_asks_a_helper_only_while_the_router_runs(machine, run_env, monkeypatch):
    ask = Mock(return_value={"options": [f"-H={_ADDRESS}"]})
    monkeypatch.setattr(remote, "run_remotely_as_json", ask)
    monkeypatch.setattr(location.os, "access", lambda *_: True)
    with monkeypatch.context() as patch:
        patch.setattr(os, "geteuid", lambda: 1000)
        assert run_env() == "" and not ask.called
    machine.launch(encrypt=True)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert run_env().startswith(f"export DOCKER_HOST={_ADDRESS} ")
    assert ask.call_args.args[1:] == (Needs.HOST, ("config",))
    ask.side_effect = WeaveError("no proxy", code=Code.PROXY_ABSENT)
    assert run_env() == ""
