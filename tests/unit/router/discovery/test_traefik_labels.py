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


@pytest.mark.parametrize(
    ("protocol", "option", "value", "is_dropped"),
    [
        ("http", "healthcheck.path", "/", True),
        ("http", "sticky.cookie", "true", True),
        ("http", "passHostHeader", "false", True),
        ("tcp", "proxyprotocol.version", "2", True),
        ("http", "passHostHeader", "true", False),
        ("http", "strategy", "wrr", False),
        ("http", "responseforwarding.flushinterval", "100ms", False),
        ("http", "server.port", "81", False),
        ("http", "server.scheme", "h2c", False),
        ("http", "server.weight", "3", False),
    ],
)
def test_replicas_conflict_if_their_service_differs_in_more_than_its_server(
    protocol, option, value, is_dropped
):
    service = f"traefik.{protocol}.services.api.loadbalancer"
    first = {f"{service}.server.port": "80"}
    second = first | {f"{service}.{option}": value}
    conflicts = find_conflicts([("one", "web-1", first), ("two", "web-2", second)])
    expected = [{"kind": "service", "name": "api"}]
    assert [conflict["definitions"] for conflict in conflicts] == [expected] * is_dropped
    assert not find_conflicts([("one", "web-1", second), ("two", "web-2", second)])
    assert not find_conflicts(
        [("one", "web-1", first), ("two", "web-2", second | {"traefik.enable": "false"})]
    )


@pytest.mark.parametrize(
    ("first", "second", "is_dropped"),
    [
        ("passhostheader=True", "", False),
        ("passhostheader=1", "passhostheader=true", False),
        ("passhostheader=0", "", True),
        ("healthcheck.interval=60s", "healthcheck.interval=1m", False),
        ("healthcheck.timeout=10", "healthcheck.timeout=10000ms", False),
        ("healthcheck.interval=1m30s", "healthcheck.interval=90s", False),
        ("healthcheck.timeout=0.7s", "healthcheck.timeout=700ms", False),
        pytest.param(f"healthcheck.timeout={'9' * 5000}s", "healthcheck.timeout=1s", True, id="huge"),
        ("healthcheck.interval=1s", "healthcheck.interval=1m", True),
        ("healthcheck.path=/ healthcheck.interval=30s healthcheck.timeout=5s", "healthcheck.path=/", False),
        (
            "healthcheck.path=/ healthcheck.mode=http healthcheck.followredirects=t",
            "healthcheck.path=/",
            False,
        ),
        ("healthcheck.path=/ healthcheck.interval=5s", "healthcheck.path=/", True),
        ("sticky=true sticky.cookie=true sticky.cookie.name=id", "sticky.cookie.name=id", False),
        ("sticky.cookie.secure=false sticky.cookie.httponly=false", "sticky.cookie.path=/", False),
        ("sticky.cookie.path=/", "", True),
        ("sticky.cookie.name=id", "sticky.cookie.name=ID", True),
    ],
)
def test_service_options_are_compared_as_traefik_reads_them(first, second, is_dropped):
    def to_labels(options):
        pairs = (option.split("=") for option in ("server.port=80", *options.split()))
        return {f"traefik.http.services.api.loadbalancer.{name}": value for name, value in pairs}

    conflicts = find_conflicts([("one", "web-1", to_labels(first)), ("two", "web-2", to_labels(second))])
    assert bool(conflicts) == is_dropped
