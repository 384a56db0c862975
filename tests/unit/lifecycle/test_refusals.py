"""Launch commands on the simulated machine that are refused, or succeed with a warning."""

import json
import shutil

import pytest

from tests.unit.lifecycle.change_records import check_refused
from tests.unit.lifecycle.machine import VOLUME
from weave_cli.base.errors import RouterError
from weave_cli.base.host_files import on_host
from weave_cli.deploy.host_config import config_path
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient, RouterHangsError


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"host": "192.0.2.8"}, "is not an address of this host"),
        ({"dns_allow_recursion": "fd00::/8"}, "listens on IPv4 only"),
        ({"ipalloc_default_subnet": "10.99.0.0/16"}, "does not overlap with the address range"),
    ],
)
def test_a_launch_with_an_impossible_option_starts_nothing(machine, options, message):
    check_refused(machine, machine.launch, message, **options)


def test_an_empty_token_never_starts_an_unencrypted_mesh(machine):
    machine.variables["WEAVE_JOIN"] = ""
    check_refused(machine, machine.launch, "WEAVE_JOIN is set, but empty")


def test_a_relaunch_needs_an_earlier_launch(machine):
    check_refused(machine, machine.relaunch, "no stored configuration")


def test_a_relaunch_refuses_to_keep_a_frozen_router_but_replaces_it(machine, monkeypatch):
    def hang(client):
        if machine.starts == 1:
            assert client._timeout_s <= CHANGE_TIMEOUT_S
            raise RouterHangsError("the router hangs")
        raise RouterError("the simulated router has no report")

    machine.launch()
    for method in ("get_status", "read_report"):
        monkeypatch.setattr(RouterClient, method, hang)
    check_refused(machine, machine.relaunch, "the router hangs", mesh_network_name="other")
    machine.relaunch(password="secret")
    assert machine.starts == 2


def test_a_member_cannot_unset_its_secret(machine):
    machine.launch(encrypt=True)
    check_refused(machine, machine.relaunch, "cannot run without its secret", unset=frozenset({"--password"}))


@pytest.mark.parametrize("options", [{}, {"resume": True}, {"encrypt": True}])
def test_a_member_whose_secret_is_lost_does_not_start(machine, options):
    machine.launch(encrypt=True)
    machine.stop()
    shutil.rmtree(config_path("config.json").parent)
    (on_host(VOLUME) / "network.json").unlink()
    (on_host(VOLUME) / "members.json").write_text(json.dumps({"key": "00" * 32, "check": "00" * 32}))
    check_refused(machine, machine.launch, "its secret is not stored", **options)


def test_a_plain_launch_names_what_it_drops(machine):
    machine.variables["WEAVE_DOCKER_ARGS"] = "-m 512m"
    machine.launch(mesh_network_name="foo", conn_limit=7)
    machine.stop()
    del machine.variables["WEAVE_DOCKER_ARGS"]
    machine.launch()
    for dropped in ("were dropped", "--mesh-network-name=foo", "WEAVE_DOCKER_ARGS", "--conn-limit=7"):
        assert dropped in machine.notices


def test_a_processor_without_a_wrapper_gets_no_proxy(machine):
    machine.engine.info = {"Architecture": "i686"}
    machine.launch()
    assert set(machine.running) == {"router", "plugin"} and "Launching without the proxy" in machine.notices
    machine.relaunch()
    assert "Nothing to restart" in machine.notices
    check_refused(machine, machine.launch, "no entrypoint wrapper", only="proxy")
