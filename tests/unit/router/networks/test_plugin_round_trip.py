"""The real plugin tells the real router what has become of each network in Docker."""

from tests.fakes.assembled_daemons import host
from weave_cli.router_api.network_calls import list_host_copies

__all__ = ["host"]


def read_state(host, network):
    (copy,) = host.ask_router(list_host_copies(network, is_local=True))
    return copy["state"]


def test_networks_reach_docker_and_their_states_come_back(host):
    host.docker.create_network("blog", "bridge", "192.0.2.0/24", address_driver="default")
    host.start_router()
    host.create_network("blog", subnet="10.40.1.0/24")
    assert read_state(host, "blog") == "no-plugin"
    host.start_plugin()
    host.create_network("shop", subnet="10.40.2.0/24")
    assert read_state(host, "shop") == "ready"
    assert read_state(host, "blog") == "name-taken"
    assert [row["Driver"] for row in host.docker.list_networks("blog")] == ["bridge"]
