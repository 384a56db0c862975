from __future__ import annotations

from tests.fakes.docker_engine import FakeEngine
from weave_cli.engine import networks


def test_stale_endpoint_is_disconnected_by_name() -> None:
    engine = FakeEngine()
    engine.add_network("mine", "weavemesh", {"ep-1234": "web", "abc": "db"})
    network = networks.find_our_network(engine.client, "mine")
    assert network is not None
    for attached in network.attached:
        networks.disconnect(engine.client, network, attached)
    assert engine.calls == ["disconnect abc", "disconnect web"]
    for attached in network.attached:  # disconnecting again is not an error
        networks.disconnect(engine.client, network, attached)


def test_containers_are_listed_once_for_all_networks(mocker) -> None:
    engine = FakeEngine()
    listing = mocker.spy(networks, "list_container_rows")
    assert not networks.list_our_networks(engine.client) and not listing.called
    for number in range(5):
        network = engine.add_network(f"net{number}", "weavemesh")
        engine.add(f"db{number}", is_running=False, member_of=network.id)
    found = networks.list_our_networks(engine.client)
    assert {network.name: network.stopped for network in found} == {f"net{n}": (f"db{n}",) for n in range(5)}
    assert listing.call_count == 1


def test_reading_one_network_lists_only_its_containers(mocker) -> None:
    engine = FakeEngine()
    for name in ("shop", "blog"):
        engine.add(f"{name}-db", is_running=False, member_of=engine.add_network(name, "weavemesh").id)
    listing = mocker.spy(networks, "list_container_rows")
    network = networks.find_our_network(engine.client, "network-shop")
    assert network is not None and network.stopped == ("shop-db",)
    assert len(listing.spy_return) == 1
