"""A router's service is part of its definition, even if no label names it."""

import pytest

from weave_cli.router.discovery.traefik_labels import find_conflicts

_RULE = {"traefik.http.routers.web.rule": "Host(`a`)"}
_COMPOSE = {"com.docker.compose.project": "my_shop", "com.docker.compose.service": "api"}
_HTTP = {"traefik.http.services.api.loadbalancer.server.port": "80"}
_TCP = {"traefik.tcp.services.api.loadbalancer.server.port": "80"}
_SERVICE = "traefik.http.routers.web.service"


@pytest.mark.parametrize(
    ("name", "first", "second", "is_dropped"),
    [
        ("web-2", {}, {}, True),
        ("web-2", _TCP, _TCP, True),
        ("web-2", _COMPOSE, {**_COMPOSE, "com.docker.compose.project": "blog"}, True),
        ("web-1", {}, {}, False),
        ("web_1", {}, {}, False),
        ("web-2", {}, {"traefik.enable": "false"}, False),
        ("web-2", _HTTP, _HTTP, False),
        ("web-2", _HTTP, {**_HTTP, _SERVICE: "api"}, False),
        ("web-2", _COMPOSE, _COMPOSE, False),
        ("web-2", _COMPOSE, {_SERVICE: "api-my-shop"}, False),
    ],
)
def test_equal_routers_conflict_if_their_services_differ(name, first, second, is_dropped):
    conflicts = find_conflicts([("one", "web-1", _RULE | first), ("two", name, _RULE | second)])
    assert [conflict["kind"] for conflict in conflicts] == ["definition"] * is_dropped
