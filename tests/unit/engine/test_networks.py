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
