"""A publisher and a subscription exchange encoded messages."""

from __future__ import annotations

import pytest

from tests.fakes.records import make_record
from tests.unit.router.discovery.pairs import OLD, THEM, Pair
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.router.discovery.catalog import merge_listings
from weave_cli.router.discovery.messages import Subscribe, Topic, decode_message
from weave_cli.router.mesh.failure_detector import RESTART_S
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.discovery import ContainerDetails


@pytest.mark.guarantees("It sends them only to hosts that have enabled")
def test_only_chosen_labels_of_the_chosen_network_are_sent_and_only_once():
    pair, shared = Pair(), {"Traefik.enable": "true", "caddy_1": "a", "com.docker.compose.project": "shop"}
    pair.put("api", {**shared, "token": "secret", "com.docker.compose.project.working_dir": "/secret"})
    pair.put("other", {"traefik.enable": "secret"}, network="bank")
    pair.put("leaving", health=Health.STOPPING)
    assert not list(pair.publisher.take_messages(0)), "no host has subscribed yet"
    assert pair.run(100) == ["api"]
    assert pair.subscription.listings[THEM].containers[0].details.labels == shared
    assert b"secret" not in b"".join(pair.sent)
    assert sum(b"caddy_1" in data for data in pair.sent) == 1
    assert pair.subscription.list_missing() == {OLD}


def test_container_is_listed_with_all_shared_labels_or_not_at_all():
    pair = Pair()
    pair.put("fits", {"private": "x" * 20_000, **{f"short{number}": "x" for number in range(2000)}})
    pair.put("large", {"traefik.enable": "true", "traefik.users": "x" * 20_000})
    pair.publisher.put(make_record("unknown"), None, 0)
    assert pair.run() == ["fits"]
    assert pair.subscription.listings[THEM].omitted == ("large", "unknown")


def test_restarted_router_sends_no_partial_listing():
    names = ["vethwl1", "vethwl2", "vethwl3"]
    pair = Pair(*names)
    pair.run()
    pair.restart(*names, "eth0")
    assert pair.run(20) == names  # the plugin is not back yet
    pair.put("vethwl1")
    assert pair.run() == names
    pair.put("vethwl2")
    pair.interfaces.remove("vethwl3")
    assert pair.run() == names[:2]


def test_leaked_interface_only_delays_the_listing():
    pair = Pair()
    pair.restart("vethwl1", "vethwl2")
    pair.put("vethwl1")
    assert pair.run(10) is None and not pair.subscription.is_ready
    assert pair.run(10) == ["vethwl1"] and pair.subscription.is_ready


def test_first_list_waits_for_an_absent_host_that_had_containers():
    pair = Pair("api")
    del pair.uids[THEM]
    assert pair.run(RESTART_S - 1) is None and not pair.subscription.is_ready
    assert pair.run(1) is None and pair.subscription.is_ready


@pytest.mark.parametrize("is_silent", [False, True])
def test_listing_of_an_absent_router_stays_current_for_a_while_unless_its_host_is_silent(is_silent):
    pair = Pair("api")
    pair.run()
    uid = pair.uids.pop(THEM)
    pair.silent = {THEM} if is_silent else set()
    assert pair.run() == (None if is_silent else ["api"])
    assert pair.run(RESTART_S) is None
    assert not pair.publisher.has_subscribers
    pair.uids[THEM], pair.silent = uid, set()
    assert pair.run() == ["api"]


def test_lost_listing_is_sent_again():
    pair = Pair("api")
    pair.run(20)
    pair.put("db")
    assert list(pair.publisher.take_messages(pair.now))
    assert pair.run(5) == ["api", "db"]


def test_equal_names_ids_and_nicknames_do_not_collide():
    listings = []
    for number, host in enumerate(("one", "two", "two"), 1):
        pair = Pair()
        pair.put("a" * 64, addresses=f"10.32.0.{number}")
        pair.run()
        listings.append((host, pair.subscription.listings[THEM]))
    assert len({container.name for container in merge_listings(listings, has_real_names=False).values()}) == 3


@pytest.mark.parametrize(
    "data", [b"[]", b"\xff", b"[" * 9000, Subscribe(Topic("a", ("",)), "").encode()], ids=len
)
def test_malformed_message(data):
    with pytest.raises(RemoteProtocolError):
        decode_message(data)


def list_served(pair):
    pair.run()
    containers = merge_listings([("host2", pair.subscription.listings[THEM])], has_real_names=True)
    return {container.name: container.health for container in containers.values()}


@pytest.mark.parametrize(
    "labels",
    [
        {"com.docker.compose.project": "shop", "com.docker.compose.service": "api"},
        {"traefik.http.services.api.loadbalancer.server.port": "80"},
    ],
)
def test_stopping_container_stays_until_another_serves(labels):
    pair = Pair()
    pair.restart("old")
    pair.put("old", labels, health=Health.HEALTHY)
    pair.put("old", labels, health=Health.STOPPING)
    pair.put("new", labels, health=Health.STARTING)
    assert list_served(pair) == {"old": "healthy", "new": "starting"}
    pair.put("new", labels, health=Health.HEALTHY)
    assert list_served(pair) == {"new": "healthy"}


@pytest.mark.parametrize("end", [lambda pair: pair.interfaces.clear(), lambda pair: pair.publisher.close()])
def test_last_container_and_its_sidecar_leave_with_its_interface_or_its_router(end):
    pair = Pair()
    pair.restart("api")
    pair.put("api", health=Health.STOPPING)
    sidecar = make_record("sidecar")._replace(endpoints=())
    pair.publisher.put(sidecar, ContainerDetails(network_of=make_record("api").id), 0)
    assert list_served(pair).keys() == {"api", "sidecar"}
    end(pair)
    assert not list_served(pair)


_API = {"traefik.http.services.api.loadbalancer.server.port": "80"}


def test_paused_container_keeps_its_routes_unless_another_serves_them():
    pair = Pair()
    pair.put("one", _API, health=Health.HEALTHY)
    pair.put("one", _API, health=Health.PAUSED)
    assert list_served(pair) == {"one": "none"}
    pair.put("two", _API, health=Health.HEALTHY)
    assert list_served(pair) == {"one": "unhealthy", "two": "healthy"}
    pair.put("two", _API, health=Health.PAUSED)
    assert list_served(pair) == {"one": "none", "two": "none"}


def test_paused_replica_stays_if_only_it_has_a_middleware():
    pair = Pair()
    pair.put("one", _API | {"traefik.http.middlewares.login.basicauth.users": "a:b"}, health=Health.PAUSED)
    pair.put("two", _API)
    assert list_served(pair) == {"one": "none", "two": "none"}


@pytest.mark.parametrize("health", [Health.STARTING, Health.UNHEALTHY])
def test_pause_gives_no_route_to_a_container_that_had_none(health):
    pair = Pair()
    for state in (health, Health.PAUSED, Health.PAUSED):
        pair.put("one", _API, health=state)
    assert list_served(pair) == {"one": health}
