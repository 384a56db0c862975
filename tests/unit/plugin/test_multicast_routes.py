"""The multicast routes of new networks."""

import pytest

from tests.unit.plugin.drivers import running_drivers
from weave_cli.host.netlink import routes as host_routes
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_config import parse_config, with_default_multicast
from weave_cli.plugin import multicast_routes

_FALLBACK = {"works.weave.multicast-fallback": "true"}


async def test_each_route_is_added_once(tmp_path):
    async with running_drivers(tmp_path) as host:
        options = {"a": _FALLBACK, "b": _FALLBACK, "c": {"works.weave.multicast": "true"}}
        routes = []
        for name, values in options.items():
            generic = {"com.docker.network.generic": values}
            await host.call("NetworkDriver.CreateNetwork", NetworkID=name, Options=generic)
            routes.append([route["Destination"] for route in await host.connect(name, f"e{name}", "s1")])
        assert routes == [["224.0.0.0/3"], [], ["224.0.0.0/4"]]
        await host.call("NetworkDriver.DeleteEndpoint", NetworkID="a", EndpointID="ea")
        assert len(await host.connect("a", "again", "s1")) == 1


@pytest.mark.parametrize(
    ("asked", "routes"), [({}, []), ({"works.weave.multicast": "true"}, ["224.0.0.0/4"])]
)
def test_a_network_with_isolated_containers_takes_multicast_only_on_request(monkeypatch, asked, routes):
    monkeypatch.setattr(host_routes, "list_routes", list)
    isolation = {"works.weave.isolated": "containers", "works.weave.network": "isolate-containers:edge"}
    config = parse_config("weave", "n1", {**_FALLBACK, **isolation, **asked})
    assert list(filter(None, [multicast_routes.choose_route(config, allows_fallback=True)])) == routes


@pytest.mark.parametrize(
    ("options", "allows_fallback", "subnet", "route"),
    [
        ([], True, "172.17.0.0/16", "224.0.0.0/3"),
        ([], False, "172.17.0.0/16", None),
        ([], True, "240.1.0.0/16", None),
        (["works.weave.multicast=false"], True, "172.17.0.0/16", None),
        (["works.weave.multicast=true"], False, "172.17.0.0/16", "224.0.0.0/4"),
        ([f"option{number}=1" for number in range(8)], True, "172.17.0.0/16", None),
    ],
)
def test_route_of_a_new_network(monkeypatch, options, allows_fallback, subnet, route):
    monkeypatch.setattr(host_routes, "list_routes", lambda: [(parse_cidr(subnet), "docker0")])
    config = parse_config("weave", "n1", dict(text.split("=") for text in with_default_multicast(options)))
    assert multicast_routes.choose_route(config, allows_fallback=allows_fallback) == route
