"""How often the plugin reads Docker for one container, and that it still notices what it must."""

import re
from collections import Counter
from unittest.mock import Mock

import pytest

from weave_cli.engine.restarts import reconnection
from weave_cli.plugin import service_publisher, shared_networks, wiring


@pytest.fixture
def launched(host, monkeypatch):
    """The periodic checks never run, so they cannot make up for a missed change."""
    monkeypatch.setattr(wiring, "RECONCILE_INTERVAL_S", 3600)
    monkeypatch.setattr(service_publisher, "_MAX_AGE_S", 3600)
    host.launch()
    host.create_network("shop", subnet="10.48.0.0/24")
    host.wait(3)
    host.docker.create_network("plain", "bridge", "172.30.0.0/24", address_driver="default")
    return host


def count_reads(host, network):
    requests = host.server.api.requests
    requests.clear()
    host.docker.run(f"on-{network}", network)
    host.wait(3)
    host.docker.remove(f"on-{network}")
    host.wait(6)
    paths = (re.sub(r"GET /v[\d.]+|\?.*", "", line) for line in requests if "GET" in line)
    return Counter(re.sub("[0-9a-f]{64}", "ID", path) for path in paths)


def test_the_reads_for_a_start_and_a_removal(launched):
    launched.docker.run("db", "shop")
    launched.wait(75)  # for the checks that follow a launch
    # One container at each of create, start, disconnect and destroy; the newest ones for a predecessor,
    # which Docker 29 does not need; and all, with the networks, for the names that stay reserved.
    on_weave = Counter({"/containers/json": 6, "/networks": 1, "/containers/ID/json": 2})
    on_bridge = Counter({"/containers/json": 1, "/containers/ID/json": 1})
    for network, limits in (("weave", on_weave), ("shop", on_weave), ("plain", on_bridge)):
        reads = count_reads(launched, network)
        assert reads and reads <= limits, (network, reads)


def count_inspections(host, name):
    path = f"/containers/{host.engine.containers[name].id}/json"
    return sum(path in line for line in host.server.api.requests)


def test_a_stopped_container_is_inspected_twice_after_the_routers_return(launched):
    launched.docker.run("db", "shop")
    launched.docker.stop("db")
    launched.wait(75)
    launched.server.api.requests.clear()
    launched.stop_router()
    launched.start_router()
    launched.wait(75)
    assert count_inspections(launched, "db") == 2


def test_an_unnamed_container_that_has_never_run_is_not_inspected_for_a_failed_start(launched):
    for name in ("db", "eager_turing"):
        launched.docker.create(name, "shop")
    launched.server.api.requests.clear()
    launched.wait(75)
    assert count_inspections(launched, "db") > 0
    assert count_inspections(launched, "eager_turing") == 0


def test_a_new_network_takes_one_list_of_the_stopped_containers(launched, mocker):
    list_down = mocker.spy(reconnection, "_list_down")
    launched.create_network("blog", subnet="10.49.0.0/24")
    launched.wait(3)
    assert list_down.call_count == 1


def test_a_fixed_address_is_reserved_on_a_network_that_has_got_the_name_of_another(launched):
    docker = launched.docker
    docker.run("first", "plain")
    docker.remove("first")
    launched.wait(3)
    docker.remove_network("plain")
    docker.create_network("plain", "weave", "10.40.0.0/24")
    docker.create("second", "plain", ip="10.40.0.7")
    launched.wait(3)
    assert "10.40.0.7" in launched.list_allocated()


def test_a_fixed_address_is_reserved_on_a_network_that_came_without_an_event(launched):
    launched.docker.run("first", "plain")
    launched.wait(3)
    (row,) = launched.docker.list_networks("weave")
    launched.engine.network_rows.append({**row, "Id": "f" * 64, "Name": "from-the-store"})
    launched.docker.create("second", "from-the-store", ip="10.32.0.7")
    launched.wait(3)
    assert "10.32.0.7" in launched.list_allocated()


def test_the_router_learns_when_a_network_is_no_longer_in_use(launched, monkeypatch):
    put_copies = Mock(wraps=shared_networks.put_copies)
    monkeypatch.setattr(shared_networks, "put_copies", put_copies)

    def is_in_use():
        launched.wait(3)
        _, copies, _ = put_copies.call_args.args
        return bool(copies["shop"].running)

    for name in ("first", "second", "third"):
        launched.docker.run(name, "shop")
        assert is_in_use()
    launched.docker.stop("first")
    assert is_in_use()
    launched.docker.stop("third")
    launched.docker.disconnect("shop", "second")
    assert not is_in_use()
