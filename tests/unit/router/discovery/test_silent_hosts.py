"""What discovery lists of a host that has stopped responding."""

from __future__ import annotations

import pytest

from tests.fakes.records import make_record
from tests.unit.router.discovery.pairs import THEM, TOPIC, Pair
from weave_cli.router.discovery.catalog import merge_listings
from weave_cli.router.discovery.messages import ListedContainer, make_listing
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.discovery import ONEOFF_LABEL, ContainerDetails

SERVICE = {"traefik.http.services.api.loadbalancer.server.port": "80"}
ROUTE = {"traefik.http.routers.api.rule": "Host(`a`)"}
SITE = SERVICE | ROUTE
STANDBY = {"traefik.http.routers.standby.rule": "Host(`a`)", "traefik.http.routers.standby.priority": "1"}
AUTH = {"traefik.http.middlewares.auth.basicauth.users": "user:hash"}
ADMIN = {
    "traefik.http.routers.admin.rule": "Host(`a`) && PathPrefix(`/admin`)",
    "traefik.http.routers.admin.middlewares": "auth@file",
}


@pytest.fixture
def pair():
    pair = Pair("api")
    pair.run(20)
    del pair.uids[THEM]
    return pair


def test_listing_is_held_for_a_minute(pair):
    pair.silent = {THEM}
    pair.run(59)
    assert THEM in pair.subscription.held
    assert not pair.subscription.stopped
    pair.run(7)
    assert not pair.subscription.held


def test_listing_is_held_until_the_returned_host_sends_a_new_one(pair):
    pair.silent = {THEM}
    pair.run(40)
    pair.silent = set()
    pair.run()
    assert THEM in pair.subscription.held
    pair.put("db")
    pair.uids[THEM] = 2
    assert pair.run() == ["api", "db"]
    assert not pair.subscription.held


def make_container(name, labels, health=Health.NONE):
    return ListedContainer(make_record(name, health=health), ContainerDetails(labels=labels))


def list_names(silent, running=(), stopping=()):
    containers = merge_listings(
        [("server", make_listing(TOPIC, running, (), stopping))],
        [("home", make_listing(TOPIC, (make_container("silent", silent),), ()))],
        has_real_names=True,
    )
    return {container.name for container in containers.values()}


@pytest.mark.parametrize(
    ("silent", "other", "stays"),
    [
        pytest.param(SITE, {}, True, id="only replica"),
        pytest.param(SITE | AUTH | ADMIN, SITE | AUTH | ADMIN, False, id="equal replica"),
        pytest.param(SITE, SERVICE | {"traefik.http.routers.new.rule": "Host(`a`)"}, False, id="renamed"),
        pytest.param(SITE | AUTH, SITE, True, id="only definition of a middleware"),
        pytest.param(SITE | ADMIN, SITE, True, id="only route with a password"),
        pytest.param(SITE, SITE | {"traefik.enable": "false"}, True, id="disabled replica"),
        pytest.param(SITE, SITE | {ONEOFF_LABEL: "True"}, True, id="one-off"),
        pytest.param(
            SITE, SITE | {"traefik.http.routers.api.middlewares": "auth"}, False, id="changed route"
        ),
        pytest.param(SITE, STANDBY, False, id="standby"),
        pytest.param(SITE | {"traefik.http.routers.api.middlewares": "a"}, STANDBY, True, id="open standby"),
        pytest.param({"caddy": "a"}, {"caddy": "a"}, False, id="replica for another proxy"),
        pytest.param({"caddy": "a"}, {"caddy": "b"}, True, id="other site of another proxy"),
        pytest.param({"caddy": "a", "Prometheus.port": "1"}, {"caddy": "a"}, False, id="other monitoring"),
        pytest.param({"prometheus.id": "1"}, {"prometheus.id": "2"}, False, id="only monitoring"),
        pytest.param({"caddy": "a", "prometheus": "1"}, {"prometheus": "1"}, True, id="monitored site"),
        pytest.param({"traefik.enable": "true"}, {"traefik.enable": "true"}, True, id="routed by name"),
        pytest.param({}, {}, True, id="no labels"),
        pytest.param(ROUTE, ROUTE, False, id="same route to another service"),
        pytest.param(ROUTE | ADMIN, ROUTE, True, id="the same, without the password"),
    ],
)
def test_silent_container_stays_unless_it_has_a_substitute(silent, other, stays):
    assert ("silent" in list_names(silent, (make_container("other", other),))) == stays


@pytest.mark.parametrize(("job", "stays"), [("a", False), ("b", True)])
def test_monitored_container_of_another_image_is_a_substitute_only_with_equal_labels(job, stays):
    other = ListedContainer(
        make_record("other"), ContainerDetails(image="db", labels={"prometheus.job": job})
    )
    assert ("silent" in list_names({"prometheus.job": "a"}, (other,))) == stays


def test_starting_and_stopping_containers_are_no_substitutes():
    assert list_names(SITE, (make_container("new", SITE, Health.STARTING),)) == {"silent", "new"}
    assert list_names(SITE, stopping=(make_container("old", SITE),)) == {"silent", "old"}
