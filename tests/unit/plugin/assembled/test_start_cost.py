"""What plugin and proxy ask Docker for one container that is started and removed."""

import re
from collections import Counter
from functools import partial

import pytest

from weave_cli.addresses.controller import Timing
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.plugin import service_publisher, wiring
from weave_cli.proxy.rewriting import rewriter
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL


@pytest.fixture
def launched(host, monkeypatch):
    """The periodic checks never run."""
    monkeypatch.setattr(wiring, "RECONCILE_INTERVAL_S", 3600)
    monkeypatch.setattr(service_publisher, "_MAX_AGE_S", 3600)
    monkeypatch.setattr(rewriter, "Timing", partial(Timing, interval_s=3600))
    host.launch()
    host.start_proxy()
    host.create_network("shop", subnet="10.48.0.0/24")
    host.wait(3)
    host.docker.create_network("plain", "bridge", "172.30.0.0/24", address_driver="default")
    return host


def list_requests(host, network):
    """Leaves out the user's own requests, and the filters."""
    host.wait(3)
    requests = host.server.api.requests
    requests.clear()
    name = f"app{len(host.engine.containers)}-{network}"  # a name that was used before inherits an address
    host.docker.run(name, network)
    host.wait(3)
    host.docker.remove(name)
    host.wait(3)
    return Counter(re.sub(r"/v[\d.]+|/[0-9a-f]{64}|\?.*", "", line) for line in requests if "GET" in line)


def test_the_requests_are_the_same_beside_3_and_30_containers(launched):
    launched.wait(75)  # for the checks that follow a launch
    lists = []
    for numbers in (range(3), range(3, 30)):
        for number in numbers:
            labels = {PROJECT_LABEL: "shop", SERVICE_LABEL: f"s{number}", ONEOFF_LABEL: "False"}
            launched.docker.run(f"s{number}", "shop", Labels=labels)
        lists.append({network: list_requests(launched, network) for network in ("shop", "plain")})
    few, many = lists
    assert few == many
    # The plugin reads the new container once. Each daemon may inspect it, because it could be a sidecar.
    assert many["plain"]["GET /networks"] == 0
    assert many["plain"].total() <= 4


@pytest.mark.parametrize("is_running", [False, True])
def test_a_container_from_a_bridge_keeps_the_address_that_it_gets_later(launched, is_running):
    docker = launched.docker
    docker.run("app", "plain")
    if not is_running:
        docker.stop("app")
    launched.wait(3)
    docker.call("POST", "/networks/weave/connect", {"Container": "app"})
    if not is_running:
        docker.start("app")
    address = docker.address("app")
    docker.stop("app")
    launched.wait(3)
    assert address in launched.list_allocated()
    docker.remove("app")
    launched.wait(3)
    assert address not in launched.list_allocated()


def test_a_rename_shows_an_address_that_a_stopped_container_got_without_an_event(launched):
    docker = launched.docker
    docker.run("app", "plain")
    docker.stop("app")
    launched.wait(3)
    fixed = {"IPAMConfig": {"IPv4Address": "10.32.0.77"}}
    docker.call("POST", "/networks/weave/connect", {"Container": "app", "EndpointConfig": fixed})
    docker.call("POST", "/containers/app/rename?name=web")
    launched.wait(3)
    assert "10.32.0.77" in launched.list_allocated()


def test_any_event_corrects_an_old_list_of_services(host):
    host.launch()
    host.docker.run("db", Labels={PROJECT_LABEL: "shop", SERVICE_LABEL: "db", ONEOFF_LABEL: "False"})
    host.docker.stop("db")
    host.wait(15)
    assert host.report()["DNS"]["Services"]
    host.engine.containers.clear()  # without an event
    host.wait(61)
    host.docker.create("other")
    host.wait(3)
    assert not host.report()["DNS"]["Services"]


def test_the_plugins_start_lists_containers_as_often_with_2_and_10_networks(launched):
    counts = []
    for numbers in (range(1), range(1, 9)):
        for number in numbers:
            launched.create_network(f"net{number}", subnet=f"10.49.{number}.0/24")
        launched.wait(3)
        launched.plugin.stop()
        launched.server.api.requests.clear()
        launched.start_plugin()
        launched.wait(3)
        counts.append(
            sum("/containers/json" in line and "exited" in line for line in launched.server.api.requests)
        )
    assert 0 < counts[1] < counts[0] + 8  # other checks also list them, at their own pace
