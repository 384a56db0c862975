"""Options that cause a warning or a refusal, each beside a similar one that does not."""

import pytest

from tests.unit.lifecycle.change_records import check_refused
from weave_cli.attach import route_overlap
from weave_cli.cli import root
from weave_cli.cli.launch import actions
from weave_cli.net.addresses import parse_cidr


@pytest.mark.parametrize(
    ("options", "correction", "warning"),
    [
        ({"dns_listen_address": "127.0.0.1:5300"}, {"dns_listen_address": "127.0.0.1:53"}, "takes no port"),
        ({"dns_domain": "my_corp.local"}, {"dns_domain": "my-corp.local."}, "search domain"),
        ({"dns_domain": "corp-.local"}, {"no_dns": True}, "search domain"),
        ({"ipalloc_default_subnet": "10.0.0.0/8"}, {"ipalloc_default_subnet": "10.32.0.0/11"}, "10.7.0.0/24"),
    ],
)
def test_launch_warns(machine, monkeypatch, options, correction, warning):
    monkeypatch.setattr(route_overlap, "list_routes", lambda: [(parse_cidr("10.7.0.0/24"), "eth0")])
    machine.launch(**options)
    assert machine.notices.count(warning) == 1
    machine.wipe()
    machine.launch(**options | correction)
    assert "WARNING" not in machine.notices


def test_the_proxy_needs_one_address_that_env_can_print(machine):
    check_refused(machine, machine.launch, "weave env", listen=("/run/my proxy.sock",))
    machine.launch(listen=("/run/my proxy.sock", "/run/proxy.sock"))
    assert "proxy" in machine.running


def test_relaunch_names_an_option_of_two_daemons_once(machine):
    machine.launch()
    machine.relaunch(no_multicast_route=True)
    (line,) = (line for line in machine.reporter.notices if "multicast" in line)
    assert "of the proxy" in line and "of the plugin" in line


@pytest.fixture
def launched(monkeypatch):
    """The values that `weave launch` has accepted."""
    values = {}
    monkeypatch.setattr(actions, "read_options", values.update)
    monkeypatch.setattr(actions, "launch", lambda *_, **__: None)
    return values


@pytest.mark.parametrize(
    "line",
    [
        "--nickname --encrypt",
        "--nickname --password=hunter2",
        "-nickname -password=hunter2",
        "--hostname-match --encrypt",
        "--hostname-match (",
        "--token --encrypt",
        "--mesh-network-name=default",
        "--mesh-network-name=host",
        "--mesh-network-name=container:box",
    ],
)
def test_value_is_refused(launched, capsys, line):
    assert root.run(["launch", *line.split()]) == 1
    assert not launched and "hunter2" not in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "name", "value"),
    [
        (["--nickname=--encrypt"], "nickname", "--encrypt"),
        (["--nickname", "--home--"], "nickname", "--home--"),
        (["--password", "--encrypt"], "password", "--encrypt"),
        (["-password", "--encrypt"], "password", "--encrypt"),
        (["--hostname-match", r"(?<id>.+)\z"], "hostname_match", r"(?<id>.+)\z"),
        (["--mesh-network-name", " "], "mesh_network_name", ""),
        (["--mesh-network-name", "Default"], "mesh_network_name", "Default"),
    ],
)
def test_value_is_accepted(launched, arguments, name, value):
    assert root.run(["launch", *arguments]) == 0
    assert launched[name] == value
