"""A launch that recreates the default network reports the containers that it cannot reconnect.

It never recreates a network of the user.
"""

import time

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import MULTICAST_OPTION
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.engine.restarts import recreated_networks
from weave_cli.lifecycle.operations import default_network


def test_a_container_that_stays_locked_is_named_and_stops_no_other(mocker):
    mocker.patch.object(default_network, "_LOCK_LIMIT_S", 0)
    reconnect = mocker.patch.object(recreated_networks, "reconnect")
    engine = FakeEngine()
    reporter = FakeReporter()
    for name in ("idle", "copied"):
        engine.add(name, is_running=False, member_of="removed")
    with locked(engine, "copied"):
        default_network._reconnect_all(engine.client, "name-of-removed", reporter)
    assert [call.args[1].name for call in reconnect.call_args_list] == ["idle"]
    (warning,) = reporter.notices
    assert "container copied" in warning and warning.endswith("weave relaunch --recreate plugin")


def test_containers_are_started_oldest_first_but_after_their_dependencies(mocker):
    mocker.patch.object(recreated_networks, "reconnect")
    start = mocker.patch.object(recreated_networks, "start_if_due")
    engine = FakeEngine()
    for name, depends_on in {"first": "", "app": "db:service_started:false", "db": "", "last": ""}.items():
        labels = {"com.docker.compose.service": name, "com.docker.compose.depends_on": depends_on}
        engine.add(name, is_running=False, member_of="removed", labels=labels)
    default_network._reconnect_all(engine.client, "name-of-removed", FakeReporter())
    assert [call.args[1].name for call in start.call_args_list] == ["first", "db", "app", "last"]


def test_an_interrupted_wait_names_the_locked_container(mocker):
    mocker.patch.object(time, "sleep", side_effect=KeyboardInterrupt)
    engine = FakeEngine()
    reporter = FakeReporter()
    engine.add("copied", is_running=False, member_of="removed")
    with locked(engine, "copied"), pytest.raises(KeyboardInterrupt):
        default_network._reconnect_all(engine.client, "name-of-removed", reporter)
    (warning,) = reporter.notices
    assert "container copied" in warning and warning.endswith("weave relaunch --recreate plugin")


@pytest.mark.parametrize(
    ("values", "subnet"),
    [
        ({"--ipalloc-default-subnet": "10.40.0.0/16"}, "10.40.0.0/16"),
        ({"--ipv6-subnet": "fd00:1::/64"}, "fd00:1::/64"),
        ({"--ipalloc-default-subnet": "10.33.0.0/16"}, None),
        ({}, None),
    ],
)
def test_a_subnet_that_the_users_network_does_not_get_is_reported(mocker, values, subnet):
    for name in ("RouterClient", "warn_about_ipv6_filter", "ensure_gateway_ipv6", "ensure_gateway_settings"):
        mocker.patch.object(default_network, name)
    engine = FakeEngine()
    engine.add_network_row("weave", "weavemesh")
    engine.network_rows[-1]["IPAM"] = {"Config": [{"Subnet": "10.33.0.0/16"}]}
    config = HostConfig().with_values("router", values)
    reporter = FakeReporter()
    default_network.update_network(
        mocker.Mock(client=engine.client, reporter=reporter, config=config, settings=read_settings({}))
    )
    assert len(reporter.notices) == bool(subnet)
    for notice in reporter.notices:
        assert f"does not get the subnet {subnet}" in notice
        assert notice.endswith("docker network rm weave && weave relaunch")
    assert len(engine.network_rows) == 1


def test_a_network_with_the_wanted_settings_takes_no_list_of_containers(mocker):
    for name in ("RouterClient", "ensure_gateway_ipv6", "ensure_gateway_settings"):
        mocker.patch.object(default_network, name)
    engine = FakeEngine()
    engine.add_network("weave", "weavemesh")
    engine.network_rows[-1] |= {
        "IPAM": {"Config": [{"Subnet": "10.40.0.0/16"}]},
        "Options": {MULTICAST_OPTION: "true"},
    }
    paths = []
    engine.on_read = paths.append
    config = HostConfig().with_values("router", {"--ipalloc-default-subnet": "10.40.0.0/16"})
    reporter = FakeReporter()
    default_network.update_network(
        mocker.Mock(client=engine.client, reporter=reporter, config=config, settings=read_settings({}))
    )
    assert set(paths) == {"/networks"}
    assert not reporter.notices
