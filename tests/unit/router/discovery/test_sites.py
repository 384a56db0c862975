"""Separate installations stay apart, and replicas together. tests/lab/discovery asks a real Traefik."""

from collections import defaultdict

import pytest

from tests.fakes.records import make_record
from tests.unit.router.discovery.pairs import TOPIC
from weave_cli.router.discovery.catalog import merge_listings
from weave_cli.router.discovery.messages import ListedContainer, make_listing
from weave_cli.router.discovery.traefik_labels import find_conflicts, list_services
from weave_cli.router_api.discovery import ContainerDetails


def make(name, *options, project="notes", service="web"):
    labels = dict(f"traefik.{option}".split("=", 1) for option in options)
    labels |= {"com.docker.compose.project": project, "com.docker.compose.service": service}
    return ListedContainer(make_record(name), ContainerDetails(labels=labels))


def serve(*hosts, held=(), **settings):
    """Return the served labels by container."""

    def name(groups):
        return [(f"host{n}", make_listing(TOPIC, tuple(group), ())) for n, group in enumerate(groups)]

    merged = merge_listings(name(hosts), name(held), has_real_names=True, **settings)
    return {container.name: container.details.labels for container in merged.values()}


def list_conflicts(served):
    conflicts = find_conflicts((name, name, labels) for name, labels in served.items())
    return {(row["kind"], row["name"]) for conflict in conflicts for row in conflict["definitions"]}


def map_backends(served, protocol="http", option="rule"):
    """Return the containers that get the requests for each value of a router's option."""
    assert not list_conflicts(served)
    members = defaultdict(set)
    for name, labels in served.items():
        for service in list_services(name, labels, protocol):
            members[service].add(name)
    backends = defaultdict(set)
    for name, labels in served.items():
        for label, value in labels.items():
            if label.startswith(f"traefik.{protocol}.routers.") and label.endswith(f".{option}"):
                service = labels.get(label.removesuffix(option) + "service")
                (service,) = [service] if service else list_services(name, labels, protocol)
                backends[value] |= members[service]
    return backends


def find_users(served, name):
    """Follow the middlewares of a container's router to their passwords."""
    everything = {label: value for labels in served.values() for label, value in labels.items()}
    (middleware,) = (v for k, v in served[name].items() if ".routers." in k and k.endswith(".middlewares"))
    while chained := everything.get(f"traefik.http.middlewares.{middleware}.chain.middlewares"):
        middleware = chained
    return everything[f"traefik.http.middlewares.{middleware}.basicauth.users"]


@pytest.mark.parametrize("routers", [("open", "private"), ("web", "web")])
@pytest.mark.parametrize("has_service", [False, True])
@pytest.mark.parametrize(
    ("protocol", "option", "common"),
    [("http", "rule", ""), ("tcp", "entrypoints", "rule=HostSNI(`*`)"), ("udp", "entrypoints", "")],
)
def test_sites_are_separated_and_their_replicas_balanced(routers, has_service, protocol, option, common):
    def site(name, router, value):
        options = [f"{protocol}.routers.{router}.{each}" for each in (f"{option}={value}", common) if each]
        return make(name, *options, *[f"{protocol}.services.app.loadbalancer.server.port=80"] * has_service)

    served = serve([site("a1", routers[0], "a")], [site("b", routers[1], "b")], [site("a2", routers[0], "a")])
    assert map_backends(served, protocol, option) == {"a": {"a1", "a2"}, "b": {"b"}}
    assert not find_conflicts((name, name, labels) for name, labels in served.items())
    assert has_service == ("80" in served["b"].values())


@pytest.mark.parametrize("second", [["web.rule=a"], ["web2.rule=a"], ["spare.rule=a", "spare.priority=1"]])
def test_replicas_keep_their_labels(second):
    one, two = make("one", "http.routers.web.rule=a"), make("two", *(f"http.routers.{x}" for x in second))
    assert serve([one], [two]) == {"one": one.details.labels, "two": two.details.labels}


def test_common_router_does_not_join_the_other_routes():
    sites = [[make(name, f"http.routers.{name}.rule={name}", "http.routers.all.rule=*")] for name in "ab"]
    assert map_backends(serve(*sites)) == {"a": {"a"}, "b": {"b"}, "*": {"a", "b"}}


