"""Launch commands on the simulated machine that are refused, or succeed with a warning."""

import json
import shutil

import pytest

from tests.fakes.mesh_reports import mesh_report
from tests.unit.lifecycle.change_records import check_refused
from tests.unit.lifecycle.machine import VOLUME
from weave_cli import __version__
from weave_cli.base.errors import RouterError
from weave_cli.base.host_files import on_host
from weave_cli.deploy.config.host_config import config_path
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


def _run_another_build(machine, monkeypatch, version, *peers):
    """peers: their versions; None for one that does not respond, like Weave Net."""
    machine.launch()
    machine.make_outdated()
    rows = [
        {"name": "", "nickname": f"host{number}", "content": peer and {"version": peer}}
        for number, peer in enumerate(peers, 2)
    ]
    monkeypatch.setattr(RouterClient, "read_report", lambda _: {**mesh_report(1), "Version": version})
    monkeypatch.setattr(RouterClient, "inquire", lambda *_: rows)


@pytest.mark.parametrize(
    ("versions", "message"),
    [
        (("0.10.3", "0.7.0", "0.8.0", None, "0.1.0"), "this would cut off host2, host5: "),
        (("0.2.0", "0.10.3"), "may not have stored the names"),
    ],
)
def test_an_upgrade_that_loses_hosts_or_names_needs_force(machine, monkeypatch, versions, message):
    _run_another_build(machine, monkeypatch, *versions)
    check_refused(machine, machine.relaunch, message)
    check_refused(machine, machine.install, message)
    machine.relaunch(force=True)
    assert machine.starts == 2


@pytest.mark.parametrize("daemon", ["plugin", "proxy", "managed"])
def test_no_daemon_is_launched_beside_the_router_of_an_earlier_release(machine, monkeypatch, daemon):
    machine.launch(only="router")
    launch = machine.launch_managed if daemon == "managed" else lambda: machine.launch(only=daemon)
    report = {**mesh_report(1), "Version": "0.11.0"}
    monkeypatch.setattr(RouterClient, "read_report", lambda _: report)
    check_refused(machine, launch, r"the running router \(0\.11\.0\) is too old")
    report["Version"] = __version__
    launch()
    assert daemon == "managed" or daemon in machine.running


def test_an_upgrade_beside_accepted_releases_and_weave_net_goes_ahead(machine, monkeypatch):
    _run_another_build(machine, monkeypatch, "0.7.0", "0.8.0", "0.10.3", "0.11.0", None)
    machine.relaunch()
    assert machine.starts == 2