def test_open_router_does_not_reach_a_container_that_wants_a_password_for_the_same_rule():
    private = make("private", "http.routers.two.rule=a", "http.routers.two.middlewares=login@file")
    served = serve([make("open", "http.routers.one.rule=a")], [private])
    assert list_services("open", served["open"]).isdisjoint(list_services("private", served["private"]))


def test_projects_on_one_host_are_separated():
    port = "http.services.app.loadbalancer.server.port=80"
    sites = [make(name, f"http.routers.app.rule={name}", port, project=name) for name in "ab"]
    assert map_backends(serve(sites)) == {"a": {"a"}, "b": {"b"}}


def test_container_without_routers_gets_no_requests_of_another_host():
    bare = make("bare", "enable=true")
    served = serve([make("site", "http.routers.web.rule=a")], [bare])
    assert map_backends(served) == {"a": {"site"}}
    assert served["bare"] == bare.details.labels


def test_one_container_may_have_the_routers_for_others():
    front = make("front", "http.routers.web.rule=a", "http.routers.web.service=web-notes", service="front")
    assert map_backends(serve([front, make("one")], [make("two")])) == {"a": {"one", "two"}}


def test_reference_to_a_service_stays_in_its_project():
    def site(name):
        options = (f"http.routers.web.rule={name}", "http.routers.web.service=web-notes@docker")
        return [make(f"front-{name}", *options, service="front"), make(name)]

    assert map_backends(serve(site("a"), site("b"))) == {"a": {"a"}, "b": {"b"}}


@pytest.mark.parametrize("reference", ["login", "login@docker", "chain"])
def test_each_site_keeps_its_own_password(reference):
    def site(name):
        chain = ["http.middlewares.chain.chain.middlewares=login"] * (reference == "chain")
        return [
            make(name, f"http.routers.web.rule={name}", f"http.routers.web.middlewares={reference}", *chain),
            make(f"guard-{name}", f"http.middlewares.login.basicauth.users={name}", project="guard"),
        ]

    served = serve(site("a"), site("b"))
    assert map_backends(served) == {"a": {"a"}, "b": {"b"}}
    assert [find_users(served, name) for name in "ab"] == ["a", "b"]


def test_ambiguous_middleware_is_not_guessed():
    guards = [[make(name, f"http.middlewares.login.basicauth.users={name}")] for name in "ab"]
    site = make("site", "http.routers.web.rule=a", "http.routers.web.middlewares=login", project="site")
    assert list_conflicts(serve(*guards, [site])) == {("middleware", "login")}


@pytest.mark.parametrize(
    ("option", "conflict"),
    [("routers.web.middlewares", ("router", "web")), ("middlewares.a.basicauth.users", ("middleware", "a"))],
)
def test_replicas_that_disagree_about_a_password_are_still_dropped(option, conflict):
    common = ("http.routers.web.rule=a", "http.routers.web.middlewares=a")
    served = serve(*([make(name, *common, f"http.{option}={name}")] for name in "ab"))
    assert list_conflicts(served) == {conflict}


def test_router_that_is_spelled_in_two_ways_keeps_its_password():
    private = make("private", "http.routers.web.rule=b", "HTTP.Routers.web.Middlewares=login@file")
    mixed = make("mixed", "http.routers.Web.rule=c", "http.routers.web.middlewares=login@file")
    served = serve(
        [make("open", "http.routers.web.rule=a")],
        [make("other", "http.routers.Web.rule=d")],
        [private],
        [mixed],
    )
    for name in ("private", "mixed"):
        assert len({label.split(".")[3] for label in served[name] if ".routers." in label.lower()}) == 1
        assert "login@file" in served[name].values()


def test_label_that_a_constraint_uses_is_kept():
    label = "traefik.http.routers.web.entrypoints"
    sites = [[make(name, f"http.routers.web.entrypoints={name}")] for name in ("lan", "public")]
    assert serve(*sites, used_labels={label})["lan"][label] == "lan"


def test_another_site_is_no_substitute_for_a_silent_one():
    a, b = (make(name, f"http.routers.web.rule={name}") for name in "ab")
    assert map_backends(serve([a], held=[[b]])) == {"a": {"a"}, "b": {"b"}}


def test_sites_that_share_a_service_within_one_project_are_only_reported():
    """They are merged on Docker's socket too."""
    port = "http.services.app.loadbalancer.server.port=80"
    served = serve([make(name, f"http.routers.{name}.rule={name}", port, service=name) for name in "ab"])
    (conflict,) = find_conflicts((name, name, labels) for name, labels in served.items())
    assert conflict["kind"] == "service"
